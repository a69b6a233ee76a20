"""Takes YOLO's optimizer steps as one process would at the position of the run."""

from __future__ import annotations

import bisect
import contextlib
import math
from typing import Callable

from ultralytics.engine.trainer import BaseTrainer

from ..._patches.members import replaced
from ...training import Training
from ..accumulation import DividedBatch
from ..whole_batch import scale_gradients

# YOLO warms up for at least this many batches, however few an epoch has.
MIN_WARMUP_BATCHES = 100


class Warmup:
    """YOLO's warm-up, by the number of batches that all workers together have trained on.

    The learning rates, the momentum and the accumulation all move linearly to their final values.
    """

    def __init__(self, trainer: BaseTrainer, batches_per_epoch: int) -> None:
        args = trainer.args
        self._trainer = trainer
        self._length = 0
        if args.warmup_epochs > 0:
            self._length = max(MIN_WARMUP_BATCHES, round(args.warmup_epochs * batches_per_epoch))
        self._is_over = self._length == 0
        self._accumulation = trainer.accumulate
        self._unrounded_accumulation = args.nbs / trainer.batch_size

        #: The number of batches after which one process has taken its 0th, 1st, 2nd ... step.
        self._step_ends = [0]
        for batch in range(self._length):
            if batch + 1 - self._step_ends[-1] >= self.accumulation_at(batch):
                self._step_ends.append(batch + 1)

    def accumulation_at(self, batch: float) -> int:
        if batch >= self._length:
            return self._accumulation
        return max(1, round(_between(1, self._unrounded_accumulation, batch / self._length)))

    def steps_in(self, batches: float) -> int:
        """Returns the number of optimizer steps that one process takes in its first batches."""
        steps = bisect.bisect_right(self._step_ends, batches) - 1
        if batches <= self._length:
            return steps
        return steps + int((batches - self._step_ends[-1]) // self._accumulation)

    def apply(self, batch: float) -> None:
        """Sets the optimizer's settings, up to and including the first call after the warm-up."""
        if self._is_over:
            return
        self._is_over = batch >= self._length
        fraction = min(1, batch / self._length)
        trainer = self._trainer
        args = trainer.args
        for group in trainer.optimizer.param_groups:
            is_bias = group.get("param_group") == "bias"
            first_rate = args.warmup_bias_lr if is_bias else 0
            scheduled_rate = group["initial_lr"] * trainer.lf(trainer.epoch)
            group["lr"] = _between(first_rate, scheduled_rate, fraction)
            if "momentum" in group:
                group["momentum"] = _between(args.warmup_momentum, args.momentum, fraction)


class Steps:
    """Decides after which batches this worker steps, and advances the moving average.

    Args:
        patches: Undoes the patch of the gradient clipping.
    """

    def __init__(
        self,
        trainer: BaseTrainer,
        training: Training,
        batches_per_epoch: int,
        patches: contextlib.ExitStack,
    ) -> None:
        self._trainer = trainer
        self._training = training
        self._planned_batches = trainer.epochs * batches_per_epoch
        self._warmup = Warmup(trainer, batches_per_epoch)
        self._batch = DividedBatch(trainer.model, trainer.accumulate, training.core.feed.split)
        self._batch.patch_clipping(patches)
        #: The batches whose gradients the next step will apply.
        self._accumulated = 0
        self._has_final_average = False

        # A step that the gradient scaler skips counts too, as it does in one process.
        training.core.boundaries.is_manual = True
        trainer.ema.updates = self._steps_done()

    def _batches_done(self) -> float:
        # Without its rounding error, a whole number stays one.
        return round(self._training.progress * self._planned_batches, 6)

    def _steps_done(self) -> int:
        return self._warmup.steps_in(self._batches_done())

    def begin_batch(self) -> None:
        """Applies the warm-up, and makes YOLO call :meth:`end_batch` after the backward pass.

        Trick: YOLO steps if its count of batches has risen by ``accumulate``. That count jumps at
        the start of each epoch, in either direction, so the limit is set below any difference.
        """
        batch = self._batches_done() + self._accumulated
        self._warmup.apply(batch)
        self._batch.follow(self._warmup.accumulation_at(batch))
        self._trainer.accumulate = -math.inf

    def end_batch(self, optimizer_step: Callable[[], None]) -> None:
        """Calls YOLO's ``optimizer_step`` if this worker's part of the accumulation is complete."""
        trainer = self._trainer
        trainer.accumulate = self._batch.whole
        self._accumulated += 1
        if self._accumulated < self._batch.part:
            return
        self._accumulated = 0

        # YOLO adds its gradients up, so SGD and the clipping expect those of a whole batch.
        if self._batch.split > 1:
            scale_gradients(trainer.model.parameters(), self._batch.split)
        self._batch.clipping.begin_step()
        with replaced(trainer.ema, "enabled", False):
            optimizer_step()
        self._training.loss = trainer.loss_items.sum()
        self._training.core.boundaries.end()
        if not self._training.done:
            self._update_average(since=trainer.ema.updates)

    def end_epoch(self) -> None:
        """Adds the final model to the moving average, alike in each worker that has both."""
        if self._training.done and not self._has_final_average:
            self._has_final_average = True
            self._update_average(since=max(0, self._steps_done() - 1))

    def _update_average(self, since: int) -> None:
        """Gives the moving average one update with the decay of all steps of the run since one."""
        average = self._trainer.ema
        steps = self._steps_done()
        if steps <= since:
            return
        decay = math.prod(map(average.decay, range(since + 1, steps + 1)))
        with replaced(average, "decay", lambda _: decay):
            average.update(self._trainer.model)
        average.updates = steps


def _between(first: float, last: float, fraction: float) -> float:
    return first + fraction * (last - first)
