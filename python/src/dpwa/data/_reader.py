"""Looks up positions in something that can only be read forward, such as a stream or a sampler."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Protocol

# The length of a shard whose end no worker has reached.
UNKNOWN = -1

_END = object()


class EndOfShard(Exception):
    """A position lies beyond the end of a shard whose length the plan does not know yet."""

    def __init__(self, length: int) -> None:
        self.length = length


class Source(Protocol):
    def open(self, epoch: int, offset: int) -> tuple[Iterator[Any], int]:
        """Returns an iterator over one pass, and the offset at which it starts. That is ``offset`` or, if it cannot skip, less."""


class Reader:
    """The passes over a source, numbered through. It keeps the items that the model lacks, in case their owner does not read them.

    Attributes:
        has_differed: Whether a pass has had another length than the plan's.
    """

    def __init__(self, source: Source) -> None:
        self.source, self.has_differed = source, False
        self._kept: dict[int, Any] = {}
        self._pass: Iterator[Any] | None = None
        self._epoch, self._length = 0, UNKNOWN
        self._first = self._start = self._next = (
            0  #: the positions of the first kept item, of this pass, and of the next item
        )

    def read(self, positions: list[int], first_unread: int, length: int) -> list[Any]:
        """Returns the items at some positions, and forgets those before ``first_unread``.

        Args:
            length: The number of items in a pass, or ``UNKNOWN``.

        Raises:
            EndOfShard: If ``length`` is unknown, and the first pass ends before one of the positions.
        """
        if not positions:
            return []
        first, last = min(first_unread, *positions), max(positions)
        if length == UNKNOWN and UNKNOWN != self._length <= last:
            raise EndOfShard(self._length)
        epoch, offset = divmod(first, length) if length > 0 else (0, first)
        if self._pass is None or min(positions) < self._first or first - offset > self._next:
            self._open(epoch, first - offset, offset)
            self._kept, self._first = {}, self._next
        while self._first < min(first, self._next):
            del self._kept[self._first]
            self._first += 1
        while self._next <= last:
            self._advance(first, length)
        return [self._kept[position] for position in positions]

    def _advance(self, first: int, length: int) -> None:
        # An iterator that has raised an exception looks as if the pass had ended, so the next read must open another.
        items, self._pass = self._pass, None
        assert items is not None
        item, self._pass = next(items, _END), items
        if item is _END:
            self._end_pass(length)
            return
        if self._next >= first:
            self._kept[self._next] = item
        else:
            self._first += 1
        self._next += 1

    def _end_pass(self, length: int) -> None:
        count = self._next - self._start
        if length == UNKNOWN:
            self._length = count
            raise EndOfShard(count)
        if count == 0:
            raise RuntimeError(
                f"The data have no items in epoch {self._epoch}. It must be possible to iterate over them more than once."
            )
        self.has_differed |= count != length
        self._open(self._epoch + 1, self._next, 0)

    def _open(self, epoch: int, start: int, offset: int) -> None:
        self._pass = None  # ends its loader processes first
        self._pass, skipped = self.source.open(epoch, offset)
        self._epoch, self._start, self._next = epoch, start, start + skipped
