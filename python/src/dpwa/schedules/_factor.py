"""Scales the learning rate only for the duration of each step, so that schedulers, logs and checkpoints see the user's value."""
from __future__ import annotations

import functools
import math
from collections.abc import Sequence
from typing import Any, Callable

import torch

from .._native.engine import LOGGER
from .._native.library import STATISTICS
from ._hooks import StepHooks


class StepRates:
    """Multiplies Adam's learning rate by the engine's factor, and sets all learning rates to 0 while the model is frozen.

    The factor makes up for the gradient noise that an all-reduce would remove. Decoupled weight decay (arXiv 1711.05101)
    is proportional to the learning rate but has no noise, so it is divided by the same factor.

    Exchanges give all workers the same weight, so the size of an island also scales its learning rate; see
    :meth:`scale`.

    Args:
        is_scaled: ``False`` to leave the learning rate unchanged.
        before: Is called with the optimizer before each step, while it still has the user's learning rates.
        after: Is called after each step, when it has them again.
    """

    def __init__(self, optimizers: Sequence[torch.optim.Optimizer], is_scaled: bool, before: Callable[[Any], None] = lambda _: None,
                 after: Callable[[Any], None] = lambda _: None) -> None:
        self.is_frozen = False
        self.frozen_steps = 0  #: steps that the last optimizer has taken since the model was frozen
        self._last, self._before, self._after = optimizers[-1], before, after
        self._is_scaled, self._has_told_size = is_scaled, False
        self._adam_factor = self._size = 1.0
        self._changed: list[tuple[dict[str, Any], str, Any]] = []
        self._statistics: list[tuple[torch.Tensor, torch.Tensor]] = []
        self._hooks = [StepHooks(one, self._change, self._stepped) for one in optimizers]
        if is_scaled and any(map(_is_adam, optimizers)):
            # Logged as a warning because many scripts hide lower levels.
            LOGGER.warning("Dpwa multiplies Adam's learning rate by up to sqrt(N) for N live workers. Pass scale_lr=False to disable this, "
                           "or set DPWA_SCALE_LR=0 if the program does not call Dpwa.")

    def scale(self, adam_factor: float, size: float) -> None:
        """Sets the factors for the next step.

        Args:
            adam_factor: The engine's factor for Adam, which rises from 1 to √N for N workers.
            size: The number of ranks in this worker, divided by the mean over all workers. It weights this worker by its
                batch size: SGD's step is independent of the batch size, and Adam's grows with its square root.
        """
        if not self._is_scaled:
            return
        self._adam_factor, self._size = adam_factor, size
        if self._size != 1 and not self._has_told_size:
            self._has_told_size = True
            LOGGER.warning("This worker has %.2f times as many ranks as the average worker seen so far, so Dpwa also multiplies Adam's "
                           "learning rate by %.2f and SGD's by %.2f. Pass scale_lr=False to disable this.", size, math.sqrt(size), size)

    def freeze(self, models: Sequence[torch.nn.Module]) -> None:
        """Makes further steps no-ops. Each one also restores the running statistics that the forward pass has changed."""
        self.is_frozen, self.frozen_steps = True, 0
        self._statistics = [(buffer, buffer.clone()) for name, buffer in torch.nn.ModuleList(models).named_buffers()
                            if name.endswith(STATISTICS)]

    def remove(self) -> None:
        self._restore()
        for hook in self._hooks:
            hook.remove()

    def _change(self, optimizer: torch.optim.Optimizer, arguments: tuple[Any, ...], options: dict[str, Any]) -> Any:
        self._before(optimizer)
        self._apply(optimizer)
        closure = options.get("closure") or next(iter(arguments[1:]), None)
        if not self._changed or not callable(closure):
            return None

        # In Lightning, the closure is the whole training step, which may read or set the learning rate.
        @functools.wraps(closure, updated=())
        def with_own_rates() -> Any:
            self._restore()
            try:
                return closure()
            finally:
                self._apply(optimizer)

        if "closure" in options:
            return arguments, {**options, "closure": with_own_rates}
        return (arguments[0], with_own_rates, *arguments[2:]), options

    def _apply(self, optimizer: torch.optim.Optimizer) -> None:
        self._restore()  # in case the previous step raised an exception
        factor = 0 if self.is_frozen else self._factor_of(optimizer)
        for group in optimizer.param_groups if factor != 1 else ():
            if group.get("lr") is None:
                optimizer.zero_grad(set_to_none=True)  # this optimizer computes its own learning rate
                continue
            self._multiply(group, "lr", factor)
            is_adamw = isinstance(optimizer, torch.optim.AdamW) or _is_bitsandbytes_adam(optimizer)
            if factor and group.get("decoupled_weight_decay", is_adamw):
                self._multiply(group, "weight_decay", 1 / factor)

    def _factor_of(self, optimizer: torch.optim.Optimizer) -> float:
        if _is_adam(optimizer):
            return self._adam_factor * math.sqrt(self._size)
        return self._size if isinstance(optimizer, torch.optim.SGD) else 1

    def _multiply(self, group: dict[str, Any], key: str, factor: float) -> None:
        self._changed.append((group, key, group[key]))
        group[key] = group[key] * factor

    def _stepped(self, optimizer: torch.optim.Optimizer) -> None:
        self._restore()
        self.frozen_steps += self.is_frozen and optimizer is self._last
        for buffer, values in self._statistics:
            buffer.data.copy_(values)
        self._after(optimizer)

    def _restore(self) -> None:
        while self._changed:
            group, key, value = self._changed.pop()
            group[key] = value


def _is_bitsandbytes_adam(optimizer: torch.optim.Optimizer) -> bool:
    """Detects every Adam variant of bitsandbytes, including 8-bit and paged ones. All of them use decoupled weight decay."""
    is_theirs = any(kind.__module__.startswith("bitsandbytes.") for kind in type(optimizer).__mro__)
    return is_theirs and getattr(optimizer, "optimizer_name", None) == "adam"


def _is_adam(optimizer: torch.optim.Optimizer) -> bool:
    return isinstance(optimizer, (torch.optim.Adam, torch.optim.AdamW)) or _is_bitsandbytes_adam(optimizer)
