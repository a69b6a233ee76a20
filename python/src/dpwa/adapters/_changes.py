"""Detects changes to a PyTorch model that are not optimizer steps: loaded weights, and frozen parameters that change."""

from __future__ import annotations

import contextlib
import functools
import sys
import weakref
from collections.abc import Iterable, Mapping
from typing import Any, Callable

import torch

from ._names import named_parameters

SAMPLES = 64
SPREAD = 2654435761  # a prime, so that the samples of a matrix do not lie in one column


class LoadHooks:
    """Detects when ``load_state_dict`` on the model or a submodule loads a trainable parameter that is averaged.

    Loading only frozen parameters is ignored, because that is how scripts update a teacher or a target network.

    Args:
        after_load: Called once at the end of the outermost ``load_state_dict``, not after each submodule.
    """

    def __init__(
        self, net: torch.nn.Module, averaged: Iterable[torch.Tensor], after_load: weakref.WeakMethod
    ) -> None:
        self._after_load = after_load
        self._outermost: int | None = None
        self._is_loaded = False
        self._handles = []
        was_trained = {id(tensor): tensor.requires_grad for tensor in averaged}
        for module in net.modules():
            own = {
                name: was_trained[id(p)]
                for name, p in module._parameters.items()
                if id(p) in was_trained
            }
            # TorchScript modules override both methods to raise an error, but they do run the hooks.
            begin = Hook(functools.partial(self._begin, own))
            self._handles += [
                torch.nn.Module._register_load_state_dict_pre_hook(module, begin, with_module=True),
                torch.nn.Module.register_load_state_dict_post_hook(module, Hook(self._end)),
            ]

    def take(self) -> bool:
        """Returns whether weights have been loaded since the last call."""
        is_loaded, self._is_loaded, self._outermost = self._is_loaded, False, None
        return is_loaded

    def remove(self) -> None:
        for handle in self._handles:
            handle.remove()

    def _begin(
        self,
        own: dict[str, bool],
        module: torch.nn.Module,
        state: Mapping[str, Any],
        prefix: str,
        *_: Any,
    ) -> None:
        self._outermost = self._outermost or id(module)
        if any(
            prefix + name in state and (was_trained or getattr(module, name).requires_grad)
            for name, was_trained in own.items()
        ):
            self._is_loaded = True

    def _end(self, module: torch.nn.Module, *_: Any) -> None:
        if self._outermost == id(module):
            self._outermost = None
            if after_load := self._after_load():
                after_load()


class FrozenWatch:
    """Samples frozen parameters at steps 1, 2, 4, 8 and so on. Version counters would miss changes made through ``.data``."""

    def __init__(self, net: torch.nn.Module, names: Iterable[str]) -> None:
        self._net, self._names, self._steps = net, set(names), 0
        self._samples: dict[str, Any] = {}

    def step(self) -> list[str]:
        """Counts a step. Returns the result of ``changed`` if a check is due."""
        self._steps += 1
        return self.changed() if self._steps & (self._steps - 1) == 0 or not self._samples else []

    def changed(self) -> list[str]:
        """Returns the names of the parameters that changed since the last check. Checking stops after the first change."""
        if not self._names:
            return []
        old = self._samples
        self._samples = {
            n: sample_of(p)
            for n, p in named_parameters(self._net)
            if n in self._names and not p.requires_grad
        }
        # A conversion to another dtype does not count as a change.
        changed = [
            n
            for n, new in self._samples.items()
            if new and old.get(n) and new[0] == old[n][0] and new != old[n]
        ]
        if changed or not self._samples:
            self._names.clear()
        return changed

    def forget(self) -> None:
        """Accepts the current values as the baseline, after weights have been loaded."""
        self._samples = {}


class Hook:
    """A hook that never raises, and that copies of the model do not inherit."""

    __slots__ = ("_function",)

    def __init__(self, function: Callable[..., None]) -> None:
        self._function = function

    def __call__(self, *arguments: Any) -> None:
        # The worker may be in use by another thread, or belong to the parent of a forked process.
        with contextlib.suppress(Exception):
            self._function(*arguments)

    def __reduce__(self) -> tuple[Any, ...]:
        # Copies and pickles get a no-op from the standard library, so that a saved model loads without this package.
        return functools.partial, (sys.audit, "dpwa.copied_hook")


def sample_of(tensor: torch.Tensor) -> tuple[torch.dtype, str] | None:
    """Returns the dtype and some elements, as a string so that NaN equals NaN. Returns ``None`` if the tensor is unreadable."""
    tensor = getattr(tensor, "_local_tensor", tensor)  # of a DTensor
    is_plain = (
        type(tensor) in (torch.Tensor, torch.nn.Parameter)
        and tensor.layout == torch.strided
        and not tensor.is_meta
    )
    if not is_plain or tensor.numel() == 0:
        return None
    indices = torch.arange(SAMPLES, device=tensor.device) * SPREAD % tensor.numel()
    try:
        return tensor.dtype, str(tensor.detach().reshape(-1)[indices].tolist())
    except RuntimeError:  # not implemented for this type, such as float8
        return None
