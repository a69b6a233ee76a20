"""The order of a stream: an item's position is its sample number, and the stream's end is the epoch's end."""

from __future__ import annotations

import collections
import copy
import functools
import itertools
import json
from collections.abc import Iterator, MutableMapping
from typing import Any, NamedTuple

import torch
from torch.utils.data import DataLoader

from .._process.randomness import Generators
from .._worker.core import Drawn
from ._hashes import StableHash, fields_of, stable_hash
from ._orders import Order, generators_of
from ._reader import Reader

# The number of leading items that are read twice to find out whether the stream repeats itself.
PROBED = 8

# Loader processes send their items in groups of this size. It does not depend on the batch size, because it determines the order.
GROUP = 16

# The number of items from one bookmark to the next.
BOOKMARK_EVERY = 256

# The batches that are kept for a worker that has nothing left to read, but has not heard yet that the run is complete.
RECENT_BATCHES = 8

# With these steps, the shards of a Hugging Face stream together would not be the stream, and its sources cannot be reshuffled.
POSITIONAL = {
    "SkipExamplesIterable",
    "TakeExamplesIterable",
    "RepeatExamplesIterable",
    "StepExamplesIterable",
}


class Bookmark(NamedTuple):
    """A stream's own state at an offset, with a hash of the next item, which shows whether loading the state has worked."""

    epoch: int
    offset: int
    state: Any
    item: int


class StreamOrder(Order):
    """The items of an ``IterableDataset``, or the indices of a sampler that has no length.

    Args:
        samples: The length that the stream declares, or 0.
        processes: The arguments of a ``DataLoader`` whose processes read the stream, or ``None`` to read it here.
        seed_offset: Is added to the seed, because the ranks of an island may rely on their seeds to get different items.

    Attributes:
        shards: The number of parts into which the stream can be split without reading it.
    """

    def __init__(
        self, stream: Any, samples: int, processes: dict[str, Any] | None, seed_offset: int = 0
    ) -> None:
        self.samples, self._processes, self._seed_offset = samples, processes, seed_offset
        is_splittable = callable(getattr(stream, "shard", None)) and not POSITIONAL & _steps_of(
            stream
        )
        self.shards = int(getattr(stream, "num_shards", 0)) if is_splittable else 0
        self._whole = Shard(stream, processes)
        self._readers: dict[str, Reader] = {}
        self._bookmarks: dict[str, list[Any]] = {}  #: from a checkpoint
        self._recent: collections.deque[Any] = collections.deque()
        self._has_differed = False

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_readers": {}}

    @property
    def content(self) -> StableHash:
        """A hash of the first items, or an empty one if the stream is not the same each time it is read."""
        return StableHash() if self._has_differed else self.probed

    def look_up(self, drawn: Drawn) -> list[Any]:
        reader = self._reader_of(drawn)
        shard: Any = reader.source
        with shard.generators.active():
            items = reader.read(drawn.positions, drawn.first_unread, drawn.shard_length)
        shard.forget_bookmarks(
            *divmod(drawn.first_unread, drawn.shard_length)
            if drawn.shard_length > 0
            else (0, drawn.first_unread)
        )
        self._has_differed |= reader.has_differed
        return items

    def filled(self, items: list[Any], count: int) -> list[Any]:
        """Fills a batch with recent items, if nothing else is left to read."""
        self._recent = collections.deque([*self._recent, *items], RECENT_BATCHES * count)
        if len(items) < count and not self._recent:
            self._recent.extend(itertools.islice(self.one_pass(0, 0), count))
        self._recent.rotate(len(items) - count)
        batch = itertools.islice(itertools.chain(items, itertools.cycle(self._recent)), count)
        # A collate function may modify its items, which may be needed again.
        return [
            copy.copy(item) if isinstance(item, (MutableMapping, list)) else item for item in batch
        ]

    def one_pass(self, seed: int, epoch: int) -> Iterator[Any]:
        shard = self._whole.seeded(seed + self._seed_offset)
        with shard.generators.active():
            items, _ = shard.open(epoch, 0)
        while True:
            with shard.generators.active():
                group = list(itertools.islice(items, PROBED))
            yield from group
            if len(group) < PROBED:
                return

    def hash(self) -> int:
        return 0

    def state(self) -> dict[str, Any]:
        """Returns what lets a resumed run continue without reading the stream from its beginning."""
        shards: dict[str, Any] = {key: reader.source for key, reader in self._readers.items()}
        bookmarks = {
            key: shard.bookmarks[0]
            for key, shard in shards.items()
            if shard.bookmarks and _is_json(shard.bookmarks[0].state)
        }
        return {"content": self.probed, "bookmarks": {**self._bookmarks, **bookmarks}}

    def resume(self, state: dict[str, Any]) -> bool:
        """Returns ``False`` if the stream begins with other items than when the checkpoint was written."""
        saved = StableHash(*state["content"])
        has_changed = saved.parts == self.probed.parts and saved != self.probed
        self._bookmarks = {} if has_changed else state["bookmarks"]
        return not has_changed

    def close(self) -> None:
        """Ends the loader processes, frees the items that were kept, and leaves the stream at its beginning."""
        self._readers.clear()
        self._whole.rewind()

    @functools.cached_property
    def probed(self) -> StableHash:
        """A hash of the fields that are equal in two reads of the first items."""
        first, second = (
            [fields_of(item) for item in itertools.islice(self.one_pass(0, 0), PROBED)]
            for _ in range(2)
        )
        if not first:
            raise ValueError("The stream has no items.")
        return stable_hash(first, second, must_vary=True)

    def _reader_of(self, drawn: Drawn) -> Reader:
        """Keeps two readers: a worker alternates between its own shard and one other."""
        key = f"{drawn.seed} {drawn.shard}/{drawn.shards}"
        reader = self._readers.pop(key, None)
        if reader is None:
            shard = self._shard(drawn.shard, drawn.shards).seeded(
                drawn.seed + self._seed_offset + 7_919 * drawn.shard
            )
            shard.bookmarks = [Bookmark(*self._bookmarks[key])] if key in self._bookmarks else []
            reader = Reader(shard)
        self._readers = {**dict(list(self._readers.items())[-1:]), key: reader}
        return reader

    def _shard(self, index: int, shards: int) -> Shard:
        if shards > max(1, self.shards):
            raise RuntimeError(
                f"The run reads its stream in {shards} shards, but this worker's stream has {max(1, self.shards)}. Use the "
                "same stream on every worker, and the same as before if you resume."
            )
        return (
            self._whole
            if shards == 1
            else Shard(self._whole.stream.shard(shards, index), self._processes)
        )


