"""Finds where a training step ends, in the calls of one or more optimizers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Callable

import torch

from .._native.engine import LOGGER
from ..data import Feed

# No GAN takes this many optimizer steps in a single iteration, and hardly any loop on a single batch.
MANY_OPTIMIZER_STEPS = 200


class Steps:
    """Calls ``end_step`` when all optimizers have stepped, or else at the end of an iteration. It warns of steps that make no progress."""

    def __init__(
        self, optimizers: Sequence[torch.optim.Optimizer], feed: Feed, end_step: Callable[[], None]
    ) -> None:
        self.taken = 0
        self.is_manual = False  #: whether the caller ends each step itself, with end()
        self._optimizers, self._feed, self._end_step = optimizers, feed, end_step
        self._stepped: list[
            torch.optim.Optimizer
        ] = []  #: the optimizers that have stepped in the current step
        self._before_iteration = self._without_batch = 0

    def require_batch(self) -> None:
        if self._feed.draws and not self._feed.has_begun_pass:
            raise RuntimeError(
                "optimizer.step() was called, but no batch has come from Dpwa's loader, so every worker would train on "
                "the whole dataset. Iterate over the loader that dpwa.join() returns. Do not wrap it in "
                "skip_first_batches(): it already continues where a checkpoint ended."
            )

    def stepped(self, optimizer: torch.optim.Optimizer) -> None:
        if self.is_manual:
            return
        self._stepped.append(optimizer)
        if all(one in self._stepped for one in self._optimizers):
            self.end()
        elif len(self._stepped) == MANY_OPTIMIZER_STEPS:
            LOGGER.warning(
                "The model has not been averaged for %d optimizer steps, because Dpwa is waiting for one of the other "
                "optimizers to step. Iterate over Dpwa's loader, or read training.done after each iteration.",
                MANY_OPTIMIZER_STEPS,
            )

    def end_iteration(self) -> None:
        """Ends the step even if some optimizers were idle. This is safe between iterations, where no backward pass is pending."""
        if self._stepped and self.taken == self._before_iteration:
            self.end()
        self.discard()

    def discard(self) -> None:
        """Forgets an incomplete step."""
        self._stepped, self._before_iteration = [], self.taken

    def end(self) -> None:
        self._stepped = []
        self.taken += 1
        self._without_batch = (
            self._without_batch + 1 if self._feed.draws and not self._feed.has_consumed else 0
        )
        if self._without_batch == MANY_OPTIMIZER_STEPS:
            LOGGER.warning(
                "No batch has come from Dpwa's loader for %d optimizer steps, so these steps do not advance the run. Iterate "
                "over the loader that dpwa.join() returns.",
                MANY_OPTIMIZER_STEPS,
            )
        self._end_step()
