"""Hooks that run once for each training step of an optimizer."""

from __future__ import annotations

import functools
import inspect
import types
from typing import Any, Callable

import torch


class StepHooks:
    """Calls ``before`` and ``after`` around a step. PyTorch's own hooks run again when a subclass calls ``super().step()``."""

    def __init__(
        self, optimizer: Any, before: Callable[..., Any], after: Callable[..., Any]
    ) -> None:
        self._optimizer, self._before, self._after = optimizer, before, after
        self._depth, self._is_training = 0, False
        # torch.compile(optimizer.step) would trace into Dpwa, and compile it again for each step.
        self._handles = (
            optimizer.register_step_pre_hook(torch.compiler.disable(self._enter)),
            optimizer.register_step_post_hook(torch.compiler.disable(self._leave)),
        )
        steps = {
            inspect.unwrap(kind.step) for kind in type(optimizer).__mro__ if hasattr(kind, "step")
        }
        self._can_nest = len(steps - {torch.optim.Optimizer.step}) > 1
        self._step = step = optimizer.step

        # No hook runs after a step that raises an exception, so only a call from outside shows that it has ended.
        @functools.wraps(getattr(step, "__func__", step))
        def outermost(_: Any, *arguments: Any, **options: Any) -> Any:
            self._depth = 0
            return step(*arguments, **options)

        self._wrapper = types.MethodType(outermost, optimizer)
        if self._can_nest:
            optimizer.step = self._wrapper

    def remove(self) -> None:
        for handle in self._handles:
            handle.remove()
        if self._optimizer.step is self._wrapper:
            self._optimizer.step = self._step

    def _enter(self, optimizer: Any, arguments: Any, options: Any) -> Any:
        self._depth += self._can_nest
        if self._depth > 1:
            return None
        self._is_training = options != {"closure": None} or not _only_creates_state(optimizer)
        return self._before(optimizer, arguments, options) if self._is_training else None

    def _leave(self, optimizer: Any, *_: Any) -> None:
        self._depth -= self._can_nest
        if self._depth == 0 and self._is_training:
            self._after(optimizer)


def _only_creates_state(optimizer: torch.optim.Optimizer) -> bool:
    """Recognizes the step with which torch.distributed.checkpoint creates the state: it has no learning rate, and zero gradients."""
    groups = optimizer.param_groups
    gradients = (
        getattr(one.grad, "_local_tensor", one.grad)
        for group in groups
        for one in group["params"]
        if one.grad is not None
    )
    return not (
        optimizer.state
        or any(group.get("lr") for group in groups)
        or any(one.any() for one in gradients)
    )
