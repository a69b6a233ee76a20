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
from ._orders import ComputedOrder, Order
from ._reader import EndOfShard
from ._streams import StreamOrder


class Draws(Protocol):
    """The engine, as a share sees it."""

    def draw(self, count: int) -> Drawn | None:
        """Returns the positions of the next batch, or ``None`` once the training has ended."""

    def redraws(self, shard_length: int | None) -> bool:
        """Reports whether the last batch has hit the end of its shard. Returns ``True`` if it must be drawn again."""


@dataclass(frozen=True)
class Batching:
    """How entries become batches.

    Attributes:
        size: The number of entries in a batch of one rank, or ``None`` if each entry is a whole batch.
        ranks: The number of ranks that get a part of each batch that is drawn.
        rank: The part that this process keeps, or ``None`` if it yields all parts and hands them to the other ranks itself.
    """

    size: int | None
    drop_last: bool = False
    ranks: int = 1
    rank: int | None = 0


class Share:
    """A worker's share of a sampler or a stream, with the length that a DistributedSampler over ``parts`` workers would give it.

    In a training pass, the engine chooses the positions of each batch, and this class looks them up in the order. Any
    other pass begins with a fixed shard. Standard samplers and streams are sharded by sample, so workers can use different
    batch sizes. With any other sampler, batches stay intact, repeats of a batch stay together, and the plan counts
    batches. Unknown attributes are those of the original sampler, ``whole``.

    Attributes:
        parts: The number of batches of any workers that count as one in the length.
        epoch: The epoch of the next fixed shard.
        next_pass: The source of the next pass, if that is a training pass.
    """

    def __init__(
        self,
        whole: Any,
        order: Order,
        batching: Batching,
        info: WorkerInfo,
        seed: int,
        is_own: bool,
    ) -> None:
        self.whole, self.order, self.batching, self.seed, self.is_own = (
            whole,
            order,
            batching,
            seed,
            is_own,
        )
        self.epoch = 0
        self.next_pass: Draws | None = None
        self._rank, self._shards = (0, 1) if is_own else (info.rank, info.world_size)
        self.parts: float = self._shards

    def __getattr__(self, name: str) -> Any:
        if name == "whole":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self.whole, name)

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "next_pass": None}

    @property
    def samples_per_batch(self) -> int:
        """The number of samples in one batch, summed over the ranks of this worker."""
        return (self.batching.size or 1) * self.batching.ranks

    @property
    def draws_per_epoch(self) -> int | None:
        """The number of batches in an epoch, divided by :attr:`parts`, or ``None`` if it is unknown."""
        batches = (math.floor if self.batching.drop_last else math.ceil)(
            self.order.samples / (self.batching.size or 1)
        )
        return (
            math.ceil(batches / round(self.parts * self.batching.ranks, 6))
            if self.order.samples
            else None
        )

    def __bool__(self) -> bool:
        return True

    def __len__(self) -> int:
        if self.draws_per_epoch is None:
            raise TypeError("The stream has no length.")
        return (
            self.draws_per_epoch
            * self.order.repeats
            * (self.batching.ranks if self.batching.rank is None else 1)
        )

    def __iter__(self) -> Iterator[Any]:
        draws, self.next_pass = self.next_pass, None
        ranks, rank = self.batching.ranks, self.batching.rank
        for entries in itertools.islice(
            self._drawn(draws) if draws else self._fixed(), self.draws_per_epoch
        ):
            for part in range(ranks) if rank is None else [rank]:
                yield from itertools.repeat(
                    entries[part] if self.batching.size is None else entries[part::ranks],
                    self.order.repeats,
                )

    def limit(self, batches: float) -> None:
        """Shortens each epoch to its first batches, if the order can be computed."""
        if isinstance(self.order, ComputedOrder) and batches < len(self):
            self.order.samples = round(batches * self.parts * self.samples_per_batch)

    def _drawn(self, draws: Draws) -> Iterator[list[Any]]:
        while drawn := draws.draw(self.samples_per_batch):
            if not isinstance(self.order, StreamOrder):
                yield self._padded(self.order.look_up(drawn))
                continue
            try:
                items, shard_length = self.order.look_up(drawn), None
            except EndOfShard as end:
                items, shard_length = [], end.length
            if not draws.redraws(shard_length):
                yield self.order.filled(items, self.samples_per_batch)
        if not isinstance(self.order, StreamOrder):
            yield from self._fixed()

    def _fixed(self) -> Iterator[list[Any]]:
        """Yields this worker's shard. If the length covers more, the others follow in an order that differs between the workers."""
        epoch, self.epoch = self.epoch, self.epoch + 1
        others = [shard for shard in range(self._shards) if shard != self._rank]
        random.Random(epoch * self._shards + self._rank).shuffle(others)
        shards = [self._rank, *others][
            : None if self.order.samples else math.ceil(self._shards / self.parts)
        ]
        own = (
            entry
            for shard in shards
            for entry in itertools.islice(
                self.order.one_pass(self.seed, epoch), shard, None, self._shards
            )
        )
        while entries := list(itertools.islice(own, self.samples_per_batch)):
            yield self._padded(entries)

    def _padded(self, entries: list[Any]) -> list[Any]:
        """Pads the short batch at the end of an epoch, as DistributedSampler does, so that all ranks get equal slices."""
        missing = (
            self.samples_per_batch - len(entries)
            if self.batching.drop_last
            else -len(entries) % self.batching.ranks
        )
        return (
            entries
            + list(itertools.islice(itertools.cycle(self.order.one_pass(self.seed, 0)), missing))
            if missing
            else entries
        )
