"""The order of a stream. Its items are numbered as they come, and its end is that of an epoch."""

from __future__ import annotations

import collections
import copy
import functools
import itertools
import json
from collections.abc import Iterable, Iterator, MutableMapping, Sequence
from typing import Any, NamedTuple, TypedDict

from .._worker.core import Drawn
from .fields import Field, Sample, elements_of, fields_in
from .hashes import Fields, StableHash, fields_of, stable_hash
from .orders import Order
from .reader import Reader, epoch_and_offset
from .shards import Bookmark, Shard

# The number of leading items that are read twice to find out whether the stream repeats itself.
PROBED = 8

# The number of items that a pass reads each time it activates the random generators of its shard.
ITEMS_PER_READ = PROBED

# A worker may have nothing left to read before it hears that the run is complete. It then repeats
# items from this many recent batches.
RECENT_BATCHES = 8

# A stream that begins with this many equal batches is constant, and does not repeat its batches.
MAX_REPEATS = 64

# A worker alternates between its own shard and one other.
MAX_READERS = 2

# The distance between the seeds of two shards.
SHARD_SEED_STRIDE = 7_919


class StreamState(TypedDict):
    """The state of a stream in a checkpoint. That is JSON, which turns tuples into lists."""

    content: Sequence[int]  #: the StableHash of the first items
    bookmarks: dict[str, Sequence[Any]]  #: a Bookmark for each shard


class _Probe(NamedTuple):
    """The first items of a stream in one read."""

    hashes: list[Fields]
    samples: list[Sample]


