"""The orders of indexed data, which map the engine's positions to the indices of a dataset."""

from __future__ import annotations

import ctypes
import functools
import itertools
import math
import zlib
from collections.abc import Iterable, Iterator
from typing import Any, Callable, NamedTuple, cast

from torch.utils.data import DistributedSampler, RandomSampler, SequentialSampler

from .._native import engine
from .._process.randomness import Generators
from .._worker.core import Drawn
from .reader import Reader
from .samplers import SizedSampler, common_settings, generators_of, layers_of, set_epoch

# The number of leading entries from which an order's structure and hash are computed.
HASHED_INDICES = 4096

# The number of entries that are computed, or read from a sampler, at once.
BLOCK_SIZE = 4096

# The size of the largest permutation. Its values modulo a smaller size are independent draws.
LARGEST_PERMUTATION = 2**52

# Workers that claim to have their own data may still have the same. Their seeds are this far apart,
# so that they do not read it in the same order.
WORKER_SEED_STRIDE = 1_000_003


class Order:
    """The order of the entries of an epoch.

    An *entry* is an index, a list of indices that stay together, or an item of a stream.

    Attributes:
        samples: The number of entries in an epoch, or 0 if it is not known.
        repeats: The number of consecutive times that the sampler yields each entry.
        shuffles: Whether a :class:`ComputedOrder` shuffles. Other orders ignore it.
    """

    samples = 0
    repeats = 1
    shuffles: bool

    def look_up(self, drawn: Drawn) -> list[Any]:
        """Returns the entries at the positions of a batch."""
        raise NotImplementedError

    def one_pass(self, seed: int, epoch: int) -> Iterator[Any]:
        """Iterates over all entries of an epoch, without drawing from the engine."""
        raise NotImplementedError

    def first_entries(self) -> list[object]:
        """Returns the entries by which workers compare their orders."""
        entries = itertools.islice(self.one_pass(seed=0, epoch=0), HASHED_INDICES)
        return [_plain(entry) for entry in entries]

    def hash(self) -> int:
        """Returns a hash that is equal in workers that have the same order."""
        return zlib.crc32(repr(self.first_entries()).encode())


def order_of(whole: object, entries: SizedSampler, own_rank: int | None) -> Order:
    """Returns the cheapest order for a sampler. See :class:`SamplerOrder` for the arguments."""
    seed_offset = WORKER_SEED_STRIDE * (own_rank or 0)
    if type(entries) is RandomSampler or type(entries).__name__ == "SeedableRandomSampler":
        sampler = cast(RandomSampler, entries)
        return ComputedOrder(
            size=len(sampler.data_source),
            samples=len(sampler),
            shuffles=True,
            replacement=sampler.replacement,
            seed_offset=seed_offset,
        )
    if _yields_each_index_once(entries):
        return ComputedOrder(
            size=len(entries),
            samples=len(entries),
            shuffles=getattr(entries, "shuffle", False),
            replacement=False,
            seed_offset=seed_offset,
        )
    return SamplerOrder(whole, entries, own_rank)


def _yields_each_index_once(sampler: object) -> bool:
    if type(sampler) is DistributedSampler:
        return sampler.num_replicas == 1
    return type(sampler) is SequentialSampler


class ComputedOrder(Order):
    """Replaces one of PyTorch's standard samplers.

    It computes each index from its position, so a large dataset costs no memory.

    Args:
        size: The size of the dataset.
        samples: The number of indices in an epoch.
        replacement: Whether to sample with replacement.
        seed_offset: A number that is added to the seed.
    """

    def __init__(
        self, *, size: int, samples: int, shuffles: bool, replacement: bool, seed_offset: int
    ) -> None:
        self.samples = samples
        self.shuffles = shuffles
        self._size = size
        self._replacement = replacement
        self._seed_offset = seed_offset

    def look_up(self, drawn: Drawn) -> list[int]:
        return self._indices(drawn.positions, drawn.seed)

    def one_pass(self, seed: int, epoch: int) -> Iterator[int]:
        positions = range(epoch * self.samples, (epoch + 1) * self.samples)
        for start in range(0, self.samples, BLOCK_SIZE):
            yield from self._indices(positions[start : start + BLOCK_SIZE], seed)

    def _indices(self, positions: Iterable[int], seed: int) -> list[int]:
        if not self.shuffles:
            return [position % self.samples for position in positions]

        seed += self._seed_offset
        if self._replacement:
            numbers = _shuffled(list(positions), LARGEST_PERMUTATION, seed)
            return [number % self._size for number in numbers]

        # An epoch may be shorter or longer than the dataset. Each one starts a new permutation,
        # and uses as many permutations as it needs.
        stride = math.ceil(self.samples / self._size) * self._size
        spaced = [
            position // self.samples * stride + position % self.samples for position in positions
        ]
        return _shuffled(spaced, self._size, seed)


