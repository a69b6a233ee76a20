"""Samples a worker's data, so that its peers can check that they have the same.

The engine hands out positions. That only divides the data correctly if a position means the same
sample in every worker, so the workers compare both their order and the content of some samples.
"""

from __future__ import annotations

import itertools
import math
import zlib
from collections.abc import Iterator, Sequence
from typing import Any

from torch.utils.data import DataLoader, Subset

from .._process.randomness import Generators, seed_host
from .feed import DataMode, Feed
from .fields import Field, Sample, elements_of, fields_in, tokens
from .hashes import PRIME_STRIDE, StableHash, without_folders
from .loaders import data_loader_of, length_of, processes_of
from .orders import HASHED_INDICES, ComputedOrder
from .samplers import is_length_grouped, layers_of
from .share import Share

# The number of samples that the workers compare. If a tenth of the labels differ, they notice that
# with a probability of 97%.
COMPARED = 32

# The usual attributes of a dataset.
CLASS_LIST_NAMES = ("classes", "class_names", "class_to_idx")
EPOCH_NAMES = ("epoch", "_epoch", "current_epoch", "cur_epoch")


class DataHashes:
    """The hashes of a feed.

    A hash of 0, or an empty one, tells the peers not to compare. That is the case if each worker
    has its own data, or if a stream cannot be read twice with the same result.
    """

    def __init__(self, feed: Feed) -> None:
        self._feed = feed

    def content(self) -> StableHash:
        """Returns a divided stream's hash of what it has read."""
        stream = self._feed.planned_stream
        return StableHash() if stream is None else stream.content

    def order(self) -> int:
        """Returns the hash of the order once the plan has been declared."""
        if self._feed.mode is not DataMode.DIVIDED:
            return 0
        return _hash_order(self._feed)

    def has_stream_differed(self) -> bool:
        """Returns whether the stream has turned out not to be the same each time it is read."""
        stream = self._feed.planned_stream
        return stream is not None and not stream.content.parts


def describe_samples(feed: Feed) -> str:
    """Describes the samples that the ranks of an island shard, as the end of a sentence."""
    if feed.share is None or feed.is_common_stream:
        return ""
    return f" on {feed.share.order.samples} samples (hash {_hash_order(feed):08x})"


def sample_fields(feed: Feed) -> list[Field]:
    """Returns what the workers compare of the data that they divide. It needs no plan."""
    if feed.parts:
        return [
            field._replace(name=f"{field.name} of loader {number}")
            for number, part in enumerate(feed.parts, 1)
            for field in sample_fields(part)
        ]
    share = feed.share
    if share is None or feed.has_own_data or not feed.reads_loader:
        return []
    if feed.stream is not None:
        # If the stream's items are whole batches, another batch size must not get a worker refused.
        return feed.stream.repeatable_fields() if share.batching.size else []

    loader = data_loader_of(feed.loader)
    if _has_own_order(share):
        fields = _read_fields(loader, _spread_indices(loader))
    else:
        is_standard = isinstance(share.order, ComputedOrder)
        indices = (is_standard and _spread_indices(loader)) or _first_indices(loader, share)
        order = [*share.order.first_entries(), *_subset_indices(loader)]
        fields = [*_read_fields(loader, indices), _list_as_field("order", order)]

    # A script that resumes may already have told its dataset the epoch, which seeds its samples.
    attributes = _attributes_of_dataset(loader.dataset)
    epochs = [
        value for key, value in attributes.items() if key in EPOCH_NAMES and type(value) is int
    ]
    if any(epochs):
        fields = [field.only_with(epochs) for field in fields]
    return [*_class_fields(attributes), *fields]


def _attributes_of_dataset(dataset: object) -> dict[str, Any]:
    while isinstance(dataset, Subset):
        dataset = dataset.dataset
    return getattr(dataset, "__dict__", {})


def _class_fields(attributes: dict[str, Any]) -> Iterator[Field]:
    """Yields the dataset's names of its classes, which show their order even if no sample does."""
    for key in CLASS_LIST_NAMES:
        names = attributes.get(key)
        if isinstance(names, dict) and all(isinstance(one, int) for one in names.values()):
            names = sorted(names, key=names.__getitem__)
        if isinstance(names, (list, tuple)) and all(isinstance(one, str) for one in names):
            yield _list_as_field(key, [without_folders(one) for one in names])


