"""The orders of indexed data: they map the positions that the engine draws to the indices of a dataset."""

from __future__ import annotations

import contextlib
import ctypes
import functools
import itertools
import math
import zlib
from collections.abc import Iterable, Iterator
from typing import Any

import torch
from torch.utils.data import DistributedSampler, RandomSampler, SequentialSampler

from .._native import engine
from .._process.randomness import Generators
from .._worker.core import Drawn
from ._reader import Reader

# The number of leading items from which an order's structure and hash are computed.
INSPECTED = 4096

# The size of the largest permutation. Its values modulo a smaller size are independent draws.
LARGEST = 2**52


class Order:
    """The order of the entries of an epoch. An entry is an index, a list of indices that stay together, or an item of a stream.

    Attributes:
        samples: The number of entries in an epoch, or 0 if it is not known.
        repeats: The number of consecutive times that the sampler yields each entry.
    """

    samples, repeats = 0, 1
    shuffles: bool

    def look_up(self, drawn: Drawn) -> list[Any]:
        """Returns the entries at the positions of a batch."""
        raise NotImplementedError

    def one_pass(self, seed: int, epoch: int) -> Iterator[Any]:
        """Iterates over all entries of an epoch, without the engine."""
        raise NotImplementedError

    def hash(self) -> int:
        """Returns a hash that is equal in workers that have the same order."""
        return zlib.crc32(
            repr(_plain(list(itertools.islice(self.one_pass(0, 0), INSPECTED)))).encode()
        )


class ComputedOrder(Order):
    """The order of one of PyTorch's standard samplers, computed from the position so that the dataset's size costs no memory.

    Args:
        size: The size of the dataset.
        samples: The number of indices in an epoch.
        seed_offset: Is added to the seed, so that workers whose "own" data are the same do not read them in the same order.
    """

    def __init__(
        self, size: int, samples: int, shuffles: bool, replacement: bool, seed_offset: int
    ) -> None:
        self.samples, self._size, self.shuffles, self._replacement, self._seed_offset = (
            samples,
            size,
            shuffles,
            replacement,
            seed_offset,
        )

    @staticmethod
    def of(sampler: Any, seed_offset: int) -> ComputedOrder | None:
        """Returns the order of a sampler, or ``None`` if it is not a standard one."""
        if type(sampler) is RandomSampler or type(sampler).__name__ == "SeedableRandomSampler":
            return ComputedOrder(
                len(sampler.data_source), len(sampler), True, sampler.replacement, seed_offset
            )
        if type(sampler) is SequentialSampler or (
            type(sampler) is DistributedSampler and sampler.num_replicas == 1
        ):
            return ComputedOrder(
                len(sampler), len(sampler), getattr(sampler, "shuffle", False), False, seed_offset
            )
        return None

    def look_up(self, drawn: Drawn) -> list[int]:
        return self._indices(drawn.positions, drawn.seed)

    def one_pass(self, seed: int, epoch: int) -> Iterator[int]:
        positions = range(epoch * self.samples, (epoch + 1) * self.samples)
        for start in range(0, self.samples, INSPECTED):
            yield from self._indices(positions[start : start + INSPECTED], seed)

    def _indices(self, positions: Iterable[int], seed: int) -> list[int]:
        if not self.shuffles:
            return [position % self.samples for position in positions]
        if self._replacement:
            return [
                index % self._size
                for index in _shuffled(list(positions), LARGEST, seed + self._seed_offset)
            ]
        # An epoch with another number of samples than the dataset has takes the beginning of as many permutations as it needs.
        stride = math.ceil(self.samples / self._size) * self._size
        spaced = [
            position // self.samples * stride + position % self.samples for position in positions
        ]
        return _shuffled(spaced, self._size, seed + self._seed_offset)


