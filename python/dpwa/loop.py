"""Dpwa for your own training loop, with or without accelerate."""
from __future__ import annotations

import itertools
import math
from typing import Any, Generator, Iterator

import torch

from ._place import place
from ._sharing import divide, restore
from .training import Training, require_no_process_group
from .worker import MergeResult


def join(model: torch.nn.Module, optimizer: Any, loader: Any, epochs: int | None = None, *, steps: int | None = None, scheduler: Any = None,
         accumulation: int = 1, divide_data: bool = True, seed: int = 0, **options: Any) -> Loader:
    """Makes a training loop a worker. Loop over the returned loader as before, once for each epoch.

    An epoch ends when the workers together have read all data, so a fast worker gets more batches than a slow one. Each
    ``optimizer.step()`` averages, and after the last one, the model is the mean of all workers' models.

    :param loader: a ``DataLoader`` of all data, with the batch size of one worker. It is changed to yield this worker's share.
    :param epochs: the number of epochs of your loop. Pass this or ``steps``.
    :param steps: the number of optimizer steps of each worker on average. The loader then yields them all in one loop.
    :param scheduler: a learning-rate scheduler that you step after each optimizer step. Create it as for one worker alone. It then
        follows the progress of all workers.
    :param accumulation: the number of batches in each optimizer step
    :param divide_data: False if each worker has its own data. The learning rate then stays as it is.
    :param seed: the seed of the order of the data, the same in all workers
    :param options: passed to :class:`dpwa.training.Training`, such as ``scale_lr``
    """
    if (epochs is None) == (steps is None):
        raise TypeError("Pass either epochs or steps.")
    require_no_process_group()
    steps_alone = _steps_per_epoch(loader, accumulation) if epochs is not None else 0
    share = divide(loader, place(options.get("name"), options.get("config_file")), seed) if divide_data else None
    steps_per_epoch = steps if epochs is None else _steps_per_epoch(loader, accumulation)
    training = Training(model, optimizer, (epochs or 1) * steps_per_epoch, **{"scale_lr": divide_data, **options})
    if scheduler is not None:
        training.follow(scheduler, 1 if epochs is None else steps_alone / steps_per_epoch)

    def batches() -> Iterator[Any]:
        if share is not None:
            share.follow(training, accumulation)
        while True:
            yield from _at_least_one(loader)

    return Loader(loader, batches(), training, steps_per_epoch, accumulation)


class Loader:
    """The batches of this worker; see :func:`join`. Other attributes are those of the ``DataLoader``."""

    def __init__(self, loader: Any, batches: Iterator[Any], training: Training, steps_per_epoch: int, accumulation: int) -> None:
        self.training = training
        self._loader, self._batches, self._steps_per_epoch = loader, batches, steps_per_epoch
        self._batches_per_epoch = max(accumulation, _length(loader) or steps_per_epoch * accumulation)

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
        begin = training._state["epochs"] * self._steps_per_epoch
        if not training.done:
            is_epoch = yield from self._train_until(begin + self._steps_per_epoch)
        elif is_epoch := begin < training.steps:
            # Loops divide by their number of batches, so even an epoch after an early end has one.
            with training.without_updates():
                yield next(self._batches)
        else:
            restore(self._loader)
            yield from self._loader
        training._state["epochs"] += is_epoch

    def finish(self) -> MergeResult:
        """Returns the result of the final merge. After a ``break``, it first ends the training for all workers, and merges."""
        return self.training.finish()

    def _train_until(self, end: int) -> Generator[Any, None, bool]:
        """Yields at least one batch. Returns False after a pass without steps, such as an evaluation."""
        training, steps = self.training, self.training.steps_taken
        for count in itertools.count(1):
            yield next(self._batches)
            if training.steps_taken == steps:
                if count >= self._batches_per_epoch:
                    return False
            elif training.done or (training.clock + 1 > end + 1e-6 and end < training.steps):
                return True


def _steps_per_epoch(loader: Any, accumulation: int) -> int:
    if (length := _length(loader)) is None:
        raise TypeError("The loader has no length, so pass steps instead of epochs.")
    return math.ceil(length / accumulation)


def _length(loader: Any) -> int | None:
    try:
        return len(loader)
    except TypeError:
        return None


def _at_least_one(loader: Any) -> Iterator[Any]:
    is_empty = True
    for batch in loader:
        is_empty = False
        yield batch
    if is_empty:
        raise RuntimeError("The loader has no more batches for this worker. It must be possible to iterate over it again.")
