"""A worker's share of a sampler or of a stream."""
from __future__ import annotations

import contextlib
import functools
import itertools
import math
import zlib
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Callable

import torch
from torch.utils.data import BatchSampler, IterableDataset, RandomSampler, get_worker_info

from ._checks import hash_of
from ._island import Island
from ._randomness import Generators
from .launch import WorkerInfo

if TYPE_CHECKING:
    from .worker import Drawn

# A worker reads its own chunks and those of a straggler, which may lie in different epochs.
KEPT_ORDERS = 3

# The number of items from which the structure and the hash of an order are taken.
INSPECTED = 4096

# Any part of the order of these samplers is a valid batch. Others may group their samples, as for contrastive losses or GRPO.
UNGROUPED = {"SequentialSampler", "RandomSampler", "SubsetRandomSampler", "WeightedRandomSampler", "DistributedSampler",
             "SeedableRandomSampler", "LengthGroupedSampler", "ShardedSampler"}


class Part:
    """A part of a sampler or a stream. Its other attributes are those of the whole."""

    whole: Any

    def __getattr__(self, name: str) -> Any:
        if name == "whole":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self.whole, name)


class Share(Part):
    """A worker's share of the batches of a sampler. Its length is that of DistributedSampler's.

    In a pass that trains, the engine chooses each batch, and this class only looks it up in the sampler's order. Any other pass yields a
    fixed share. The standard samplers are divided by samples, so that workers may differ in their batch sizes. With any other sampler,
    batches stay whole, a batch that is repeated stays with its repeats, and each counts as one sample.

    In an island, all ranks look up the same samples, as many as they need together, and each keeps its part of them.
    """

    def __init__(self, whole: Any, info: WorkerInfo, island: Island, seed: int, is_own: bool) -> None:
        self.whole, self.seed, self.is_own = whole, seed, is_own
        self.epoch = 0  #: the epoch of the next fixed share
        #: draws the batches of the next pass, and returns None once the training has ended
        self.next_pass: Callable[[int], Drawn | None] | None = None
        self._rank, self._parts = info.rank, 1 if is_own else info.world_size
        self._rank_in_island, self._ranks = island.rank, island.size
        self._by_samples = type(whole) is BatchSampler and type(whole.sampler).__name__ in UNGROUPED
        self._source = whole.sampler if self._by_samples else whole
        self._orders: dict[tuple[int, int, int], list[Any]] = {}
        generators = (getattr(layer, "generator", None) for layer in layers_of(whole))
        self._own_seed = next((one.initial_seed() for one in generators if isinstance(one, torch.Generator)), None)

    @property
    def samples(self) -> int:
        """The number of samples in an epoch."""
        return len(self._source) // self.repeats

    @property
    def samples_per_batch(self) -> int:
        """The samples that all ranks of the worker read together."""
        return (self.whole.batch_size if self._by_samples else 1) * self._ranks

    @functools.cached_property
    def repeats(self) -> int:
        """How often in a row the sampler yields each batch."""
        if self._by_samples:
            return 1
        runs = [len(list(run)) for _, run in itertools.groupby(map(_plain, self._beginning))]
        return math.gcd(len(self._source), *runs[:-1]) if len(runs) > 1 else 1

    def order_hash(self) -> int:
        """Returns a hash that is equal in workers whose samplers are."""
        return zlib.crc32(repr(_plain(self._beginning)).encode())

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "next_pass": None, "_orders": {}}

    def __len__(self) -> int:
        readers = self._parts * self._ranks
        return len(self.whole) if readers == 1 else math.ceil(len(self.whole) / self.repeats / readers) * self.repeats

    def __iter__(self) -> Iterator[Any]:
        draw, self.next_pass = self.next_pass, None
        if draw is None and self._parts == self._ranks == 1:
            yield from self.whole
            return
        fixed = self._fixed_share()
        for _ in range(len(self) // self.repeats):
            drawn = draw(self.samples_per_batch) if draw else None
            items = (self._look_up(drawn) if drawn else next(fixed))[self._rank_in_island::self._ranks]
            yield from itertools.repeat(items if self._by_samples else items[0], self.repeats)

    @functools.cached_property
    def _beginning(self) -> list[Any]:
        return self._read(seed=0, epoch=0, batch=1, count=INSPECTED)

    def _look_up(self, drawn: Drawn) -> list[Any]:
        items: list[Any] = []
        for epoch, positions in itertools.groupby(drawn.positions, lambda position: position // drawn.samples):
            order = self._order(drawn.seed, epoch, drawn.founder_batch)
            items += [order[position % drawn.samples % len(order)] for position in positions]
        # A worker without peers gets a smaller batch at the end of an epoch. Its ranks need equal parts, as with DistributedSampler.
        missing = self.samples_per_batch - len(items) if self._by_samples and self.whole.drop_last else -len(items) % self._ranks
        return items + list(itertools.islice(itertools.cycle(order), missing))

    def _fixed_share(self) -> Iterator[list[Any]]:
        self.epoch += 1
        own = itertools.islice(itertools.cycle(self._order(self.seed, self.epoch - 1)), self._rank % self._parts, None, self._parts)
        while True:
            yield list(itertools.islice(own, self.samples_per_batch))

    def _order(self, seed: int, epoch: int, batch: int = 0) -> list[Any]:
        key = seed, epoch, batch
        if key not in self._orders:
            if len(self._orders) == KEPT_ORDERS:
                del self._orders[next(iter(self._orders))]
            self._orders[key] = self._read(seed, epoch, batch, len(self._source))[::self.repeats]
        return self._orders[key]

    def _read(self, seed: int, epoch: int, batch: int, count: int) -> list[Any]:
        if self.is_own:
            # Workers whose "own" data are the same must not read them in the same order.
            seed = seed + 1_000_003 * self._rank if self._own_seed is None else self._own_seed
        _set_epoch(self.whole, seed, epoch)
        with Generators(seed + epoch).active(), _settings(() if self.is_own else layers_of(self.whole), seed, batch):
            return list(itertools.islice(self._source, min(count, len(self._source))))


class StreamShare(Part, IterableDataset):
    """Every Nth item of a stream, or of a sampler without a length.

    Each worker reads the whole stream. While it does, all workers draw the same random numbers, so a stream may shuffle.
    """

    def __init__(self, whole: Iterable[Any], info: WorkerInfo, seed: int) -> None:
        # A process of the loader may read the first item, so its hash is in shared memory.
        vars(self).update(whole=whole, _info=info, _seed=seed, _first=torch.zeros((), dtype=torch.int64, device="cpu").share_memory_())

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self.whole, name, value)  # as a worker_init_fn does, to divide the stream among a loader's processes

    def order_hash(self) -> int:
        """Returns a hash of the first item of the whole stream; 0 until that has been read."""
        return int(self._first)

    def begin_pass(self) -> None:
        """Chooses other random numbers. A loader's processes only change their own copy, so the main process calls it too."""
        vars(self)["_seed"] += 1_000_003

    def __iter__(self) -> Iterator[Any]:
        self.begin_pass()
        process, end = get_worker_info(), object()
        common = Generators(self._seed + (process.id if process else 0))
        with common.active():
            items = iter(self.whole)
            first = list(itertools.islice(items, 1))
        if not self._first and not (process and process.id):
            self._first.fill_(hash_of(first))
        own = itertools.islice(itertools.chain(first, items), self._info.rank, None, self._info.world_size)
        while True:
            with common.active():
                item = next(own, end)
            if item is end:
                return
            yield item


class SizedStreamShare(StreamShare):
    def __len__(self) -> int:
        return len(range(self._info.rank, len(self.whole), self._info.world_size))


def layers_of(sampler: Any) -> Iterator[Any]:
    """Yields a sampler, and those that it wraps."""
    while sampler is not None:
        yield sampler
        inner = getattr(sampler, "batch_sampler", None)
        sampler = getattr(sampler, "sampler", None) if inner is None else inner


def _plain(item: Any) -> Any:
    """Returns indices as Python's numbers, which can be compared."""
    return item.tolist() if hasattr(item, "tolist") else [_plain(part) for part in item] if isinstance(item, (list, tuple)) else item


def _set_epoch(sampler: Any, seed: int, epoch: int) -> None:
    for layer in layers_of(sampler):
        if hasattr(layer, "set_epoch"):
            layer.set_epoch(epoch)
        if isinstance(getattr(layer, "generator", None), torch.Generator):
            layer.generator.manual_seed((seed + epoch) % 2 ** 32)


@contextlib.contextmanager
def _settings(samplers: Iterable[Any], seed: int, batch: int) -> Iterator[None]:
    """Gives samplers the settings of the plan's founder for a moment, where their order depends on them."""
    with contextlib.ExitStack() as stack:
        for sampler in samplers:
            settings = {"seed": seed % 2 ** 32, "initial_seed": seed % 2 ** 32}
            if type(sampler) is RandomSampler and sampler.generator is None:
                # It then shuffles as it would with a generator, which accelerate gives it in an island, and as DistributedSampler does.
                stack.callback(setattr, sampler, "generator", None)
                sampler.generator = torch.default_generator
            if batch and type(sampler).__name__ == "LengthGroupedSampler":
                settings["batch_size"] = batch
            for name, value in settings.items():
                if isinstance(own := getattr(sampler, "__dict__", {}).get(name), int):
                    stack.callback(setattr, sampler, name, own)
                    setattr(sampler, name, value)
        yield
