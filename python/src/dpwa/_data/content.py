"""Hashes a worker's data, so that its peers can check that they have the same.

The engine hands out positions. That only divides the data correctly if a position means the same
sample in every worker, so the workers compare both their order and the content of some samples.
"""

from __future__ import annotations

import itertools
import zlib
from typing import Any

from torch.utils.data import DataLoader

from .._process.randomness import Generators
from .feed import DataMode, Feed
from .hashes import PRIME_STRIDE, StableHash, combined, fields_of, stable_hash
from .loaders import data_loader_of, length_of, processes_of
from .orders import HASHED_INDICES, ComputedOrder
from .samplers import is_length_grouped, layers_of
from .share import Share

# The number of samples that the workers compare. If a tenth of the dataset differs, they notice
# that with a probability of 97%.
COMPARED = 32


class DataHashes:
    """The hashes of a feed.

    Call :meth:`sample` before the worker enters the run, and the others after.

    A hash of 0, or an empty one, tells the peers not to compare. That is the case if each worker
    has its own data, or if the data cannot be read twice with the same result.
    """

    def __init__(self, feed: Feed) -> None:
        self._feed = feed
        self._sampled = StableHash()

    def sample(self) -> StableHash:
        """Reads some samples, and hashes their content. It does not need the plan of the run."""
        self._sampled = _hash_content(self._feed)
        return self._sampled

    def content(self) -> StableHash:
        """Returns the result of :meth:`sample`, or a divided stream's hash of what it has read."""
        stream = self._feed.planned_stream
        if stream is None:
            return self._sampled
        return stream.content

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


def _hash_order(feed: Feed) -> int:
    """Hashes the order of the sampler, and the indices of the dataset if that is a ``Subset``."""
    assert feed.share is not None
    subset = getattr(data_loader_of(feed.loader).dataset, "indices", ())
    indices = []
    if hasattr(subset, "__getitem__"):
        indices = [int(index) for index in subset[:HASHED_INDICES]]
    return zlib.crc32(repr(indices).encode(), feed.share.order.hash())


def _hash_content(feed: Feed) -> StableHash:
    if feed.parts:
        return combined([_hash_content(part) for part in feed.parts])
    if feed.share is None or feed.has_own_data or not feed.reads_loader:
        return StableHash()
    if feed.stream is None:
        return _hash_samples(data_loader_of(feed.loader), feed.share)
    if not feed.share.batching.size:
        # The stream's items are whole batches. Another batch size must not get a worker rejected.
        return StableHash()
    return feed.stream.probed


def _hash_samples(loader: DataLoader, share: Share) -> StableHash:
    """Reads a few samples twice, and hashes the fields that are not augmented at random."""
    indices = _indices_to_compare(loader, share)

    # A dataset may open its files on first use. If the script leaves that to loader processes,
    # this read must not open them in their parent.
    options = processes_of(loader)
    if options:
        options["num_workers"] = 1

    try:
        with Generators(0).active():
            twice = DataLoader(
                loader.dataset,
                batch_size=None,
                sampler=indices * 2,
                collate_fn=fields_of,
                **options,
            )
            reads = list(twice)
            return stable_hash(reads[: len(indices)], reads[len(indices) :])
    except Exception:
        # A broken sample fails again during the training, where the script expects the error.
        return StableHash()


def _indices_to_compare(loader: DataLoader, share: Share) -> list[Any]:
    first = list(itertools.islice(share.order.one_pass(seed=0, epoch=0), COMPARED))
    are_batches = loader.batch_sampler is not None and share.batching.size is None
    if are_batches:
        first = list(itertools.islice(itertools.chain.from_iterable(first), COMPARED))

    # The order of these samplers may depend on the batch size, or begin with only one class.
    # Indices from all over the dataset are then a better choice than the first ones.
    is_grouped = any(is_length_grouped(layer) for layer in layers_of(share.whole))
    if is_grouped or isinstance(share.order, ComputedOrder):
        size = length_of(loader.dataset)
        if size:
            return [number * PRIME_STRIDE % size for number in range(min(size, COMPARED))]
    return first