class SamplerOrder(Order):
    """The order of any other sampler that has a length. It is read only as far as needed, so a lazy sampler stays lazy.

    Args:
        whole: The loader's batch sampler, or its sampler if it has none.
        entries: That one, or the sampler inside it.
        own_rank: The worker's rank if it has its own data; otherwise, ``None``.
    """

    def __init__(self, whole: Any, entries: Any, own_rank: int | None) -> None:
        self._whole, self._entries, self._own_rank = whole, entries, own_rank
        self._own_seed = next((one.initial_seed() for one in generators_of(whole)), None)
        self._reader: tuple[tuple[int, ...], Reader] | None = None
        if entries is whole:
            runs = [
                len(list(run))
                for _, run in itertools.groupby(
                    map(_plain, itertools.islice(self.one_pass(0, 0), INSPECTED))
                )
            ]
            self.repeats = math.gcd(len(entries), *runs[:-1]) if len(runs) > 1 else 1
        self.samples = len(entries) // self.repeats

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_reader": None}

    def look_up(self, drawn: Drawn) -> list[Any]:
        length = drawn.shard_length or self.samples  # another worker may have estimated it
        key = drawn.seed, drawn.first_batch, length
        if self._reader is None or self._reader[0] != key:
            self._reader = key, Reader(_Passes(functools.partial(self._sized_pass, *key)))
        fresh, repeated = drawn.positions[: drawn.fresh], drawn.positions[drawn.fresh :]
        read = functools.partial(self._reader[1].read, length=length)
        return read(fresh, drawn.first_unread) + read(repeated, min(repeated, default=0))

    def one_pass(self, seed: int, epoch: int, batch: int = 0) -> Iterator[Any]:
        if self._own_rank is not None:
            seed = seed + 1_000_003 * self._own_rank if self._own_seed is None else self._own_seed
        settings = functools.partial(
            _settings, list(layers_of(self._whole)) if self._own_rank is None else [], seed, batch
        )
        entries = read_with(
            Generators(seed + epoch, generators_of(self._whole)),
            self._entries,
            epoch,
            self._whole,
            settings,
        )
        return itertools.islice(entries, 0, len(self._entries), self.repeats)

    def _sized_pass(self, seed: int, batch: int, length: int, epoch: int) -> Iterator[Any]:
        """Yields exactly ``length`` entries. A sampler that packs samples may yield a few less."""
        first: list[Any] = []
        count = 0
        for count, entry in enumerate(  # noqa: B007
            itertools.islice(self.one_pass(seed, epoch, batch), length), 1
        ):
            if len(first) < INSPECTED:
                first.append(entry)
            yield entry
        yield from itertools.islice(itertools.cycle(first), length - count)


class _Passes:
    """A source that cannot skip."""

    def __init__(self, one_pass: Any) -> None:
        self._one_pass = one_pass

    def open(self, epoch: int, offset: int) -> tuple[Iterator[Any], int]:
        return self._one_pass(epoch), 0


def read_with(
    generators: Generators,
    sampler: Any,
    epoch: int,
    whole: Any,
    settings: Any = contextlib.nullcontext,
) -> Iterator[Any]:
    """Iterates over a sampler in an epoch, with random numbers that all workers share and the script does not see."""
    entries = None
    while True:
        # Swapping the generators is slow, and indices are small, so many are read at once.
        with generators.active(), settings():
            for layer in layers_of(whole) if entries is None else ():
                if hasattr(layer, "set_epoch"):
                    layer.set_epoch(epoch)
            entries = iter(sampler) if entries is None else entries
            block = list(itertools.islice(entries, INSPECTED))
        yield from block
        if len(block) < INSPECTED:
            return


def layers_of(sampler: Any) -> Iterator[Any]:
    """Yields a sampler, and those that it wraps."""
    while sampler is not None:
        yield sampler
        inner = getattr(sampler, "batch_sampler", None)
        sampler = getattr(sampler, "sampler", None) if inner is None else inner


def generators_of(sampler: Any) -> list[torch.Generator]:
    """Returns the generators that a sampler and those inside it draw from."""
    return [
        one
        for layer in layers_of(sampler)
        if isinstance(one := getattr(layer, "generator", None), torch.Generator)
    ]


def _shuffled(positions: list[int], size: int, seed: int) -> list[int]:
    indices = (ctypes.c_int64 * len(positions))(*positions)
    engine.check(engine.load().dpwa_shuffle(size, seed, indices, len(positions)))
    return indices[:]


def _plain(item: Any) -> Any:
    """Converts indices to Python numbers, so that they can be compared."""
    return (
        item.tolist()
        if hasattr(item, "tolist")
        else [_plain(part) for part in item]
        if isinstance(item, (list, tuple))
        else item
    )


@contextlib.contextmanager
def _settings(samplers: Iterable[Any], seed: int, batch: int) -> Iterator[None]:
    """Temporarily gives samplers the seed and batch size of the worker that created the plan, so that all workers get one order."""
    with contextlib.ExitStack() as stack:
        for sampler in samplers:
            settings = {"seed": seed % 2**32, "initial_seed": seed % 2**32}
            if type(sampler) is RandomSampler and sampler.generator is None:
                # This makes it shuffle like in an island, where accelerate gives it a generator.
                stack.callback(setattr, sampler, "generator", None)
                sampler.generator = torch.default_generator
            if batch and type(sampler).__name__ == "LengthGroupedSampler":
                settings["batch_size"] = batch
            for name, value in settings.items():
                if isinstance(own := getattr(sampler, "__dict__", {}).get(name), int):
                    stack.callback(setattr, sampler, name, own)
                    setattr(sampler, name, value)
        yield
