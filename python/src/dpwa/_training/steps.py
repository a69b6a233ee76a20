"""Finds where a training step ends, in the calls of one or more optimizers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Callable

import torch

from .._data import Feed
from .._native.log import LOGGER

# No GAN takes this many optimizer steps in a single iteration, and hardly any loop on a single
# batch.
MANY_OPTIMIZER_STEPS = 200


class StepBoundaries:
    """Decides when a step has ended, so that the model can be averaged.

    With one optimizer, that is after each ``optimizer.step()``. With several, as in a GAN, a
    backward pass may still be pending when the first has stepped, and averaging would change the
    weights under it. A step then ends when all optimizers have stepped, or else at the end of the
    loop's iteration.

    Args:
        end_step: Called at the end of each step.

    Attributes:
        taken: The number of steps that have ended.
        is_manual: Set it to ignore the optimizers, and to end each step with :meth:`end`.
    """

    def __init__(
        self, optimizers: Sequence[torch.optim.Optimizer], feed: Feed, end_step: Callable[[], None]
    ) -> None:
        self.taken = 0
        self.is_manual = False
        self._optimizers = optimizers
        self._feed = feed
        self._end_step = end_step
        #: The optimizers that have stepped in the current step.
        self._stepped: list[torch.optim.Optimizer] = []
        self._taken_before_iteration = 0
        self._steps_without_batch = 0

    def require_batch(self) -> None:
        """Raises an error if the script steps, but still iterates over its own loader."""
        if self._feed.engine_chooses and not self._feed.has_begun_pass:
            raise RuntimeError(
                "optimizer.step() was called, but no batch has come from Dpwa's loader, so every "
                "worker would train on the whole dataset. Iterate over the loader that "
                "dpwa.join() returns. Do not wrap it in skip_first_batches(): it already "
                "continues where a checkpoint ended."
            )

    def stepped(self, optimizer: torch.optim.Optimizer) -> None:
        """Records a call of ``optimizer.step()``, which may end the step."""
        if self.is_manual:
            return
        self._stepped.append(optimizer)
        if all(one in self._stepped for one in self._optimizers):
            self.end()
        elif len(self._stepped) == MANY_OPTIMIZER_STEPS:
            LOGGER.warning(
                "The model has not been averaged for %d optimizer steps, because Dpwa is waiting "
                "for one of the other optimizers to step. Iterate over Dpwa's loader, or read "
                "training.done after each iteration.",
                MANY_OPTIMIZER_STEPS,
            )

    def end_iteration(self) -> None:
        """Ends the step even if some optimizers were idle. No backward pass may be pending."""
        if self._stepped and self.taken == self._taken_before_iteration:
            self.end()
        self.discard()

    def discard(self) -> None:
        """Forgets an incomplete step."""
        self._stepped = []
        self._taken_before_iteration = self.taken

    def end(self) -> None:
        """Ends the current step."""
        self._stepped = []
        self.taken += 1
        if self._feed.engine_chooses and not self._feed.has_consumed:
            self._steps_without_batch += 1
        else:
            self._steps_without_batch = 0
        if self._steps_without_batch == MANY_OPTIMIZER_STEPS:
            LOGGER.warning(
                "No batch has come from Dpwa's loader for %d optimizer steps, so these steps do "
                "not advance the run. Iterate over the loader that dpwa.join() returns.",
                MANY_OPTIMIZER_STEPS,
            )
        self._end_step()
