"""The loader of a training whose program has a loop of its own."""
from __future__ import annotations

import itertools
import math
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

from ._native.engine import LOGGER
from ._schedules import STEADY_STEPS
from .data import length_of
from .result import MergeResult

if TYPE_CHECKING:
    from .training import Training


class Loader:
    """The batches of this worker; see :func:`dpwa.join`. Other attributes are those of the ``DataLoader``."""

    def __init__(self, training: Training, whole: Any, steps_per_epoch: int) -> None:
        self.training = training
        self.whole = whole  #: the loader of all data
        self.is_active = False  #: whether a loop over it is running
        self._feed, self._steps_per_epoch = training.feed, steps_per_epoch
        self._batches: Generator[Any, None, None] | None = None
        self._reader: object = None  #: the loop that has taken the last batch
        self._excess: list[int] = []  #: the batches of the last steps, if each had too many
        self._has_warned = False

    def __getattr__(self, name: str) -> Any:
        if name == "_feed":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self._feed.loader, name)

    def __setattr__(self, name: str, value: Any) -> None:
        is_own = "_has_warned" not in vars(self) or name in vars(self)  # the constructor sets that last
        if is_own:
            vars(self)[name] = value
        else:
            setattr(self._feed.loader, name, value)

    def __len__(self) -> int:
        """The number of batches in an epoch of equal workers. A fast worker gets more, and a slow one fewer."""
        return len(self._feed.loader)

    def __iter__(self) -> Iterator[Any]:
        training = self.training
        training.begin()
        if training.done:
            yield from self._after_merge()
            return
        self._catch_up()
        epochs, steps, was_active, self.is_active = training._epochs, training.steps_taken, self.is_active, True
        try:
            if (yield from self._train_until((epochs + 1) * self._steps_per_epoch)):
                training._epochs = epochs + 1
        except GeneratorExit:
            # After a break, the next epoch begins here. Otherwise it would only be the rest of this one.
            if training.steps_taken > steps:
                training._epochs = math.ceil(training._clock) / self._steps_per_epoch
            raise
        finally:
            self.is_active = was_active

    def finish(self) -> MergeResult:
        """The same as :meth:`dpwa.Training.finish`."""
        return self.training.finish()

    def stop(self, reason: str | None = None) -> MergeResult:
        """The same as :meth:`dpwa.Training.stop`."""
        return self.training.stop(reason)

    def _catch_up(self) -> None:
        """Lets the next epoch be the one that the run is in. Epochs of a single batch would make a program stop early."""
        training, counted = self.training, self.training._epochs
        if training.epoch >= counted + 1 and training.steps_taken == 0:
            LOGGER.warning("This worker joins the run in epoch %d, so its loop will have epochs left over, which change nothing. If your "
                           "schedule or your checkpoints depend on the epoch, begin the loop at training.epoch.", training.epoch)

    def _train_until(self, end: float) -> Generator[Any, None, bool]:
        """Yields at least one batch. Returns False after a pass without steps, such as an evaluation."""
        training, steps, reader = self.training, self.training.steps_taken, object()
        accumulation, stepped_at = self._feed.accumulation, 0
        batches_per_epoch = max(accumulation, length_of(self._feed.loader) or self._steps_per_epoch * accumulation)
        for count in itertools.count(1):
            before = training.steps_taken
            yield self._next(reader)
            if count - stepped_at >= accumulation:
                training._end_iteration()
            if training.steps_taken > before:
                if stepped_at:  # a wrapper that prefetches takes more for the first step
                    self._check_batches(count - stepped_at)
                stepped_at = count
            if training.done or (training.steps_taken > steps and training._clock + 1 > end + 1e-6 and end < training.steps):
                break
            if training.steps_taken == steps and count >= batches_per_epoch:
                return False
        return True

    def _check_batches(self, batches: int) -> None:
        """Skipped batches are not handed out again. That would never end in a program that always skips the same one."""
        self._excess = [*self._excess[1 - STEADY_STEPS:], batches] if batches > self._feed.accumulation else []
        if self._excess == [batches] * STEADY_STEPS and self._feed.epochs is not None:
            raise ValueError(f"Each step of the optimizer takes {batches} batches, but accumulation is {self._feed.accumulation}, so "
                             f"epochs and schedules would have the wrong length. Pass accumulation={batches}.")
        if not self._excess or self._has_warned:
            return
        self._has_warned = True
        LOGGER.warning("This worker took %d batches for one optimizer step, but accumulation is %d. Batches that your loop or a GradScaler "
                       "skips count as read, although the model has not trained on them. If you accumulate gradients, pass accumulation.",
                       batches, self._feed.accumulation)

    def _after_merge(self) -> Iterator[Any]:
        """Yields all data to an evaluation. An epoch has one step without effect, because loops divide by their number of batches."""
        with self.training._frozen() as rates:
            steps = rates.frozen_steps
            for batch in self.whole:
                yield batch
                if rates.frozen_steps > steps:
                    return

    def _next(self, reader: object) -> Any:
        # Batches that another loop has taken without a step were only looked at or evaluated. An interrupt ends the generator.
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
        """Yields the batches of one pass over the loader after another. The program's epochs do not end where these do."""
        while True:
            self._feed.begin_pass()
            is_empty = True
            for batch in self._feed.loader:
                is_empty = False
                yield batch
            if is_empty:
                raise RuntimeError("The loader has no more batches for this worker. It must be possible to iterate over it again.")