def _hash_order(feed: Feed) -> int:
    """Hashes the order of the sampler, and the indices of the dataset if that is a ``Subset``."""
    assert feed.share is not None
    indices = _subset_indices(data_loader_of(feed.loader))
    return zlib.crc32(repr(indices).encode(), feed.share.order.hash())


def _subset_indices(loader: DataLoader) -> list[int]:
    subset = getattr(loader.dataset, "indices", ())
    if not hasattr(subset, "__getitem__"):
        return []
    return [int(index) for index in subset[:HASHED_INDICES]]


def _has_own_order(share: Share) -> bool:
    """Returns whether the order may differ between workers that have the same data.

    A longer date in a prompt changes an order by length, and a sampler may have random numbers
    that Dpwa cannot seed.
    """
    is_grouped = any(is_length_grouped(layer) for layer in layers_of(share.whole))
    return is_grouped or share.order.hash() != share.order.hash()


def _list_as_field(name: str, entries: Sequence[object]) -> Field:
    """Returns a field that has the hash of a part of the list in place of each sample."""
    length = max(1, math.ceil(len(entries) / COMPARED))
    parts = [entries[start : start + length] for start in range(0, len(entries), length)]
    return Field(name, [tokens([zlib.crc32(repr(part).encode())]) for part in parts])


def _spread_indices(loader: DataLoader) -> list[Any]:
    """Returns indices from all over the dataset, because its first samples may be of one class."""
    size = length_of(loader.dataset) or 0
    return [number * PRIME_STRIDE % size for number in range(min(size, COMPARED))]


def _first_indices(loader: DataLoader, share: Share) -> list[Any]:
    """Returns indices from all over the first entries of a sampler, which may skip some samples."""
    entries = list(itertools.islice(share.order.one_pass(seed=0, epoch=0), HASHED_INDICES))
    are_batches = loader.batch_sampler is not None and share.batching.size is None
    if are_batches:
        entries = list(itertools.chain.from_iterable(entries))
    count = min(len(entries), COMPARED)
    return [entries[number * PRIME_STRIDE % len(entries)] for number in range(count)]


def _read_fields(loader: DataLoader, indices: list[Any]) -> list[Field]:
    """Returns the fields of some samples that depend only on the index, and perhaps on the seed.

    Augmented images count too, because they may be all that shows another order of the classes.
    The last read goes backwards, which exposes what depends on earlier reads, such as a mosaic.
    """
    count = len(indices)
    first = list(enumerate(indices))
    reseeded = list(enumerate(indices, start=count))
    try:
        with Generators(0).active():
            samples = _read(loader, [*first, *reseeded, *reversed(first)])
            fields = fields_in(list(itertools.islice(samples, count)))
            with_other_seeds = fields_in(list(itertools.islice(samples, count)))
            if fields == with_other_seeds:
                return fields
            repeated = fields_in(list(samples)[::-1])
    except Exception:
        # A broken sample fails again during the training, where the script expects the error.
        return []
    return [
        field if field in with_other_seeds else field.as_random()
        for field in fields
        if field in repeated and (field.is_numeric or field in with_other_seeds)
    ]


def _read(loader: DataLoader, reads: list[tuple[int, Any]]) -> Iterator[Sample]:
    """Reads a sample for each pair of a seed and an index."""
    # A dataset may open its files on first use. If the script leaves that to loader processes,
    # this read must not open them in their parent.
    options = processes_of(loader)
    if options:
        options["num_workers"] = 1

    seeds, indices = zip(*reads)
    samples = DataLoader(
        loader.dataset,
        batch_size=None,
        sampler=[indices[0], *indices],  # the first one only lets the collate function run
        collate_fn=_SeedingCollate(list(seeds)),
        **options,
    )
    return itertools.islice(samples, 1, None)


class _SeedingCollate:
    """Converts a sample, and seeds the process that has read it for the next one."""

    def __init__(self, seeds: list[int]) -> None:
        self._seeds = seeds

    def __call__(self, sample: object) -> Sample:
        if self._seeds:
            seed_host(self._seeds.pop(0))
        return elements_of(sample)
