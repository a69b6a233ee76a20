"""Looks up positions in something that can only be read forward, such as a stream or a sampler."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Generic, Protocol, TypeVar

# The length of a shard whose end no worker has reached.
UNKNOWN = -1

_END = object()


class EndOfShard(Exception):
    """A position lies beyond the end of a shard whose length the plan does not know yet."""

    def __init__(self, length: int) -> None:
        self.length = length


class Source(Protocol):
    def open(self, epoch: int, offset: int) -> tuple[Iterator[Any], int]:
        """Returns an iterator over one pass, and the offset at which it starts.

        That is ``offset``, or less if the source cannot skip so far.
        """


SourceT = TypeVar("SourceT", bound=Source)


def epoch_and_offset(position: int, length: int) -> tuple[int, int]:
    """Splits a position. While the length of an epoch is unknown, it lies in the first one."""
    if length > 0:
        return divmod(position, length)
    return 0, position


class Reader(Generic[SourceT]):
    """Gives random access to a source, whose items are numbered across all its passes.

    On the way to its own items, a worker reads past those of its peers. It may have to take these
    over if a peer is slow or leaves, so the reader keeps them until the model has trained on them.

    Attributes:
        has_differed: Whether the length of a pass has differed from that in the plan.
    """

    def __init__(self, source: SourceT) -> None:
        self.source = source
        self.has_differed = False
        self._found_length = UNKNOWN

        self._pass: Iterator[Any] | None = None
        self._epoch = 0
        self._pass_start = 0  #: the position at which the current pass begins
        self._next = 0  #: the position of its next item

        self._kept: dict[int, Any] = {}  #: the items from _first_kept up to _next, by position
        self._first_kept = 0

    def read(self, positions: list[int], first_unread: int, length: int) -> list[Any]:
        """Returns the items at some positions, and forgets those before ``first_unread``.

        Args:
            first_unread: The first position that the model has not trained on.
            length: The number of items in a pass, or ``UNKNOWN``.

        Raises:
            EndOfShard: If ``length`` is unknown, and the first pass ends before a position.
        """
        if not positions:
            return []
        first_needed = min(first_unread, *positions)
        last = max(positions)
        is_beyond_end = self._found_length != UNKNOWN and last >= self._found_length
        if length == UNKNOWN and is_beyond_end:
            raise EndOfShard(self._found_length)

        epoch, offset = epoch_and_offset(first_needed, length)
        epoch_start = first_needed - offset
        if self._must_reopen(min(positions), epoch_start):
            self._open(epoch, epoch_start, offset)
            self._kept = {}
            self._first_kept = self._next

        self._forget_before(first_needed)
        while self._next <= last:
            self._advance(first_needed, length)
        return [self._kept[position] for position in positions]

    def _must_reopen(self, first_position: int, epoch_start: int) -> bool:
        if self._pass is None:
            return True
        is_forgotten = first_position < self._first_kept
        is_in_later_epoch = epoch_start > self._next
        return is_forgotten or is_in_later_epoch

    def _forget_before(self, position: int) -> None:
        while self._first_kept < min(position, self._next):
            del self._kept[self._first_kept]
            self._first_kept += 1

    def _advance(self, first_needed: int, length: int) -> None:
        # An iterator that has raised an exception looks as if it had ended. The pass is therefore
        # put back only on success, so that the read after an exception opens a new one.
        items = self._pass
        assert items is not None
        self._pass = None
        item = next(items, _END)
        self._pass = items

        if item is _END:
            self._end_pass(length)
            return
        if self._next >= first_needed:
            self._kept[self._next] = item
        else:
            self._first_kept += 1
        self._next += 1

    def _end_pass(self, length: int) -> None:
        count = self._next - self._pass_start
        if length == UNKNOWN:
            self._found_length = count
            raise EndOfShard(count)
        if count == 0:
            raise RuntimeError(
                f"The data have no items in epoch {self._epoch}. It must be possible to iterate "
                "over them more than once."
            )
        if count != length:
            self.has_differed = True
        self._open(self._epoch + 1, start=self._next, offset=0)

    def _open(self, epoch: int, start: int, offset: int) -> None:
        self._pass = None  # This ends the loader processes of the old pass before new ones start.
        self._pass, skipped = self.source.open(epoch, offset)
        self._epoch = epoch
        self._pass_start = start
        self._next = start + skipped
