"""Fails a worker that no longer takes steps, because its loop would never end."""

from __future__ import annotations

import collections
import dataclasses
import functools
import math
import weakref
from collections.abc import Sequence
from typing import Any, Callable

import torch

from .._data import Feed
from .._patches.members import wrap

# A scaler that halves its scale this often in a row has tried every scale that float16 can use.
MAX_SKIPPED_STEPS = 50

# The result of a fused optimizer's step is on the GPU, so it is read only at this interval.
CHECK_EVERY = 25

# A loop may skip the batches of a whole epoch by itself, and at least those of this many steps.
MAX_IDLE_STEPS = 100

_watching: weakref.WeakSet[SkippedSteps] = weakref.WeakSet()


@dataclasses.dataclass
class _History:
    """The calls of ``GradScaler.step()`` for one optimizer."""

    #: For each of the last calls, whether it has skipped the step.
    skips: collections.deque[bool | torch.Tensor] = dataclasses.field(
        default_factory=lambda: collections.deque(maxlen=MAX_SKIPPED_STEPS)
    )
    #: The same for the current call. It stays ``True`` unless the optimizer runs.
    is_skipped: bool | torch.Tensor = True
    calls: int = 0
    #: The scale at the last check, if that has found only skipped steps.
    scale: float = math.inf


class SkippedSteps:
    """Watches for steps that a ``GradScaler`` or the loop itself skips.

    One process counts a skipped step like any other, and so reaches its end. A run advances only
    with real steps. A fused optimizer does take them, but wastes the samples of the other workers.

    Attributes:
        by_scaler: The number of times that a scaler has not called an optimizer.
    """

    def __init__(self, optimizers: Sequence[torch.optim.Optimizer], feed: Feed) -> None:
        self.by_scaler = 0
        self._feed = feed
        self._histories = {id(optimizer): _History() for optimizer in optimizers}
        self._idle_batches = 0
        _wrap_scalers()
        _watching.add(self)

    def stepped(self, optimizer: torch.optim.Optimizer) -> None:
        """Records a call of ``optimizer.step()``."""
        # A scaler calls a fused optimizer after an overflow too, and tells it so in this attribute.
        self._histories[id(optimizer)].is_skipped = getattr(optimizer, "found_inf", False)
        self._idle_batches = 0

    def count_batch(self, usual: int = 1) -> None:
        """Records a batch of a training loop.

        Args:
            usual: The number of batches that the loop has taken for its first step. It may
                accumulate gradients without having declared that.

        Raises:
            RuntimeError: If too many have come without a step.
        """
        self._idle_batches += 1
        steps = max(MAX_IDLE_STEPS, self._feed.steps_per_epoch or 0)
        if self._idle_batches > max(steps * self._feed.accumulation + 1, 2 * usual):
            raise RuntimeError(
                f"This worker has skipped its last {steps} optimizer steps, so its loop would "
                "never end. If the loop or its loss scaler skips the batches with a NaN or an "
                "infinity, lower the learning rate, or use bfloat16 instead of float16."
            )

    def end(self) -> None:
        _watching.discard(self)

    def scaler_stepped(self, scaler: torch.amp.GradScaler, optimizer: object) -> None:
        """Records a call of ``scaler.step()``, which may be for another training's optimizer.

        Raises:
            RuntimeError: If the scaler keeps skipping, and a lower scale cannot help.
        """
        inner = getattr(optimizer, "optimizer", None)  # in the wrapper of a framework
        history = self._histories.get(id(optimizer)) or self._histories.get(id(inner))
        if history is None:
            return
        self.by_scaler += history.is_skipped is True
        self._idle_batches = 0
        history.skips.append(history.is_skipped)
        history.is_skipped = True
        history.calls += 1
        if history.calls >= MAX_SKIPPED_STEPS and history.calls % CHECK_EVERY == 0:
            _check(history, scaler)


def _check(history: _History, scaler: torch.amp.GradScaler) -> None:
    scale_before = history.scale
    history.scale = math.inf
    if not all(reversed(history.skips)):
        return
    history.scale = scaler.get_scale()
    if 1 < history.scale < scale_before:
        return  # it has started very high or lowers its scale slowly, and is still searching
    raise RuntimeError(
        f"The GradScaler has skipped this worker's last {MAX_SKIPPED_STEPS} optimizer steps, "
        "because their gradients had a NaN or an infinity, even at a scale of "
        f"{history.scale:.2g}. The model probably overflows in float16. Use bfloat16 or float32 "
        "instead, or lower the learning rate."
    )


@functools.cache
def _wrap_scalers() -> None:
    """Trick: wraps the class, because programs and frameworks never show Dpwa their scaler."""

    @torch.compiler.disable
    def notify(scaler: torch.amp.GradScaler, optimizer: object) -> None:
        for watch in list(_watching):
            watch.scaler_stepped(scaler, optimizer)

    def step(
        original: Callable[..., object],
        scaler: torch.amp.GradScaler,
        optimizer: object,
        *args: Any,
        **kwargs: Any,
    ) -> object:
        result = original(scaler, optimizer, *args, **kwargs)
        notify(scaler, optimizer)
        return result

    wrap(torch.amp.GradScaler, "step", step)
