"""The sampler of a divided loader."""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Protocol

from .._process.identity import WorkerInfo
from .._worker.core import Drawn
from .orders import ComputedOrder, Order
from .reader import UNKNOWN, EndOfShard
from .streams import StreamOrder


class DrawSource(Protocol):
    """Chooses the positions of the batches in a training pass."""

    def draw(self, count: int) -> Drawn | None:
        """Returns the positions of the next batch, or ``None`` once the training has ended."""

    def report_shard_length(self, length: int) -> bool:
        """Reports the end of a stream's shard, and returns whether the last batch is taken back."""


@dataclass(frozen=True)
class Batching:
    """How the entries of a draw become batches.

    Attributes:
        size: The entries in a batch of one rank, or ``None`` if each entry is a whole batch.
        drop_last: Whether the script expects only full batches.
        ranks: The number of ranks among which each draw is divided.
        rank: The rank whose batch this process yields, or ``None`` if it yields those of all.
    """

    size: int | None
    drop_last: bool = False
    ranks: int = 1
    rank: int | None = 0

    @property
    def is_dispatched(self) -> bool:
        """Whether only rank 0 of an island reads, and accelerate sends the others their batches."""
        return self.rank is None

    @property
    def entries_per_rank(self) -> int:
        return self.size or 1

    @property
    def yielded_ranks(self) -> range:
        """The ranks whose batches this process yields."""
        if self.rank is None:
            return range(self.ranks)
        return range(self.rank, self.rank + 1)

    def batch_of(self, rank: int, entries: list[Any]) -> object:
        """Returns one rank's part of a draw."""
        if self.size is None:
            return entries[rank]
        return entries[rank :: self.ranks]


class Share:
    """A worker's share of a sampler or a stream.

    In a training pass, the engine chooses the positions of each batch, and this class looks them up
    in the order. Any other pass begins with a fixed shard. The length is the one that a
    ``DistributedSampler`` over :attr:`parts` workers would have.

    Standard samplers and streams are sharded by sample, so workers can use different batch sizes.
    With any other sampler, batches stay intact, repeats of a batch stay together, and the plan
    counts batches.

    Attributes:
        whole: The original sampler, to which unknown attributes are forwarded.
        is_own: Whether the data belong to this worker alone, so that its share is all of them.
        parts: The number of batches of any workers that count as one in the length.
        epoch: The epoch of the next fixed shard.
        next_pass: The source of the next pass, if that is a training pass.
    """

    def __init__(
        self,
        whole: object,
        order: Order,
        batching: Batching,
        info: WorkerInfo,
        seed: int,
        is_own: bool,
    ) -> None:
        self.whole = whole
        self.order = order
        self.batching = batching
        self.seed = seed
        self.is_own = is_own
        self.epoch = 0
        self.next_pass: DrawSource | None = None
        if is_own:
            self._rank = 0
            self._shards = 1
        else:
            self._rank = info.rank
            self._shards = info.world_size
        self.parts: float = self._shards

    def __getattr__(self, name: str) -> object:
        if name == "whole":  # It does not exist yet while the object is being unpickled.
            raise AttributeError(name)
        return getattr(self.whole, name)

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "next_pass": None}

    @property
    def samples_per_batch(self) -> int:
        """The number of samples in one batch, summed over the ranks of this worker."""
        return self.batching.entries_per_rank * self.batching.ranks

    @property
    def draws_per_epoch(self) -> int | None:
        """The draws in an epoch, divided by :attr:`parts`, or ``None`` if that is unknown."""
        if not self.order.samples:
            return None
        batches = self.order.samples / self.batching.entries_per_rank
        batches = math.floor(batches) if self.batching.drop_last else math.ceil(batches)
        all_ranks = round(self.parts * self.batching.ranks, 6)
        return math.ceil(batches / all_ranks)

    def __bool__(self) -> bool:
        return True  # Python would otherwise call __len__, which can fail.

    def __len__(self) -> int:
        draws = self.draws_per_epoch
        if draws is None:
            raise TypeError("The stream has no length.")
        return draws * self.order.repeats * len(self.batching.yielded_ranks)

    def __iter__(self) -> Iterator[Any]:
        ranks = self.batching.yielded_ranks
        for entries in itertools.islice(self._begin_pass(), self.draws_per_epoch):
            for rank in ranks:
                batch = self.batching.batch_of(rank, entries)
                yield from itertools.repeat(batch, self.order.repeats)

    def limit(self, batches: float) -> None:
        """Shortens each epoch to its first batches, if the order can be computed."""
        if isinstance(self.order, ComputedOrder) and batches < len(self):
            self.order.samples = round(batches * self.parts * self.samples_per_batch)

    def _begin_pass(self) -> Iterator[list[Any]]:
        draws = self.next_pass
        self.next_pass = None
        if draws is None:
            return self._read_fixed_shards()
        if isinstance(self.order, StreamOrder):
            return self._draw_items(draws, self.order)
        return self._draw_indices(draws)

    def _draw_indices(self, draws: DrawSource) -> Iterator[list[Any]]:
        while drawn := draws.draw(self.samples_per_batch):
            yield self._padded(self.order.look_up(drawn))
        # The training has ended in the middle of this pass, which still gets its full length.
        yield from self._read_fixed_shards()

    def _draw_items(self, draws: DrawSource, stream: StreamOrder) -> Iterator[list[Any]]:
        while drawn := draws.draw(self.samples_per_batch):
            try:
                items = stream.look_up(drawn)
                shard_length = UNKNOWN
            except EndOfShard as end:
                items = []
                shard_length = end.length
            is_taken_back = draws.report_shard_length(shard_length)
            if not is_taken_back:
                yield stream.fill_batch(items, self.samples_per_batch)

    def _read_fixed_shards(self) -> Iterator[list[Any]]:
        epoch = self.epoch
        self.epoch += 1
        all_entries = itertools.chain.from_iterable(
            itertools.islice(self.order.one_pass(self.seed, epoch), shard, None, self._shards)
            for shard in self._fixed_shards(epoch)
        )
        while entries := list(itertools.islice(all_entries, self.samples_per_batch)):
            yield self._padded(entries)

    def _fixed_shards(self, epoch: int) -> list[int]:
        """Returns this worker's shard, and then the others in an order that depends on the worker.

        The others are needed if there are fewer :attr:`parts` than workers.
        """
        others = [shard for shard in range(self._shards) if shard != self._rank]
        random.Random(epoch * self._shards + self._rank).shuffle(others)
        shards = [self._rank, *others]
        if self.order.samples:
            return shards  # The pass ends when it has reached its length.
        return shards[: math.ceil(self._shards / self.parts)]

    def _padded(self, entries: list[Any]) -> list[Any]:
        """Pads a short batch, as ``DistributedSampler`` does, so that all ranks get equal parts."""
        if self.batching.drop_last:
            missing = self.samples_per_batch - len(entries)
        else:
            missing = -len(entries) % self.batching.ranks
        if not missing:
            return entries
        padding = itertools.cycle(self.order.one_pass(self.seed, epoch=0))
        return entries + list(itertools.islice(padding, missing))