class SamplerOrder(Order):
    """The order of any other sampler that has a length.

    Every worker runs the script's sampler with the same random numbers. It is read only as far as
    needed, so a lazy sampler stays lazy.

    Args:
        whole: The loader's batch sampler, or its sampler if it has none.
        entries: The sampler that yields the entries, which is ``whole`` or the sampler inside it.
        own_rank: The worker's rank if it has its own data; otherwise, ``None``.
    """

    def __init__(self, whole: object, entries: SizedSampler, own_rank: int | None) -> None:
        self._whole = whole
        self._entries = entries
        self._own_rank = own_rank
        self._script_seed = next((one.initial_seed() for one in generators_of(whole)), None)
        self._reader: Reader[_Passes] | None = None
        self._reader_settings: tuple[int, int, int] | None = None
        if entries is whole:
            self.repeats = self._count_repeats()
        self.samples = len(entries) // self.repeats

    def __getstate__(self) -> dict[str, Any]:
        # A reader holds a running generator, which cannot be pickled.
        return {**vars(self), "_reader": None}

    def look_up(self, drawn: Drawn) -> list[Any]:
        # A sampler may only estimate its length, so the one that the run has agreed on comes first.
        length = drawn.shard_length or self.samples
        settings = (drawn.seed, drawn.first_batch, length)
        if self._reader is None or self._reader_settings != settings:
            self._reader = Reader(_Passes(functools.partial(self._sized_pass, *settings)))
            self._reader_settings = settings

        fresh = drawn.positions[: drawn.fresh]
        repeated = drawn.positions[drawn.fresh :]
        entries = self._reader.read(fresh, drawn.first_unread, length)
        return entries + self._reader.read(repeated, min(repeated, default=0), length)

    def one_pass(self, seed: int, epoch: int, batch_size: int = 0) -> Iterator[Any]:
        seed = self._seed_for(seed)
        generators = Generators(seed + epoch, generators_of(self._whole))
        entries = self._read(generators, seed, epoch, batch_size)
        return itertools.islice(entries, 0, len(self._entries), self.repeats)

    def _seed_for(self, common_seed: int) -> int:
        if self._own_rank is None:
            return common_seed
        if self._script_seed is not None:
            return self._script_seed
        return common_seed + WORKER_SEED_STRIDE * self._own_rank

    def _read(
        self, generators: Generators, seed: int, epoch: int, batch_size: int
    ) -> Iterator[Any]:
        """Iterates over the sampler without affecting the script's random numbers."""
        common_layers = list(layers_of(self._whole)) if self._own_rank is None else []
        entries = None
        while True:
            # Swapping the generators is slow, and indices are small, so many are read at once.
            with generators.active(), common_settings(common_layers, seed, batch_size):
                if entries is None:
                    set_epoch(self._whole, epoch)
                    entries = iter(self._entries)
                block = list(itertools.islice(entries, BLOCK_SIZE))
            yield from block
            if len(block) < BLOCK_SIZE:
                return

    def _sized_pass(self, seed: int, batch_size: int, length: int, epoch: int) -> Iterator[Any]:
        """Yields exactly ``length`` entries.

        A sampler that packs samples may yield a few less, so its first entries fill the gap.
        """
        first: list[Any] = []
        missing = length
        for entry in itertools.islice(self.one_pass(seed, epoch, batch_size), length):
            if len(first) < HASHED_INDICES:
                first.append(entry)
            missing -= 1
            yield entry
        yield from itertools.islice(itertools.cycle(first), missing)

    def _count_repeats(self) -> int:
        """Finds out how many times in a row the sampler yields each batch."""
        entries = itertools.islice(self.one_pass(seed=0, epoch=0), HASHED_INDICES)
        counts = [len(list(equal)) for _, equal in itertools.groupby(map(_plain, entries))]
        complete_counts = counts[:-1]  # The last one may have been cut off.
        if not complete_counts:
            return 1
        return math.gcd(len(self._entries), *complete_counts)


class _Passes(NamedTuple):
    """A source for a :class:`Reader` that cannot skip, and always starts at offset 0."""

    pass_in_epoch: Callable[[int], Iterator[Any]]

    def open(self, epoch: int, offset: int) -> tuple[Iterator[Any], int]:
        return self.pass_in_epoch(epoch), 0


def _shuffled(positions: list[int], size: int, seed: int) -> list[int]:
    """Maps positions to the indices of a dataset that is shuffled again in each epoch."""
    indices = (ctypes.c_int64 * len(positions))(*positions)
    engine.check(engine.load().dpwa_shuffle(size, seed, indices, len(positions)))
    return indices[:]


def _plain(entry: object) -> object:
    """Converts tensors and arrays of indices to Python numbers, so that they can be compared."""
    if hasattr(entry, "tolist"):
        return entry.tolist()
    if isinstance(entry, (list, tuple)):
        return [_plain(part) for part in entry]
    return entry