class Shard:
    """Opens passes over a stream or one of its shards, and skips with the stream's ``state_dict`` or ``skip`` where it can."""

    generators: Generators  #: all workers draw the same random numbers while they read, so the stream may shuffle

    def __init__(self, stream: Any, processes: dict[str, Any] | None) -> None:
        self.stream, self._processes, self._seed = stream, processes, 0
        self.bookmarks: list[Bookmark] = []
        self._has_epochs = hasattr(stream, "set_epoch") and not POSITIONAL & _steps_of(stream)

    def seeded(self, seed: int) -> Shard:
        """Returns a copy with its own random numbers."""
        shard = copy.copy(self)
        shard._initial_state = self._initial_state
        shard._seed, shard.generators, shard.bookmarks = (
            seed,
            Generators(seed, generators_of(self.stream)),
            [],
        )
        return shard

    def open(self, epoch: int, offset: int) -> tuple[Iterator[Any], int]:
        for bookmark in reversed(
            [one for one in self.bookmarks if one.epoch == epoch and one.offset <= offset]
        ):
            items = self._iterate(self._prepared(epoch, bookmark.state))
            if (first := list(itertools.islice(items, 1))) and _hash_of(first[0]) == bookmark.item:
                return itertools.chain(
                    first, self._marking(items, epoch, bookmark.offset + 1)
                ), bookmark.offset
        self.bookmarks = [one for one in self.bookmarks if one.epoch < epoch]

        # skip() returns a stream in its first epoch, and divides its count among loader processes.
        if (
            offset
            and not epoch
            and not self._processes
            and callable(getattr(self.stream, "skip", None))
        ):
            rest = copy.copy(self._prepared(epoch, self._initial_state)).skip(offset)
            items = iter(() if rest is None else rest)
            if first := list(itertools.islice(items, 1)):
                return itertools.chain(first, items), offset
        return self._marking(self._iterate(self._prepared(epoch, self._initial_state)), epoch, 0), 0

    def forget_bookmarks(self, epoch: int, offset: int) -> None:
        """Keeps the last bookmark before a place, and all later ones."""
        while len(self.bookmarks) > 1 and self.bookmarks[1][:2] <= (epoch, offset):
            del self.bookmarks[0]

    def rewind(self) -> None:
        if (state := vars(self).get("_initial_state")) is not None:
            self.stream.load_state_dict(copy.deepcopy(state))

    @functools.cached_property
    def _initial_state(self) -> Any:
        """The state at the beginning of a pass, or ``None`` if the stream's states cannot be used."""
        has_state = hasattr(self.stream, "state_dict") and hasattr(self.stream, "load_state_dict")
        # The state of a shuffled Hugging Face stream lacks its buffer.
        if (
            not has_state
            or self._processes
            or "BufferShuffledExamplesIterable" in _steps_of(self.stream)
        ):
            return None
        # If the script has looked at some items, the state lies behind them, although a new iteration may not.
        state, restored, firsts = (
            copy.deepcopy(self.stream.state_dict()),
            copy.copy(self.stream),
            [],
        )
        for stream in self.stream, restored:
            with Generators(0, generators_of(stream)).active():
                if stream is restored:
                    stream.load_state_dict(copy.deepcopy(state))
                firsts.append([_hash_of(item) for item in itertools.islice(stream, 1)])
        return state if firsts[0] == firsts[1] else None

    def _prepared(self, epoch: int, state: Any) -> Any:
        self.generators.reseed(self._seed + 1_000_003 * epoch)
        if state is not None:
            self.stream.load_state_dict(copy.deepcopy(state))
        if self._has_epochs:
            self.stream.set_epoch(epoch)
        return self.stream

    def _iterate(self, stream: Any) -> Iterator[Any]:
        if not self._processes:
            return iter(stream)
        # Each tensor from another process holds a file descriptor, and many items are kept.
        groups = DataLoader(stream, GROUP, collate_fn=list, **self._processes)
        tree_map = torch.utils._pytree.tree_map
        return (
            tree_map(lambda part: part.clone() if isinstance(part, torch.Tensor) else part, item)
            for group in groups
            for item in group
        )

    def _marking(self, items: Iterator[Any], epoch: int, start: int) -> Iterator[Any]:
        state = None
        for offset, item in enumerate(items, start):
            if state is not None:
                self.bookmarks.append(Bookmark(epoch, offset, state, _hash_of(item)))
            is_due = self._initial_state is not None and (offset + 1) % BOOKMARK_EVERY == 0
            state = copy.deepcopy(self.stream.state_dict()) if is_due else None
            yield item


