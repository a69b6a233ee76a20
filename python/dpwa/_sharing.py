"""Divides the batches of a DataLoader among the workers."""
from __future__ import annotations

import contextlib
import itertools
import math
import random
import sys
from typing import TYPE_CHECKING, Any, Iterator

import torch
from torch.utils.data import DistributedSampler, IterableDataset

from ._place import Place

if TYPE_CHECKING:
    from .training import Training


def divide(loader: Any, place: Place, seed: int = 0) -> Share | None:
    """Lets a DataLoader yield this worker's share. It is changed in place, so subclasses and accelerate's wrappers keep working.

    :return: the share if it follows the training's clock; None for a stream, and if there is nothing to divide
    """
    loader = getattr(loader, "base_dataloader", loader)
    if place.count == 1:
        return None
    if not isinstance(loader, torch.utils.data.DataLoader):
        raise TypeError(f"Cannot divide a {type(loader).__name__} among the workers. Use a DataLoader, or give each worker its own data "
                        "and pass divide_data=False.")

    restore(loader)

    # A DataLoader forbids setting these attributes, because it validates them only in its constructor.
    if isinstance(loader.dataset, IterableDataset):
        vars(loader)["dataset"] = (SizedStreamShare if hasattr(loader.dataset, "__len__") else StreamShare)(loader.dataset, place)
        return None
    key = "sampler" if loader.batch_sampler is None else "batch_sampler"
    batches = getattr(loader, key)
    if any(isinstance(sampler, DistributedSampler) and sampler.num_replicas > 1 for sampler in _layers(batches)):
        return None
    vars(loader)[key] = Share(batches, place, seed)
    return getattr(loader, key)


def restore(loader: Any) -> None:
    """Lets a DataLoader yield all data again."""
    loader = getattr(loader, "base_dataloader", loader)
    if isinstance(loader, torch.utils.data.DataLoader):
        parts = vars(loader)
        parts.update({key: part.whole for key, part in parts.items() if isinstance(part, _Part)})
        parts["_iterator"] = None  # that of persistent workers keeps its sampler


class _Part:
    """A part of a sampler or a stream. Its other attributes are those of the whole."""

    def __getattr__(self, name: str) -> Any:
        if name == "whole":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self.whole, name)


class Share(_Part):
    """A worker's share of the batches of a sampler. Its length is that of DistributedSampler's.

    The common clock chooses the epoch, not the program's loop. So a fast worker reads what slow ones leave before it goes on to the next
    epoch, and a restarted worker continues where the others are.
    """

    def __init__(self, whole: Any, place: Place, seed: int) -> None:
        self.whole, self._place, self._seed = whole, place, seed
        self._training: Training | None = None
        self._steps_per_epoch = 1
        self._epoch, self._order = -1, iter(())

    def __len__(self) -> int:
        return math.ceil(len(self.whole) / self._place.count)

    def __iter__(self) -> Iterator[Any]:
        first_step = self._training.steps_taken if self._training else 0
        for drawn in range(len(self)):
            yield self._draw(drawn, first_step)

    def follow(self, training: Training, accumulation: int) -> None:
        """Lets the clock of a training choose the batches from now on."""
        self._training, self._steps_per_epoch = training, math.ceil(len(self) / accumulation)
        # A loader may already have prefetched the first batches, which must not be read again.
        if training.clock >= 1:
            self._epoch = -1

    def _draw(self, drawn: int, first_step: int) -> Any:
        epochs, last_epoch = 0.0, math.inf
        if training := self._training:
            # The loader draws batches ahead of the steps, so this is the progress at which the batch will be used.
            ahead = drawn / len(self) - (training.steps_taken - first_step) / self._steps_per_epoch
            epochs = training.clock / self._steps_per_epoch + max(0.0, ahead)
            last_epoch = math.ceil(training.steps / self._steps_per_epoch) - 1
        epoch = min(last_epoch, math.ceil(epochs + 1 / len(self) - 1e-9) - 1)
        if epoch > self._epoch:
            skipped = max(0, int((epochs - epoch) * len(self) + 1e-6)) if self._epoch < 0 else 0
            self._epoch, self._order = epoch, itertools.islice(self._read(epoch), skipped, None)
        return next(self._order)

    def _read(self, epoch: int) -> Iterator[Any]:
        """Yields this worker's batches of an epoch, and then what others leave, without an end."""
        with _common_randomness(self.whole, self._seed, epoch):
            batches = list(self.whole)
        while True:
            yield from batches[self._place.index % len(batches)::self._place.count]
            if self._training and self._training._is_open:
                yield from (batches[number] for number in self._training.worker._leftovers(len(batches)))


class StreamShare(_Part, IterableDataset):
    """Every Nth item of a stream. Each worker reads the whole stream, which must have the same order in all of them."""

    def __init__(self, whole: IterableDataset, place: Place) -> None:
        vars(self).update(whole=whole, _place=place)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self.whole, name, value)  # as a worker_init_fn does, to divide the stream among a loader's processes

    def __iter__(self) -> Iterator[Any]:
        return itertools.islice(self.whole, self._place.index, None, self._place.count)


class SizedStreamShare(StreamShare):
    def __len__(self) -> int:
        return len(range(self._place.index, len(self.whole), self._place.count))


def _layers(sampler: Any) -> Iterator[Any]:
    """Yields a sampler, and those that it wraps."""
    while sampler is not None:
        yield sampler
        sampler = getattr(sampler, "batch_sampler", None) or getattr(sampler, "sampler", None)


@contextlib.contextmanager
def _common_randomness(sampler: Any, seed: int, epoch: int) -> Iterator[None]:
    """Lets a sampler shuffle alike in all workers, whatever generator it uses. The global generators stay as they were."""
    numpy, seed = sys.modules.get("numpy"), (seed + epoch) % 2 ** 32
    with contextlib.ExitStack() as stack:
        stack.callback(torch.set_rng_state, torch.get_rng_state())
        torch.default_generator.manual_seed(seed)
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)
        if numpy:
            stack.callback(numpy.random.set_state, numpy.random.get_state())
            numpy.random.seed(seed)
        for layer in _layers(sampler):
            if hasattr(layer, "set_epoch"):
                layer.set_epoch(epoch)
            if isinstance(getattr(layer, "generator", None), torch.Generator):
                layer.generator.manual_seed(seed)
        yield
