"""Samples a worker's data, so that its peers can check that they have the same.

The engine hands out positions. That only divides the data correctly if a position means the same
sample in every worker, so the workers compare both their order and the content of some samples.
"""

from __future__ import annotations

import itertools
import zlib
from collections.abc import Sequence
from typing import Any

from torch.utils.data import DataLoader

from .attributes import class_fields, epochs_of
from .feed import DataMode, Feed
from .fields import COMPARED, Field, list_as_field
from .hashes import PRIME_STRIDE, StableHash
from .loaders import data_loader_of, length_of
from .orders import HASHED_INDICES, ComputedOrder
from .samplers import is_length_grouped, layers_of
from .sampling import read_fields
from .share import Share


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
        fields = read_fields(loader, _spread_indices(loader))
    else:
        is_standard = isinstance(share.order, ComputedOrder)
        indices = (is_standard and _spread_indices(loader)) or _first_indices(loader, share)
        order = [*share.order.first_entries(), *_subset_indices(loader)]
        fields = [*read_fields(loader, indices), list_as_field("order", order)]

    # A script that resumes may already have told its dataset the epoch.
    epochs = epochs_of(loader.dataset)
    if any(epochs):
        fields = [field.only_with(epochs) for field in fields]
    return [*class_fields(loader.dataset), *fields]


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


def _spread_indices(loader: DataLoader) -> list[Any]:
    """Returns indices from all over the dataset, because its first samples may be of one class."""
    return _spread(range(length_of(loader.dataset) or 0))


def _first_indices(loader: DataLoader, share: Share) -> list[Any]:
    """Returns indices from all over the first entries of a sampler, which may skip some samples."""
    entries = list(itertools.islice(share.order.one_pass(seed=0, epoch=0), HASHED_INDICES))
    are_batches = loader.batch_sampler is not None and share.batching.size is None
    if are_batches:
        entries = list(itertools.chain.from_iterable(entries))
    return _spread(entries)


def _spread(entries: Sequence[Any]) -> list[Any]:
    count = min(len(entries), COMPARED)
    return [entries[number * PRIME_STRIDE % len(entries)] for number in range(count)]
