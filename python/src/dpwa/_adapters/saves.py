"""Notices that the program is about to save a model or an optimizer."""

from __future__ import annotations

import contextlib
import functools
import math
import threading
import weakref
from collections.abc import Iterable, Iterator
from typing import Any

import torch

from .._frameworks import torch_internals
from .changes import Hook


class SaveHooks:
    """Runs a check before each ``state_dict()``, which is how all frameworks begin a checkpoint.

    Args:
        nets: The outermost modules. Their submodules are checked only once between two steps,
            because a ``state_dict()`` calls theirs too.
    """

    def __init__(
        self,
        nets: Iterable[torch.nn.Module],
        optimizers: Iterable[torch.optim.Optimizer],
        check: weakref.WeakMethod,
    ) -> None:
        self._check = check
        self._thread: int | None = None  #: the training thread, from the first step on
        self._is_checked = False
        self._handles = []
        for net in nets:
            for module in net.modules():
                hook = _SaveHook(functools.partial(self._before_save, module is net))
                self._handles.append(torch.nn.Module.register_state_dict_pre_hook(module, hook))
        for optimizer in optimizers:
            if isinstance(optimizer, torch.optim.Optimizer):
                hook = _SaveHook(functools.partial(self._before_save, True))
                self._handles.append(optimizer.register_state_dict_pre_hook(hook))

    def stepped(self) -> None:
        self._thread = threading.get_ident()
        self._is_checked = False

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        """Omits the check within a block that is known to save nothing."""
        thread = self._thread
        self._thread = None
        try:
            yield
        finally:
            self._thread = thread

    def remove(self) -> None:
        for handle in self._handles:
            handle.remove()

    def _before_save(self, is_outermost: bool, *_: object) -> None:
        if _is_building_graph():
            return
        # Another thread must not change the weights in the middle of a step.
        if threading.get_ident() != self._thread:
            return
        check = self._check()
        if check is not None and (is_outermost or not self._is_checked):
            self._is_checked = True
            check()


class _SaveHook(Hook):
    __slots__ = ()

    def __reduce__(self) -> tuple[Any, ...]:
        # Trick: torch.save(model) calls no state_dict(). But it pickles the hooks before it writes
        # the values of the tensors.
        self()
        return super().__reduce__()


class CheckedParameters:
    """The parameters that were found to be finite since the last step.

    A moving average may call ``state_dict()`` for each of its keys, and must not read the whole
    model each time. Buffers are not recorded, because a batch norm leaves their versions unchanged.
    """

    def __init__(self) -> None:
        self._versions: dict[int, int] = {}

    def others_of(self, tensors: Iterable[torch.Tensor]) -> list[torch.Tensor]:
        """Returns the tensors that are not recorded, or that have changed since."""
        return [one for one in tensors if not self._is_unchanged(one)]

    def add(self, tensors: Iterable[torch.Tensor]) -> None:
        for tensor in tensors:
            if isinstance(tensor, torch.nn.Parameter) and not tensor.is_inference():
                self._versions[id(tensor)] = torch_internals.tensor_version(tensor)

    def clear(self) -> None:
        self._versions.clear()

    def _is_unchanged(self, tensor: torch.Tensor) -> bool:
        version = self._versions.get(id(tensor))
        return version is not None and version == torch_internals.tensor_version(tensor)


def _is_building_graph() -> bool:
    """A graph saves nothing, and cannot contain the check's wait for the device."""
    if torch.compiler.is_compiling():
        return True
    return torch.cuda.is_initialized() and torch.cuda.is_current_stream_capturing()


def are_finite(tensors: Iterable[torch.Tensor]) -> bool:
    """Checks this rank's part of the tensors where they are, with few kernels and one wait."""
    parts = [torch_internals.local_tensor(tensor).detach() for tensor in tensors]
    largest = torch.nn.utils.get_total_norm([part for part in parts if part.numel()], math.inf)
    return bool(largest.isfinite())


def can_check() -> bool:
    return hasattr(torch.nn.utils, "get_total_norm")  # since PyTorch 2.6
