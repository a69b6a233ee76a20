"""Divides the batches of a DataLoader among the workers."""
from __future__ import annotations

import contextlib
import itertools
import math
import random
import sys
from typing import TYPE_CHECKING, Any, Callable, Iterable, Iterator

import torch
from torch.utils.data import BatchSampler, DistributedSampler, IterableDataset

from ._place import Place

if TYPE_CHECKING:
    from .worker import Drawn

# A worker reads its own chunks and those of a straggler, which may lie in different epochs.
KEPT_ORDERS = 3


def divide(loader: Any, place: Place, seed: int = 0, is_own: bool = False) -> Share | None:
    """Lets a DataLoader yield this worker's share. It is changed in place, so subclasses and accelerate's wrappers keep working.

    :param is_own: True if the loader has only this worker's data
    :return: the share if the engine can choose its samples; None for a stream and the like
    """
    loader, divides = getattr(loader, "base_dataloader", loader), place.count > 1 and not is_own
    if not isinstance(loader, torch.utils.data.DataLoader):
        if divides:
            raise TypeError(f"Cannot divide a {type(loader).__name__} among the workers. Use a DataLoader, or give each worker its own "
                            "data and pass divide_data=False.")
        return None

    restore(loader)

    # A DataLoader forbids setting these attributes, because it validates them only in its constructor.
    if isinstance(loader.dataset, IterableDataset):
        if divides:
            vars(loader)["dataset"] = (SizedStreamShare if hasattr(loader.dataset, "__len__") else StreamShare)(loader.dataset, place)
        return None
    key = "sampler" if loader.batch_sampler is None else "batch_sampler"
    batches = getattr(loader, key)
    is_own |= any(isinstance(sampler, DistributedSampler) and sampler.num_replicas > 1 for sampler in _layers(batches))
    if not length_of(batches):
        if divides and not is_own:
            raise TypeError("Cannot divide a sampler among the workers that is empty or has no length. Give it a __len__, or give each "
                            "worker its own data and pass divide_data=False.")
        return None
    vars(loader)[key] = Share(batches, place, seed, is_own)
    return getattr(loader, key)


def length_of(loader: Any) -> int | None:
    try:
        return len(loader)
    except TypeError:
        return None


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

    In a pass that trains, the engine chooses each batch, and this class only looks it up in the sampler's order. Any other pass yields a
    fixed share. A standard BatchSampler is divided by samples, so that workers may differ in their batch sizes. The batches of any
    other sampler stay as they are, and each counts as one sample.
    """

    def __init__(self, whole: Any, place: Place, seed: int, is_own: bool) -> None:
        self.whole, self.seed, self.is_own = whole, seed, is_own
        self.epoch = 0  #: the epoch of the next fixed share
        #: draws the batches of the next pass, and returns None once the training has ended
        self.next_pass: Callable[[int], Drawn | None] | None = None
        self._rank, self._parts = place.index, 1 if is_own else place.count
        self._by_samples = type(whole) is BatchSampler
        self._source = whole.sampler if self._by_samples else whole
        self._orders: dict[tuple[int, int, int], list[Any]] = {}
        generators = (getattr(layer, "generator", None) for layer in _layers(whole))
        self._own_seed = next((one.initial_seed() for one in generators if isinstance(one, torch.Generator)), None)

    @property
    def samples(self) -> int:
        """The number of samples in an epoch."""
        return len(self._source)

    @property
    def batch_size(self) -> int:
        return self.whole.batch_size if self._by_samples else 1

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "next_pass": None, "_orders": {}}

    def __len__(self) -> int:
        return math.ceil(len(self.whole) / self._parts)

    def __iter__(self) -> Iterator[Any]:
        draw, self.next_pass = self.next_pass, None
        if draw is None:
            yield from self._fixed_share()
            return
        fixed = self._fixed_share()
        for _ in range(len(self)):
            drawn = draw(self.batch_size)
            # Positions mean nothing in a data set that has been reloaded with another size.
            yield self._look_up(drawn) if drawn and drawn.samples == self.samples else next(fixed)

    def _look_up(self, drawn: Drawn) -> Any:
        items = []
        for epoch, positions in itertools.groupby(drawn.positions, lambda position: position // drawn.samples):
            order = self._order(drawn.seed, epoch, drawn.founder_batch)
            items += [order[position % drawn.samples % len(order)] for position in positions]
        if not self._by_samples:
            return items[0]
        # A worker without peers gets a smaller batch at the end of an epoch.
        return items + order[:self.batch_size - len(items)] if self.whole.drop_last else items

    def _fixed_share(self) -> Iterator[Any]:
        if self._parts == 1:
            yield from self.whole
            return
        self.epoch += 1
        order, size = self._order(self.seed, self.epoch - 1), self.batch_size
        own = itertools.islice(itertools.cycle(order), self._rank, None, self._parts)
        for _ in range(len(self)):
            yield list(itertools.islice(own, size)) if self._by_samples else next(own)

    def _order(self, seed: int, epoch: int, batch: int = 0) -> list[Any]:
        key = seed, epoch, batch
        if key not in self._orders:
            if len(self._orders) == KEPT_ORDERS:
                del self._orders[next(iter(self._orders))]
            if self.is_own:
                # Workers whose "own" data are the same must not read them in the same order.
                seed = seed + 1_000_003 * self._rank if self._own_seed is None else self._own_seed
            with _randomness(self.whole, seed, epoch), _settings(() if self.is_own else _layers(self.whole), seed, batch):
                self._orders[key] = list(self._source)
        return self._orders[key]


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
def _randomness(sampler: Any, seed: int, epoch: int) -> Iterator[None]:
    """Lets a seed and an epoch determine the order of a sampler, whatever generator it uses. The global generators stay as they were."""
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


@contextlib.contextmanager
def _settings(samplers: Iterable[Any], seed: int, batch: int) -> Iterator[None]:
    """Gives samplers the settings of the plan's founder for a moment, where their order depends on them."""
    with contextlib.ExitStack() as stack:
        for sampler in samplers:
            settings = {"seed": seed % 2 ** 32, "initial_seed": seed % 2 ** 32}
            if batch and type(sampler).__name__ == "LengthGroupedSampler":
                settings["batch_size"] = batch
            for name, value in settings.items():
                if isinstance(own := getattr(sampler, "__dict__", {}).get(name), int):
                    stack.callback(setattr, sampler, name, own)
                    setattr(sampler, name, value)
        yield
