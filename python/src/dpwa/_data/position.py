"""The length of a run, and how much of it the workers have completed."""

from __future__ import annotations

import math

from .._native import abi
from ..metrics import Metrics
from ..result import RunSummary
from .feed import Feed

# The step count that stands for an unlimited run.
ENDLESS = 2**53

# Steps and epochs are computed from the progress, which is a float. This covers its rounding error.
TOLERANCE = 1e-6


class Position:
    """The position of the run as of this worker's last step.

    It has one measure, the global step or :attr:`clock`, from which the epoch and the progress
    follow. The steps of peers advance it too, so it is fractional and can jump.

    Attributes:
        steps: The number of global steps in the run, or ``ENDLESS``.
        known_steps: The same, but ``None`` in place of ``ENDLESS``.
        has_plan: Whether the run has a length, in steps or in epochs.
        metrics: The position and the totals of all workers, as the script sees them.
        clock_before: The global step before this worker's last step. The training sets it.
        is_complete: Whether the plan has no samples left, apart from held batches.
        loop_epoch: With :func:`dpwa.join`, the epoch of the run at which the script's current
            epoch began. It is fractional after a ``break``.
        is_in_loop: Whether the script is iterating over the loader of :func:`dpwa.join`.
    """

    def __init__(self, feed: Feed, steps: float) -> None:
        if not steps >= 1:  # This also rejects NaN.
            raise ValueError(
                f"The run must have at least one step, but it has {steps}. Check steps, epochs "
                "and the length of the loader."
            )
        self.steps = math.ceil(min(steps, ENDLESS))
        self.known_steps = self.steps if self.steps < ENDLESS else None
        self.has_plan = self.known_steps is not None or feed.epochs is not None
        self.metrics = Metrics()
        self.clock_before = 0.0
        self.is_complete = False
        self.loop_epoch = 0.0
        self.is_in_loop = False
        self._feed = feed

    @property
    def clock(self) -> float:
        """The global step."""
        return self.metrics.step

    @property
    def epoch(self) -> int:
        """The number of completed epochs."""
        return int(self.metrics.epoch + TOLERANCE)

    @property
    def progress(self) -> float:
        """The completed fraction of the run."""
        if self.known_steps is None and self._feed.epochs:
            return self.metrics.epoch / self._feed.epochs
        return self.clock / self.steps

    def passed_multiple(self, steps: int) -> int:
        """Returns the highest multiple of ``steps`` that the last step has passed, or 0."""
        multiple = int(self.clock + TOLERANCE) // steps * steps
        if multiple > self.clock_before + TOLERANCE:
            return multiple
        return 0

    def move_to_step(self, step: abi.StepState) -> None:
        """Moves to the position that the engine has reported for a step."""
        position = step.position
        # At a progress of 1, the engine continues for held batches, or to repeat a few lost steps.
        is_repeating = step.continues and not self._feed.held
        self.is_complete = position.progress >= 1 and not is_repeating
        clock = self._clock_at(position)
        if abs(clock - round(clock)) < TOLERANCE:
            clock = round(clock)
        if step.continues:
            clock = min(clock, self.steps - 1)
        self._move(clock, position)

    def move_to_end(self, summary: RunSummary, totals: abi.Position) -> None:
        """Moves to the position at which the run has ended."""
        clock = totals.step
        if self.known_steps is not None:
            clock = self.steps * _completed_fraction(summary)
        self._move(max(self.clock, clock), totals)

    def _clock_at(self, position: abi.Position) -> float:
        if not self.has_plan:
            return position.clock
        if self.known_steps is None:
            return position.step
        # The engine counts steps at the first worker's batch size. This worker's may differ, so its
        # step is computed from the progress.
        return position.progress * self.steps

    def _move(self, clock: float, totals: abi.Position) -> None:
        steps_per_epoch = self._feed.steps_per_epoch
        epoch = clock / steps_per_epoch if steps_per_epoch else totals.epoch
        self.metrics = Metrics(
            float(clock), epoch, totals.samples, totals.tokens, totals.loss_steps, totals.loss_sum
        )


def _completed_fraction(summary: RunSummary) -> float:
    if summary.outcome == "completed":
        return 1  # Batches that the script has skipped are done, but do not count as read.
    if not summary.planned_samples:
        return 0
    return summary.samples_read / summary.planned_samples
