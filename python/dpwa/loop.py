"""Dpwa for your own training loop, with or without accelerate."""
from __future__ import annotations

import itertools
import math
from typing import Any, Generator, Iterator

import torch

from ._engine import LOGGER
from ._feed import Feed
from ._place import place
from ._sharing import divide, length_of, restore
from .result import MergeResult
from .training import Training, require_no_process_group


def join(model: torch.nn.Module, optimizer: Any, loader: Any, epochs: int | None = None, *, steps: int | None = None, scheduler: Any = None,
         accumulation: int = 1, divide_data: bool = True, seed: int = 0, **options: Any) -> Loader:
    """Makes a training loop a worker. Loop over the returned loader as before, once for each epoch.

    An epoch ends when the workers together have read all data, so a fast worker gets more batches than a slow one. Each
    ``optimizer.step()`` averages, and after the last one, the model is the mean of all workers' models.

    :param loader: a ``DataLoader`` of all data, with the batch size of this worker. It is changed to yield this worker's share.
    :param epochs: the number of epochs of your loop. Pass this or ``steps``.
    :param steps: the number of optimizer steps of each worker on average. The loader then yields them all in one loop.
    :param scheduler: a learning-rate scheduler that you step after each optimizer step. Create it as for one worker alone. It then
        follows the progress of all workers.
    :param accumulation: the number of batches in each optimizer step
    :param divide_data: False if each worker has its own data, of any size. The learning rate then stays as it is.
    :param seed: the seed of the order of the data. That of the first worker applies.
    :param options: passed to :class:`dpwa.training.Training`, such as ``scale_lr``
    """
    if (epochs is None) == (steps is None):
        raise TypeError("Pass either epochs or steps.")
    require_no_process_group()
    # A loader that an earlier training has divided must count all data again.
    restore(loader)
    steps_alone = _steps_per_epoch(loader, accumulation) if epochs is not None else 0
    share = divide(loader, place(options.get("name"), options.get("config_file")), seed, is_own=not divide_data)
    steps_per_epoch = steps if epochs is None else _steps_per_epoch(loader, accumulation)
    is_accelerate = hasattr(loader, "base_dataloader")
    feed = Feed(loader, share, epochs=epochs, accumulation=accumulation, is_own=not divide_data, steps_after_pass=is_accelerate)
    training = Training(model, optimizer, (epochs or 1) * steps_per_epoch, _feed=feed, **{"scale_lr": divide_data, **options})
    if scheduler is not None:
        training.follow(scheduler, 1 if epochs is None else steps_alone / steps_per_epoch)
    return Loader(loader, training, steps_per_epoch, accumulation)


class Loader:
    """The batches of this worker; see :func:`join`. Other attributes are those of the ``DataLoader``."""

    def __init__(self, loader: Any, training: Training, steps_per_epoch: int, accumulation: int) -> None:
        self.training = training
        self._loader, self._feed, self._steps_per_epoch = loader, training._feed, steps_per_epoch
        self._batches = _passes(loader, self._feed)
        self._reader: object = None  #: the loop that has taken the last batch
        self._batches_per_epoch = max(accumulation, length_of(loader) or steps_per_epoch * accumulation)
        self._accumulation, self._has_warned = accumulation, False

    def __getattr__(self, name: str) -> Any:
        if name == "_loader":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self._loader, name)

    def __len__(self) -> int:
        """The number of batches in an epoch of equal workers. A fast worker gets more, and a slow one fewer."""
        return len(self._loader)

    def __iter__(self) -> Iterator[Any]:
        training = self.training
        training._begin()
        if training.done:
            yield from self._after_merge()
            return
        epochs, steps = training._state["epochs"], training.steps_taken
        try:
            if (yield from self._train_until((epochs + 1) * self._steps_per_epoch)):
                training._state["epochs"] = epochs + 1
        except GeneratorExit:
            # After a break, the next epoch begins here. Otherwise it would only be the rest of this one.
            if training.steps_taken > steps:
                training._state["epochs"] = math.ceil(training.clock) / self._steps_per_epoch
            raise

    def finish(self) -> MergeResult:
        """Returns the result of the final merge. After a ``break``, it waits until the other workers have completed the training."""
        return self.training.finish()

    def stop(self, reason: str | None = None) -> MergeResult:
        """Stops the run for all workers, for example to stop early, and returns the result of the final merge."""
        return self.training.stop(reason)

    def _train_until(self, end: int) -> Generator[Any, None, bool]:
        """Yields at least one batch. Returns False after a pass without steps, such as an evaluation."""
        training, steps, reader = self.training, self.training.steps_taken, object()
        stepped_at = 0
        for count in itertools.count(1):
            before, draws = training.steps_taken, self._feed.draws
            yield self._next(reader)
            if training.steps_taken > before:
                if draws and count - stepped_at > self._accumulation:
                    self._warn_of_skipping(count - stepped_at)
                stepped_at = count
            if training.steps_taken == steps:
                if count >= self._batches_per_epoch:
                    return False
            elif training.done or (training.clock + 1 > end + 1e-6 and end < training.steps):
                return True

    def _warn_of_skipping(self, batches: int) -> None:
        # Handing them out again would never end in a program that always skips the same batch.
        if not self._has_warned:
            self._has_warned = True
            LOGGER.warning("took %d batches for one optimizer step, but accumulation is %d. Batches that your loop or a GradScaler skips "
                           "count as read, although the model has not trained on them. If you accumulate gradients, pass accumulation "
                           "to join.", batches, self._accumulation)

    def _after_merge(self) -> Iterator[Any]:
        """Yields all data to an evaluation. An epoch has one step without effect, because loops divide by their number of batches."""
        training, steps = self.training, self.training._steps_after_end
        restore(self._loader)
        with training.without_updates():
            for batch in self._loader:
                yield batch
                if training._steps_after_end > steps:
                    training._state["epochs"] += 1
                    return

    def _next(self, reader: object) -> Any:
        # Batches that another loop has taken without a step were only looked at or evaluated.
        if reader is not self._reader and self._feed.draws and self._feed.has_consumed:
            self._batches.close()
            self._feed.forget()
            self._batches = _passes(self._loader, self._feed)
        self._reader, batch = reader, next(self._batches)
        self._feed.consume()
        return batch


def _steps_per_epoch(loader: Any, accumulation: int) -> int:
    if (length := length_of(loader)) is None:
        raise TypeError("The loader has no length, so pass steps instead of epochs.")
    return math.ceil(length / accumulation)


def _passes(loader: Any, feed: Feed) -> Generator[Any, None, None]:
    """Yields the batches of one pass over the loader after another. The program's epochs do not end where these do."""
    while True:
        feed.begin_pass()
        is_empty = True
        for batch in loader:
            is_empty = False
            yield batch
        if is_empty:
            raise RuntimeError("The loader has no more batches for this worker. It must be possible to iterate over it again.")