class StreamOrder(Order):
    """The items of an ``IterableDataset``, or the indices of a sampler that has no length.

    Each draw names a shard of the stream and positions in it. A :class:`Reader` finds the items at
    these positions, and a :class:`Shard` opens the stream for it.

    Args:
        samples: The length that the stream declares, or 0.
        processes: The arguments of a ``DataLoader`` whose processes read the stream. If there are
            none, this process reads it.
        seed_offset: A number that is added to the seed.

    Attributes:
        shards: The number of parts into which the stream can be split without reading it, or 0.
    """

    def __init__(
        self, stream: Iterable[Any], samples: int, processes: dict[str, Any], seed_offset: int
    ) -> None:
        self.samples = samples
        self._seed_offset = seed_offset
        self._has_processes = bool(processes)
        self._whole = Shard(stream, processes)
        self.shards = self._whole.count_parts()
        self._readers: dict[str, Reader[Shard]] = {}  #: the most recently used one comes last
        self._saved_bookmarks: dict[str, Sequence[Any]] = {}
        self._recent: collections.deque[Any] = collections.deque()
        self._has_differed = False

    def __getstate__(self) -> dict[str, Any]:
        # A reader holds a running generator, which cannot be pickled.
        return {**vars(self), "_readers": {}}

    @functools.cached_property
    def _two_reads(self) -> tuple[_Probe, _Probe]:
        first = self._read_first_items()
        second = self._read_first_items()
        if not first.hashes:
            raise ValueError("The stream has no items.")
        return first, second

    @functools.cached_property
    def probed(self) -> StableHash:
        """A hash of the fields that are equal in two reads of the first items."""
        first, second = self._two_reads
        return stable_hash(first.hashes, second.hashes, must_vary=True)

    def repeatable_fields(self) -> list[Field]:
        """Returns those fields themselves.

        Both reads have the same seed, so any measurement may be augmented. A loader process draws
        other numbers from that seed.
        """
        first, second = (fields_in(read.samples) for read in self._two_reads)
        return [
            field.only_with(self._has_processes).as_random() if field.is_numeric else field
            for field in first
            if field in second
        ]

    @property
    def content(self) -> StableHash:
        """The same as :attr:`probed`, but empty once a pass has had an unexpected length."""
        if self._has_differed:
            return StableHash()
        return self.probed

    def look_up(self, drawn: Drawn) -> list[Any]:
        reader = self._reader_of(drawn)
        shard = reader.source
        with shard.generators.active():
            items = reader.read(drawn.positions, drawn.first_unread, drawn.shard_length)
        epoch, offset = epoch_and_offset(drawn.first_unread, drawn.shard_length)
        shard.forget_bookmarks(epoch, offset)
        if reader.has_differed:
            self._has_differed = True
        return items

    def fill_batch(self, items: list[Any], count: int) -> list[Any]:
        """Returns a batch of ``count`` items. If there are too few, recent ones are repeated."""
        self._recent = collections.deque([*self._recent, *items], maxlen=RECENT_BATCHES * count)
        missing = count - len(items)
        if missing > 0 and not self._recent:
            self._recent.extend(itertools.islice(self.one_pass(seed=0, epoch=0), count))
        # If several batches in a row are short, the rotation varies the items that they repeat.
        self._recent.rotate(-missing)
        batch = itertools.islice(itertools.chain(items, itertools.cycle(self._recent)), count)
        # A collate function may modify its items. It gets copies, because they may be needed again.
        return [
            copy.copy(item) if isinstance(item, (MutableMapping, list)) else item for item in batch
        ]

    def one_pass(self, seed: int, epoch: int) -> Iterator[Any]:
        shard = self._whole.seeded(seed + self._seed_offset)
        with shard.generators.active():
            items, _ = shard.open(epoch, offset=0)
        while True:
            with shard.generators.active():
                group = list(itertools.islice(items, ITEMS_PER_READ))
            yield from group
            if len(group) < ITEMS_PER_READ:
                return

    def repeats_batches(self, batch_size: int) -> bool:
        """Returns whether the stream begins with the same batch several times, as GRPO's does."""
        items = map(fields_of, self.one_pass(seed=0, epoch=0))
        first = list(itertools.islice(items, batch_size))
        for index in range(MAX_REPEATS):
            if list(itertools.islice(items, batch_size)) != first:
                return index > 0
        return False

    def hash(self) -> int:
        return 0  # Workers compare the content of a stream instead.

    def state(self) -> StreamState:
        """Returns the state with which a resumed run need not read the stream from its start."""
        bookmarks = dict(self._saved_bookmarks)
        for key, reader in self._readers.items():
            shard = reader.source
            if shard.bookmarks and _survives_json(shard.bookmarks[0].state):
                bookmarks[key] = shard.bookmarks[0]
        return {"content": self.probed, "bookmarks": bookmarks}

    def resume(self, state: StreamState) -> bool:
        """Loads a state. Returns ``False`` instead if the stream now begins with other items."""
        saved = StableHash(*state["content"])
        # If the hashes cover different fields, they cannot be compared, so the state is accepted.
        if saved.parts == self.probed.parts and saved.values != self.probed.values:
            self._saved_bookmarks = {}
            return False
        self._saved_bookmarks = state["bookmarks"]
        return True

    def close(self) -> None:
        """Ends the loader processes, frees the items that were kept, and rewinds the stream."""
        self._readers.clear()
        self._whole.rewind()

    def _read_first_items(self) -> _Probe:
        probe = _Probe([], [])
        for item in itertools.islice(self.one_pass(seed=0, epoch=0), PROBED):
            probe.hashes.append(fields_of(item))
            probe.samples.append(elements_of(item))
        return probe

    def _reader_of(self, drawn: Drawn) -> Reader[Shard]:
        key = f"{drawn.seed} {drawn.shard}/{drawn.shards}"
        reader = self._readers.pop(key, None)
        if reader is None:
            seed = drawn.seed + self._seed_offset + SHARD_SEED_STRIDE * drawn.shard
            shard = self._shard(drawn.shard, drawn.shards).seeded(seed)
            if key in self._saved_bookmarks:
                shard.bookmarks.append(Bookmark(*self._saved_bookmarks[key]))
            reader = Reader(shard)

        self._readers[key] = reader
        if len(self._readers) > MAX_READERS:
            least_recent = next(iter(self._readers))
            del self._readers[least_recent]
        return reader

    def _shard(self, index: int, shards: int) -> Shard:
        available = max(1, self.shards)
        if shards > available:
            raise RuntimeError(
                f"The run reads its stream in {shards} shards, but this worker's stream has "
                f"{available}. Use the same stream on every worker, and the same as before if you "
                "resume."
            )
        if shards == 1:
            return self._whole
        return self._whole.part(index, shards)


def _survives_json(state: object) -> bool:
    try:
        return bool(json.loads(json.dumps(state)) == state)
    except (TypeError, ValueError):
        return False
