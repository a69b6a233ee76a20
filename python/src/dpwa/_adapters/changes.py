"""Detects changes to a PyTorch model that are not optimizer steps.

The engine would take loaded weights for a training step, so ``LoadHooks`` reports them. Most
buffers are not averaged, so ``BufferWatch`` finds those that change.
"""

from __future__ import annotations

import contextlib
import functools
import sys
import weakref
from collections.abc import Iterable, Mapping
from typing import Any, Callable, NamedTuple

import torch

from .._frameworks import torch_internals
from .shards import has_plain_memory

SAMPLES = 64
PRIME_STRIDE = 2654435761  # a prime, so that the samples of a matrix do not lie in one column


class Sample(NamedTuple):
    """Some elements of a tensor."""

    dtype: torch.dtype
    values: str  #: as text, so that NaN equals NaN


class LoadHooks:
    """Detects when ``load_state_dict`` on any submodule loads a trained, averaged parameter.

    Loading only frozen parameters is ignored, because that is how scripts update a teacher or a
    target network.

    Args:
        after_load: Called once at the end of the outermost ``load_state_dict``, not after each
            submodule.
    """

    def __init__(
        self, net: torch.nn.Module, averaged: Iterable[torch.Tensor], after_load: weakref.WeakMethod
    ) -> None:
        self._after_load = after_load
        self._outermost: int | None = None  #: the id of the module whose load is in progress
        self._is_loaded = False
        self._handles = []
        was_trained = {id(tensor): tensor.requires_grad for tensor in averaged}
        for module in net.modules():
            own = {
                name: was_trained[id(parameter)]
                for name, parameter in torch_internals.own_parameters(module).items()
                if id(parameter) in was_trained
            }
            begin = Hook(functools.partial(self._begin, own))
            # TorchScript modules refuse to register hooks, but they do run them. Both calls
            # therefore use the methods of the base class.
            self._handles += [
                torch_internals.register_load_pre_hook(module, begin),
                torch.nn.Module.register_load_state_dict_post_hook(module, Hook(self._end)),
            ]

    def take(self) -> bool:
        """Returns whether weights have been loaded since the last call."""
        is_loaded = self._is_loaded
        self._is_loaded = False
        self._outermost = None
        return is_loaded

    def remove(self) -> None:
        for handle in self._handles:
            handle.remove()

    def _begin(
        self,
        was_trained: dict[str, bool],
        module: torch.nn.Module,
        state: Mapping[str, object],
        prefix: str,
        *_: object,
    ) -> None:
        """Runs before a module loads. ``was_trained`` lists its own averaged parameters."""
        if self._outermost is None:
            self._outermost = id(module)
        loaded = (name for name in was_trained if prefix + name in state)
        if any(was_trained[name] or getattr(module, name).requires_grad for name in loaded):
            self._is_loaded = True

    def _end(self, module: torch.nn.Module, *_: object) -> None:
        if self._outermost != id(module):
            return
        self._outermost = None
        after_load = self._after_load()
        if after_load is not None:
            after_load()


class BufferWatch:
    """Samples buffers that should be constant at steps 1, 2, 4, 8 and so on.

    Version counters would miss changes made through ``.data``.

    Args:
        tensors: Returns the model's present tensors of that kind, with their names.
        names: The names of those to watch.
    """

    def __init__(
        self, tensors: Callable[[], Iterable[tuple[str, torch.Tensor]]], names: Iterable[str]
    ) -> None:
        self._tensors = tensors
        self._names = set(names)
        self._steps = 0
        self._samples: dict[str, Sample | None] = {}

    def step(self) -> list[str]:
        """Counts a step. Returns the result of ``changed`` if a check is due."""
        self._steps += 1
        if is_power_of_two(self._steps) or not self._samples:
            return self.changed()
        return []

    def changed(self) -> list[str]:
        """Returns the names of the tensors that changed since the last check.

        Checking stops after the first change.
        """
        if not self._names:
            return []
        old = self._samples
        self._samples = {
            name: sample_of(tensor)
            for name, tensor in self._tensors()
            if name in self._names and not tensor.requires_grad
        }
        changed = [name for name, new in self._samples.items() if _has_changed(old.get(name), new)]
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
        # Copies and pickles get a no-op from the standard library, so that a saved model loads
        # without this package.
        return functools.partial, (sys.audit, "dpwa.copied_hook")


def sample_of(tensor: torch.Tensor) -> Sample | None:
    """Samples this rank's part of a tensor. Returns ``None`` if the tensor is unreadable."""
    elements = elements_of(tensor)
    return None if elements is None else Sample(tensor.dtype, str(elements.tolist()))


def elements_of(tensor: torch.Tensor) -> torch.Tensor | None:
    """Like :func:`sample_of`, but returns the elements as a tensor on the host."""
    tensor = torch_internals.local_tensor(tensor)
    if not has_plain_memory(tensor):
        return None
    indices = torch.arange(SAMPLES, device=tensor.device) * PRIME_STRIDE % tensor.numel()
    try:
        return tensor.detach().reshape(-1)[indices].cpu()
    except RuntimeError:  # not implemented for this type, such as float8
        return None


def is_power_of_two(step: int) -> bool:
    return step & (step - 1) == 0


def _has_changed(old: Sample | None, new: Sample | None) -> bool:
    if old is None or new is None:
        return False
    # A conversion to another dtype does not count as a change.
    return new.dtype == old.dtype and new.values != old.values
