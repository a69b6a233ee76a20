"""The length of a run, and how much of it the workers have completed."""

from __future__ import annotations

import math

from .._native import abi
from ..metrics import Metrics
from ..result import RunSummary
from . import Feed

# The step count that stands for an unlimited run.
ENDLESS = 2**53

# Covers the rounding of the progress, from which steps and epochs are computed.
TOLERANCE = 1e-6


class Position:
    """The position of the run as of this worker's last step. It has one measure, the global step; the others follow from it."""

    def __init__(self, feed: Feed, steps: float) -> None:
        if not steps >= 1:
            raise ValueError(
                f"The run must have at least one step, but it has {steps}. Check steps, epochs and the length of the "
                "loader."
            )
        self.steps = math.ceil(min(steps, ENDLESS))
        self.known_steps = self.steps if self.steps < ENDLESS else None
        self.has_plan = self.known_steps is not None or feed.epochs is not None
        self.metrics = Metrics()
        self.clock_before = 0.0  #: the global step before this worker's last step
        #: with dpwa.join, the position in the run at which the loop's current epoch has begun; a break makes it fractional
        self.loop_epoch = 0.0
        self.is_in_loop = False  #: whether a loop over that loader is running
        self.is_complete = False  #: whether the plan has no samples left
        self._feed = feed

    @property
    def clock(self) -> float:
        return self.metrics.step

    @property
    def epoch(self) -> int:
        """The number of whole epochs."""
        return int(self.metrics.epoch + TOLERANCE)

    @property
    def progress(self) -> float:
        return (
            self.metrics.epoch / self._feed.epochs
            if self._feed.epochs and not self.known_steps
            else self.clock / self.steps
        )

    def passed_multiple(self, steps: int) -> int:
        multiple = int(self.clock + TOLERANCE) // steps * steps
        return multiple if multiple > self.clock_before + TOLERANCE else 0

    def move_to_step(self, step: abi.StepState) -> None:
        # The engine counts steps at the first worker's batch size. This worker's may differ, so convert via the progress.
        now = step.position
        self.is_complete = now.progress >= 1
        clock = (
            now.clock
            if not self.has_plan
            else now.progress * self.steps
            if self.known_steps
            else now.step
        )
        clock = round(clock) if abs(clock - round(clock)) < TOLERANCE else clock
        self._move(min(clock, self.steps - 1) if step.continues else clock, now)

    def move_to_end(self, summary: RunSummary, totals: abi.Position) -> None:
        share = summary.samples_read / summary.planned_samples if summary.planned_samples else 0
        share = (
            1 if summary.outcome == "completed" else share
        )  # skipped batches are done, although they are not read
        self._move(max(self.clock, self.steps * share if self.known_steps else totals.step), totals)

    def _move(self, clock: float, totals: abi.Position) -> None:
        epoch = clock / self._feed.steps_per_epoch if self._feed.steps_per_epoch else totals.epoch
        self.metrics = Metrics(
            float(clock), epoch, totals.samples, totals.tokens, totals.loss_steps, totals.loss_sum
        )
