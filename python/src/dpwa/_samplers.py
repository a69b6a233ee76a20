"""Shards a sampler or a stream among the workers."""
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

# The number of epoch orders to cache. A worker also reads samples that a straggler left, possibly in another epoch.
KEPT_ORDERS = 3

# The number of leading items from which an order's structure and hash are computed.
INSPECTED = 4096

# With these samplers, any slice of the order is a valid batch. Others may group samples, as for contrastive losses or
# GRPO.
UNGROUPED = {"SequentialSampler", "RandomSampler", "SubsetRandomSampler", "WeightedRandomSampler", "DistributedSampler",
             "SeedableRandomSampler", "LengthGroupedSampler", "ShardedSampler"}


class Part:
    """A shard of a sampler or a stream. Unknown attributes are forwarded to the original, ``whole``."""

    whole: Any

    def __getattr__(self, name: str) -> Any:
        if name == "whole":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self.whole, name)


class Share(Part):
    """A worker's share of a batch sampler, with the length that a DistributedSampler would give it.

    In a training pass, the engine chooses the positions of each batch, and this class looks them up in the sampler's
    order. Any other pass yields a fixed shard. Standard samplers are sharded by sample, so workers can use different
    batch sizes. With any other sampler, batches stay intact, repeats of a batch stay together, and each batch counts as
    one sample.

    In an island, all ranks look up the same combined batch, and each rank keeps its slice of it.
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
        """The number of samples in one batch, summed over the ranks of this worker."""
        return (self.whole.batch_size if self._by_samples else 1) * self._ranks

    @functools.cached_property
    def repeats(self) -> int:
        """The number of consecutive times that the sampler yields each batch."""
        if self._by_samples:
            return 1
        runs = [len(list(run)) for _, run in itertools.groupby(map(_plain, self._beginning))]
        return math.gcd(len(self._source), *runs[:-1]) if len(runs) > 1 else 1

    def order_hash(self) -> int:
        """Returns a hash that is equal in workers whose samplers produce the same order."""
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
        # A worker without peers gets a short batch at the end of an epoch. Pad it, as DistributedSampler does, so that
        # all ranks get equal slices.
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
    """Yields every Nth item of a stream, or of a sampler that has no length.

    Each worker iterates over the whole stream. All workers draw the same random numbers while doing so, so the stream
    may shuffle.
    """

    def __init__(self, whole: Iterable[Any], info: WorkerInfo, seed: int) -> None:
        # A DataLoader worker process may read the first item, so its hash is kept in shared memory.
        vars(self).update(whole=whole, _info=info, _seed=seed, _first=torch.zeros((), dtype=torch.int64, device="cpu").share_memory_())

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self.whole, name, value)  # a worker_init_fn may set attributes to shard the stream among loader processes

    def order_hash(self) -> int:
        """Returns a hash of the first item of the whole stream, or 0 if it has not been read yet."""
        return int(self._first)

    def begin_pass(self) -> None:
        """Advances the seed. DataLoader worker processes change only their own copy, so the main process must call this too."""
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
    """Converts indices to Python numbers, so that they can be compared."""
    return item.tolist() if hasattr(item, "tolist") else [_plain(part) for part in item] if isinstance(item, (list, tuple)) else item


def _set_epoch(sampler: Any, seed: int, epoch: int) -> None:
    for layer in layers_of(sampler):
        if hasattr(layer, "set_epoch"):
            layer.set_epoch(epoch)
        if isinstance(getattr(layer, "generator", None), torch.Generator):
            layer.generator.manual_seed((seed + epoch) % 2 ** 32)


@contextlib.contextmanager
def _settings(samplers: Iterable[Any], seed: int, batch: int) -> Iterator[None]:
    """Temporarily gives samplers the seed and batch size of the worker that created the plan, so that all workers get one order."""
    with contextlib.ExitStack() as stack:
        for sampler in samplers:
            settings = {"seed": seed % 2 ** 32, "initial_seed": seed % 2 ** 32}
            if type(sampler) is RandomSampler and sampler.generator is None:
                # This makes it shuffle like DistributedSampler, and like in an island, where accelerate gives it a
                # generator.
                stack.callback(setattr, sampler, "generator", None)
                sampler.generator = torch.default_generator
            if batch and type(sampler).__name__ == "LengthGroupedSampler":
                settings["batch_size"] = batch
            for name, value in settings.items():
                if isinstance(own := getattr(sampler, "__dict__", {}).get(name), int):
                    stack.callback(setattr, sampler, name, own)
                    setattr(sampler, name, value)
        yield
