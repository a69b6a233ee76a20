"""Hooks that run once for each training step of an optimizer."""

from __future__ import annotations

import functools
import inspect
import types
from typing import Any, Callable

import torch
from torch.optim import Optimizer

from .._frameworks import torch_internals

#: The positional and the keyword arguments of a call to ``Optimizer.step``.
StepArguments = tuple[tuple[Any, ...], dict[str, Any]]


class StepHooks:
    """Calls ``before`` and ``after`` around each training step.

    PyTorch's own hooks run too often: again when a subclass calls ``super().step()``, and for the
    empty step with which ``torch.distributed.checkpoint`` creates the optimizer's state.

    Args:
        before: Gets the arguments of the step, and may return others to replace them.
    """

    def __init__(
        self,
        optimizer: Optimizer,
        before: Callable[[Optimizer, tuple[Any, ...], dict[str, Any]], StepArguments | None],
        after: Callable[[Optimizer], None],
    ) -> None:
        self._optimizer = optimizer
        self._before = before
        self._after = after
        self._depth = 0  #: the number of calls to step() that are running, if they can nest
        self._is_training_step = False

        # Otherwise, torch.compile(optimizer.step) would trace into Dpwa and recompile in each step.
        self._handles = (
            optimizer.register_step_pre_hook(torch.compiler.disable(self._enter)),
            optimizer.register_step_post_hook(torch.compiler.disable(self._leave)),
        )

        self._can_nest = _overrides_inherited_step(optimizer)
        self._original_step = optimizer.step
        self._outermost_step = self._wrap_outermost(optimizer.step)
        if self._can_nest:
            optimizer.step = self._outermost_step  # type: ignore[method-assign]

    def remove(self) -> None:
        for handle in self._handles:
            handle.remove()
        if self._optimizer.step is self._outermost_step:
            self._optimizer.step = self._original_step  # type: ignore[method-assign]

    def _wrap_outermost(self, step: Callable[..., object]) -> types.MethodType:
        """Returns a ``step`` method that resets the depth.

        No hook runs after a step that raises an exception, so only the next call from outside shows
        that it has ended.
        """

        @functools.wraps(getattr(step, "__func__", step))
        def outermost(_: Optimizer, *args: Any, **kwargs: Any) -> object:
            self._depth = 0
            return step(*args, **kwargs)

        return types.MethodType(outermost, self._optimizer)

    def _enter(
        self, optimizer: Optimizer, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> StepArguments | None:
        if self._can_nest:
            self._depth += 1
        if self._depth > 1:
            return None
        self._is_training_step = not _only_creates_state(optimizer, kwargs)
        if not self._is_training_step:
            return None
        return self._before(optimizer, args, kwargs)

    def _leave(self, optimizer: Optimizer, *_: object) -> None:
        if self._can_nest:
            self._depth -= 1
        if self._depth == 0 and self._is_training_step:
            self._after(optimizer)


def _overrides_inherited_step(optimizer: Optimizer) -> bool:
    """Returns whether more than one of the optimizer's classes implements ``step``."""
    steps = {inspect.unwrap(cls.step) for cls in type(optimizer).__mro__ if hasattr(cls, "step")}
    return len(steps - {Optimizer.step}) > 1


def _only_creates_state(optimizer: Optimizer, kwargs: dict[str, Any]) -> bool:
    """Recognizes a first ``step(closure=None)`` with zero learning rates and zero gradients."""
    if kwargs != {"closure": None} or optimizer.state:
        return False
    groups = optimizer.param_groups
    if any(group.get("lr") for group in groups):
        return False
    parameters = (parameter for group in groups for parameter in group["params"])
    gradients = (parameter.grad for parameter in parameters if parameter.grad is not None)
    return not any(torch_internals.local_tensor(gradient).any() for gradient in gradients)
