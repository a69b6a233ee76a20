"""The loader that :func:`dpwa.join` returns for a custom training loop."""
from __future__ import annotations

import itertools
import logging
import math
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

from ._native.engine import LOGGER, tell
from .data import length_of
from .result import MergeResult

if TYPE_CHECKING:
    from .training import Training

# Before a loop's first step, a prefetching wrapper or a GradScaler that searches for its scale takes the batches of up to this many steps.
USUAL_EARLY_STEPS = 8

# Too many batches in a step count as undeclared accumulation only after this many steps in a row, because a GradScaler skips steps.
STEADY_STEPS = 8


class Loader:
    """Iterates over this worker's batches. It is returned by :func:`dpwa.join` and by :attr:`dpwa.Training.loader`.

    Use it in place of your ``DataLoader``, to which it forwards attributes such as ``dataset`` and ``batch_size``. An
    epoch ends when the workers together have read the dataset. ``len(loader)`` is the number of batches per epoch if
    all workers are equally fast; a faster worker gets more batches, and a slower one fewer.

    Attributes:
        training (Training): The training that this loader belongs to.
    """

    def __init__(self, training: Training, whole: Any) -> None:
        self.training = training
        self.whole = whole  #: the user's original loader
        self.is_active = False  #: whether a loop over it is running
        self._feed = training.feed
        self._epochs = 0.0  #: the position in the run at which the loop's current epoch has begun; a break makes it fractional
        self._ended = 0  #: the epochs that the loop has ended or skipped
        self._lookahead: int | None = None  #: the batches that the loop took before its very first step
        self._batches: Generator[Any, None, None] | None = None
        self._reader: object = None  #: identifies the loop that took the last batch
        self._excess: list[int] = []  #: batch counts of the latest steps, while each exceeds the accumulation
        self._has_fallen_behind = False
        self._has_warned = False

    def __getattr__(self, name: str) -> Any:
        if name == "_feed":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self._feed.loader, name)

    def __setattr__(self, name: str, value: Any) -> None:
        is_own = "_has_warned" not in vars(self) or name in vars(self)  # the constructor sets this attribute last
        if is_own:
            vars(self)[name] = value
        else:
            setattr(self._feed.loader, name, value)

    def __len__(self) -> int:
        """Returns the number of batches per epoch if all workers are equally fast."""
        return len(self._feed.loader)

    def __iter__(self) -> Iterator[Any]:
        training = self.training
        training.begin()
        if training.done:
            yield from self._after_merge()
            return
        self._catch_up()
        epochs, steps, was_active, self.is_active = self._epochs, training.steps_taken, self.is_active, True
        try:
            if (yield from self._train_until(epochs + 1)):
                self._end_epoch(epochs + 1)
        except GeneratorExit:
            # After a break, start the next epoch here. Otherwise, it would consist only of the rest of this one.
            if training.steps_taken > steps:
                per_epoch = self._feed.steps_per_epoch
                self._end_epoch(math.ceil(training._position.clock) / per_epoch if per_epoch else training._position.metrics.epoch)
            raise
        finally:
            self.is_active = was_active

    def finish(self) -> MergeResult:
        """Completes the run and returns the result of the final merge. See :meth:`dpwa.Training.finish`."""
        return self.training.finish()

    def stop(self, reason: str | None = None) -> MergeResult:
        """Stops the run for all workers and merges their models. See :meth:`dpwa.Training.stop`."""
        return self.training.stop(reason)

    def _begin(self, epoch: int) -> None:
        """Enters the run, which may be ahead of the checkpoint."""
        self._ended = max(epoch, int(self._epochs + 1e-6))

    def _reach(self, epoch: int) -> int:
        """Skips to an epoch of the run unless a loop is running, and returns the loop's epoch."""
        if not self.is_active and epoch > self._epochs:
            self._epochs, self._ended = epoch, max(epoch, self._ended)
            self.training._schedules.move_epoch(self._ended, was_skipped=True)
        return int(self._epochs + 1e-6)

    def _end_epoch(self, position: float) -> None:
        if self._feed.epochs:
            training = self.training
            self._epochs, self._ended = position, max(self._ended + 1, training._position.epoch * training._is_done)
            training._schedules.move_epoch(self._ended)

    def _has_reached(self, epoch: float) -> bool:
        """Returns whether an epoch other than the last is over, which it is when less than one global step of it is left."""
        epochs, per_epoch = self._feed.epochs, self._feed.steps_per_epoch
        if not epochs or epoch >= epochs:
            return False
        position = self.training._position
        return position.clock + 1 > epoch * per_epoch + 1e-6 if per_epoch else position.metrics.epoch >= epoch - 1e-9

    def _catch_up(self) -> None:
        """Skips to the run's current epoch. Catching up with single-batch epochs could trigger the script's early stopping."""
        training, counted = self.training, self._epochs
        if training.epoch < counted + 1:
            return
        if training.steps_taken == 0:
            LOGGER.warning("This worker is joining the run in epoch %d, so the last epochs of its loop will have no effect. If your "
                           "schedule or your checkpoints depend on the epoch, start the loop at training.epoch.", training.epoch)
        elif not self._has_fallen_behind:
            self._has_fallen_behind = True
            takes_epoch = any(schedule.needs_arguments and not schedule.needs_metric for schedule in training._schedules.all)
            level = logging.WARNING if takes_epoch else logging.INFO
            tell(level, "This worker has fallen behind and skips to epoch %d of the run, so your loop's epoch counter is now too low. If "
                 "you pass the epoch to a scheduler or compute the learning rate from it, use training.epoch instead.", training.epoch)

    def _train_until(self, end: float) -> Generator[Any, None, bool]:
        """Yields at least one batch. Returns False after a pass without steps, such as an evaluation."""
        training, steps, reader = self.training, self.training.steps_taken, object()
        accumulation, stepped_at = self._feed.accumulation, 0
        per_epoch = length_of(self._feed.loader) or training.steps * accumulation
        for count in itertools.count(1):
            before = training.steps_taken
            yield self._next(reader)
            if count - stepped_at >= accumulation:
                training._end_iteration()
            if training.steps_taken > before:
                if stepped_at or not self._is_usual_start(count):
                    self._check_batches(count - stepped_at)
                stepped_at = count
            if training.done or (training.steps_taken > steps and self._has_reached(end)):
                break
            has_no_steps = training.steps_taken == steps and count >= accumulation
            if has_no_steps and (count >= per_epoch or (self._feed.steps_per_epoch is None and self._feed._has_run_out())):
                return False
        return True

    def _is_usual_start(self, batches: int) -> bool:
        """Returns whether prefetching explains the batches before an epoch's first step. It takes as many in each epoch."""
        accumulation = self._feed.accumulation
        if self._lookahead is None:
            self._lookahead = batches
            return batches <= accumulation * (1 + USUAL_EARLY_STEPS)
        return batches <= max(self._lookahead, accumulation) + accumulation

    def _check_batches(self, batches: int) -> None:
        """Reports steps that use too many batches. Skipped batches are not reissued, because a script might skip one forever."""
        self._excess = [*self._excess[1 - STEADY_STEPS:], batches] if batches > self._feed.accumulation else []
        if self._excess == [batches] * STEADY_STEPS and self._feed.epochs is not None:
            raise ValueError(f"Each optimizer step uses {batches} batches, but accumulation is {self._feed.accumulation}, so epochs and "
                             f"schedules would have the wrong length. Pass accumulation={batches}.")
        if not self._excess or self._has_warned:
            return
        self._has_warned = True
        LOGGER.warning("This worker fetched %d batches for one optimizer step, but `accumulation=%d`. If you use gradient "
                       "accumulation, pass the number of batches per step as `accumulation=`. If your loop or a GradScaler skipped a "
                       "step, the skipped batches count towards the epoch and are not retried. Do not skip batches after a "
                       "resume: the loader already continues where the checkpoint ended. Do not compute a position from "
                       "len(loader): a fast worker gets more batches than that.",
                       batches, self._feed.accumulation)

    def _after_merge(self) -> Iterator[Any]:
        """Yields all data to an evaluation loop. A training loop gets one no-op step, because loops divide by their batch count."""
        with self.training._frozen() as rates:
            steps = rates.frozen_steps
            for batch in self._feed._over_all_data(self.whole):
                yield batch
                if rates.frozen_steps > steps:
                    return

    def _next(self, reader: object) -> Any:
        # Batches that another loop took without a step were only inspected or evaluated. An interrupt closes the
        # generator.
        is_abandoned = reader is not self._reader and self._feed.draws and self._feed.has_consumed
        if self._batches is None or is_abandoned or getattr(self._batches, "gi_frame", None) is None:
            if self._batches is not None:
                self._batches.close()
                self._feed.forget()
            self._batches = self._passes()
        self._reader, batch = reader, next(self._batches)
        self._feed.consume()
        self.training.observe(batch)
        return batch

    def _passes(self) -> Generator[Any, None, None]:
        """Yields batches from repeated passes over the loader. The script's epochs do not line up with these passes."""
        while True:
            self._feed.begin_pass()
            is_empty = True
            for batch in self._feed.loader:
                is_empty = False
                yield batch
            if is_empty:
                raise RuntimeError("The loader yielded no batches for this worker. Make sure that it is not empty and can be iterated "
                                   "over more than once.")
