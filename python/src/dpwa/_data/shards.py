"""Opens a stream at an offset, without reading everything before it if possible."""

from __future__ import annotations

import copy
import itertools
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import torch
from torch.utils.data import DataLoader

from .._frameworks import data_internals, torch_internals
from .._process.randomness import Generators
from .hashes import fields_of, stable_hash
from .samplers import generators_of

# Loader processes take turns to send groups of this many items. That determines the order, so it
# must not depend on a worker's batch size.
GROUP_SIZE = 16

# The number of items from one bookmark to the next.
BOOKMARK_EVERY = 256

# The distance between the seeds of two epochs.
EPOCH_SEED_STRIDE = 1_000_003


class Bookmark(NamedTuple):
    """A point from which a stream can continue."""

    epoch: int
    offset: int
    state: object  #: the stream's state_dict() at this point
    item_hash: int  #: of the next item, which shows whether loading the state has worked


class Shard:
    """A stream, or one of its shards, as the source of a ``Reader``.

    The stream can be any iterable. If it has the methods of a Hugging Face stream, they are used to
    split it (``shard``), to reshuffle it (``set_epoch``) and to seek (``state_dict`` or ``skip``).
    To read it, make a copy with :meth:`seeded`, and activate the copy's :attr:`generators`.

    Attributes:
        generators: Random numbers that are the same in all workers, so that the stream may shuffle.
        bookmarks: The points from which a pass can start, oldest first.
    """

    generators: Generators

    def __init__(self, stream: Iterable[Any], processes: dict[str, Any]) -> None:
        self.bookmarks: list[Bookmark] = []
        self._stream: Any = stream
        self._processes = processes
        self._seed = 0
        # If a stream selects items by their position, as take() does, it would select other ones
        # after it has been split or reshuffled.
        self._is_positional = data_internals.selects_by_position(stream)
        self._has_epochs = hasattr(stream, "set_epoch") and not self._is_positional
        #: the state at the start of a pass, or None if the stream's states cannot be used
        self._initial_state: object = None
        self._has_checked_state = False

    def count_parts(self) -> int:
        """Returns the number of parts into which the stream can be split, or 0 if it cannot."""
        if self._is_positional or not callable(getattr(self._stream, "shard", None)):
            return 0
        return int(getattr(self._stream, "num_shards", 0))

    def part(self, index: int, parts: int) -> Shard:
        return Shard(self._stream.shard(parts, index), self._processes)

    def seeded(self, seed: int) -> Shard:
        """Returns a copy with its own random numbers and bookmarks."""
        # All copies read the same stream, so its state must be taken before the first one does.
        if not self._has_checked_state:
            self._initial_state = self._find_initial_state()
            self._has_checked_state = True
        shard = copy.copy(self)
        shard.reset(seed)
        return shard

    def reset(self, seed: int) -> None:
        self._seed = seed
        self.generators = Generators(seed, generators_of(self._stream))
        self.bookmarks = []

    def open(self, epoch: int, offset: int) -> tuple[Iterator[Any], int]:
        """Returns an iterator that starts at or before ``offset``, and the offset where it does."""
        earlier = [one for one in self.bookmarks if one.epoch == epoch and one.offset <= offset]
        for bookmark in reversed(earlier):
            items = self._open_at_bookmark(bookmark)
            if items is not None:
                return items, bookmark.offset
        self.bookmarks = [one for one in self.bookmarks if one.epoch < epoch]

        if offset and self._can_skip(epoch):
            items = self._open_by_skipping(epoch, offset)
            if items is not None:
                return items, offset

        self._prepare(epoch, self._initial_state)
        return self._with_bookmarks(self._iterate(), epoch, start=0), 0

    def forget_bookmarks(self, epoch: int, offset: int) -> None:
        """Keeps only the last bookmark up to the given point, and all later ones."""
        while len(self.bookmarks) > 1:
            second = self.bookmarks[1]
            if (second.epoch, second.offset) > (epoch, offset):
                return
            del self.bookmarks[0]

    def rewind(self) -> None:
        """Restores the state in which the script has passed the stream."""
        self._load(self._initial_state)

    def _open_at_bookmark(self, bookmark: Bookmark) -> Iterator[Any] | None:
        """Returns ``None`` if the stream does not continue with the expected item."""
        self._prepare(bookmark.epoch, bookmark.state)
        items = self._iterate()
        first = list(itertools.islice(items, 1))
        if not first or _hash_of(first[0]) != bookmark.item_hash:
            return None
        rest = self._with_bookmarks(items, bookmark.epoch, start=bookmark.offset + 1)
        return itertools.chain(first, rest)

    def _can_skip(self, epoch: int) -> bool:
        # skip() returns a stream in its first epoch, and divides its count among loader processes.
        if epoch > 0 or self._processes:
            return False
        return callable(getattr(self._stream, "skip", None))

    def _open_by_skipping(self, epoch: int, offset: int) -> Iterator[Any] | None:
        """Returns ``None`` if ``skip()`` returns no stream, or an empty one."""
        self._prepare(epoch, self._initial_state)
        rest = copy.copy(self._stream).skip(offset)
        if rest is None:
            return None
        items = iter(rest)
        first = list(itertools.islice(items, 1))
        if not first:
            return None
        return itertools.chain(first, items)

    def _has_complete_state(self) -> bool:
        if self._processes:
            return False  # They read their own copies of the stream.
        if data_internals.has_shuffle_buffer(self._stream):
            return False  # The state lacks the items in the buffer.
        return hasattr(self._stream, "state_dict") and hasattr(self._stream, "load_state_dict")

    def _find_initial_state(self) -> object:
        if not self._has_complete_state():
            return None

        # If the script has looked at some items, the state lies behind them, although a new
        # iteration may start over. The state is only usable if both lead to the same item.
        state = copy.deepcopy(self._stream.state_dict())
        restored = copy.copy(self._stream)
        with Generators(0, generators_of(self._stream)).active():
            expected = _hash_of_first(self._stream)
        with Generators(0, generators_of(restored)).active():
            restored.load_state_dict(copy.deepcopy(state))
            actual = _hash_of_first(restored)
        return state if actual == expected else None

    def _prepare(self, epoch: int, state: object) -> None:
        self.generators.reseed(self._seed + EPOCH_SEED_STRIDE * epoch)
        self._load(state)
        if self._has_epochs:
            self._stream.set_epoch(epoch)

    def _load(self, state: object) -> None:
        if state is not None:
            self._stream.load_state_dict(copy.deepcopy(state))

    def _iterate(self) -> Iterator[Any]:
        if not self._processes:
            return iter(self._stream)
        groups = DataLoader(self._stream, GROUP_SIZE, collate_fn=list, **self._processes)
        return (torch_internals.tree_map(_unshared, item) for group in groups for item in group)

    def _with_bookmarks(self, items: Iterator[Any], epoch: int, start: int) -> Iterator[Any]:
        """Yields the items, and adds a bookmark at regular intervals."""
        pending_state = None  # It becomes a bookmark once the next item is known.
        for offset, item in enumerate(items, start):
            if pending_state is not None:
                self.bookmarks.append(Bookmark(epoch, offset, pending_state, _hash_of(item)))
                pending_state = None
            if self._initial_state is not None and (offset + 1) % BOOKMARK_EVERY == 0:
                pending_state = copy.deepcopy(self._stream.state_dict())
            yield item


def _unshared(value: object) -> object:
    """Copies a tensor from a loader process. Each holds a file descriptor, and many are kept."""
    if isinstance(value, torch.Tensor):
        return value.clone()
    return value


def _hash_of(item: object) -> int:
    fields = [fields_of(item)]
    return stable_hash(fields, fields).values


def _hash_of_first(stream: Iterable[Any]) -> int | None:
    for item in stream:
        return _hash_of(item)
    return None