class Items:
    """Stands for a stream in a loader whose sampler yields the items themselves. Other attributes are those of the stream."""

    def __init__(self, whole: Any) -> None:
        self.whole = whole

    def __getattr__(self, name: str) -> Any:
        if name == "whole":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self.whole, name)

    def __getitem__(self, item: Any) -> Any:
        return item

    def __getitems__(self, items: list[Any]) -> list[Any]:
        return items

    def __iter__(self) -> Iterator[Any]:
        return iter(self.whole)

    def __len__(self) -> int:
        return len(self.whole)

    def __bool__(self) -> bool:
        return True

    def set_epoch(self, epoch: int) -> None:
        """Does nothing, because each pass over the stream gets the run's epoch."""


def _steps_of(stream: Any) -> set[str]:
    """Returns the class names of the steps of a Hugging Face stream."""
    names, steps = set(), [getattr(stream, "_ex_iterable", None)]
    while steps:
        if (step := steps.pop()) is not None:
            names.add(type(step).__name__)
            steps += [getattr(step, "ex_iterable", None), *getattr(step, "ex_iterables", ())]
    return names


def _hash_of(item: Any) -> int:
    fields = [fields_of(item)]
    return stable_hash(fields, fields).values


def _is_json(state: Any) -> bool:
    try:
        return bool(json.loads(json.dumps(state)) == state)
    except (TypeError, ValueError):
        return False
