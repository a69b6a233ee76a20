"""Creates the copy of a loader that yields a worker's share."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Protocol, cast

import torch
from torch.utils.data import BatchSampler, DataLoader, IterableDataset

from .._frameworks import data_internals
from .._islands.group import Island, current_island
from .._native.log import LOGGER
from .._process.identity import WorkerInfo
from .loaders import (
    LoaderT,
    attach,
    copy_of,
    data_loader_of,
    install,
    length_of,
    original_of,
    prefetch_factor_of,
    processes_of,
    require_members_of,
    sampler_of,
    why_indivisible,
)
from .orders import order_of
from .ranks import undivided, world_sizes_of
from .samplers import SizedSampler
from .shards import GROUP_SIZE
from .share import Batching, Share
from .streams import StreamOrder

# With these samplers, any slice of the order is a valid batch. Others may group their samples, as
# for contrastive losses or GRPO.
UNGROUPED_SAMPLERS = {
    "SequentialSampler",
    "RandomSampler",
    "SubsetRandomSampler",
    "WeightedRandomSampler",
    "DistributedSampler",
    "SeedableRandomSampler",
    "LengthGroupedSampler",
}

# A batch is chosen when it is prefetched. A deeper queue than this would fill with batches that a
# faster peer trains on meanwhile.
MAX_PREFETCHED = 8

# PyTorch's default, which keeps every loader process busy.
DEFAULT_PREFETCH_FACTOR = 2

# The factor for the difference between the seeds that the script has given two ranks.
RANK_SEED_STRIDE = 10_007


def divide(
    loader: LoaderT,
    info: WorkerInfo,
    *,
    divide_data: bool | None = None,
    seed: int = 0,
    ddp_ranks: int | None = None,
) -> LoaderT:
    """Returns a shallow copy of a loader that yields this worker's share of the data.

    The original is not modified.

    Args:
        loader: A ``DataLoader`` over the whole dataset, or a wrapper of one from accelerate, Fabric
            or timm.
        info: The rank and world size of this worker.
        divide_data: Whether to shard the data; see :func:`dpwa.join`.
        seed: The seed for shuffling.
        ddp_ranks: The copy has the length that it would have under DDP with this many ranks.
            Default: all ranks of the run.

    Raises:
        TypeError: If the loader must be sharded but is not a ``DataLoader`` or has already started
            to iterate, or if its sampler shards among the ranks of an island in an unknown way.
    """
    island = current_island()
    loader = original_of(loader)
    if island.size > 1 and divide_data is False:
        return loader  # The script shards the worker's own dataset among its ranks.

    require_members_of(loader)
    problem = why_indivisible(loader)
    if problem is None:
        return _Division(info, island, divide_data, seed, ddp_ranks).divide(loader)
    if info.world_size > 1 and divide_data is not False:
        raise TypeError(
            f"Cannot shard this {type(loader).__name__} among the workers, because {problem}. Pass "
            "a plain DataLoader over its dataset, as in docs/guides/trainers.md#the-data. Or shard "
            "the data yourself with the rank and world size from dpwa.init(), and pass "
            "divide_data=False."
        )
    return loader


def workers_per_step(ddp_ranks: int) -> float:
    """Returns how many of this worker's steps train on as many batches as one step of DDP."""
    if not isinstance(ddp_ranks, int) or ddp_ranks < 1:
        raise ValueError(f"ddp_ranks must be a positive integer, but is {ddp_ranks!r}.")
    return ddp_ranks / current_island().size


class _AccelerateWrapper(Protocol):
    """A ``DataLoaderDispatcher`` or an ``IterableDatasetShard`` of accelerate."""

    dataset: Iterable[Any]
    batch_size: int
    split_batches: bool  #: whether the batch size is that of all ranks together


@dataclass(frozen=True)
class _Division:
    """Builds the share of a loader, according to the arguments of :func:`divide`."""

    info: WorkerInfo
    island: Island
    divide_data: bool | None
    seed: int
    ddp_ranks: int | None

    def divide(self, loader: LoaderT) -> LoaderT:
        dispatched_batches = self._dispatched_batches(loader)
        copy = copy_of(loader)
        inner = data_loader_of(copy)
        if isinstance(inner.dataset, IterableDataset):
            share = self._share_of_stream(inner, dispatched_batches)
        else:
            share = self._share_of_sampler(inner)
        attach(inner, share)
        if share is None:
            return copy

        if self.ddp_ranks is not None and not share.is_own:
            share.parts = workers_per_step(self.ddp_ranks)
        # A single process keeps its own sampler, unless the feed later needs the engine to draw.
        if self.info.world_size > 1 or self.island.size > 1 or share.parts > 1:
            install(copy)
        return copy

    def _has_own_data(self, source: object) -> bool:
        """Returns whether a sampler or a stream yields data that only this worker trains on."""
        if self.divide_data is not None:
            return not self.divide_data
        return self._shards_among_workers(source)

    def _shards_among_workers(self, source: object) -> bool:
        return any(size != self.island.size for size in world_sizes_of(source))

    # Indexed datasets.

    def _share_of_sampler(self, loader: DataLoader) -> Share | None:
        whole = sampler_of(loader)
        length = length_of(whole)
        if length == 0:
            return None
        if length is None:
            share = self._share_of_unsized_sampler(whole)
        else:
            share = self._share_of_sized_sampler(whole)
        if share is not None and not share.is_own and self.info.world_size > 1:
            _limit_prefetching(loader)
        return share

    def _share_of_sized_sampler(self, whole: Iterable[Any]) -> Share:
        island = self.island
        if island.size > 1:
            self._warn_if_unsharded(whole)
            whole = undivided(whole, island.size)

        entries = whole
        batching = Batching(size=None, ranks=island.size, rank=island.rank)
        if type(whole) is BatchSampler and type(whole.sampler).__name__ in UNGROUPED_SAMPLERS:
            entries = whole.sampler
            batching = Batching(whole.batch_size, whole.drop_last, island.size, island.rank)

        is_own = self._has_own_data(whole)
        own_rank = self.info.rank if is_own else None
        order = order_of(whole, cast(SizedSampler, entries), own_rank)
        return Share(whole, order, batching, self.info, self.seed, is_own)

    def _share_of_unsized_sampler(self, whole: Iterable[Any]) -> Share | None:
        """Treats a sampler without a length as a stream of indices."""
        if self._has_own_data(whole):
            return None
        entries = whole
        batching = Batching(size=None)
        if type(whole) is BatchSampler:
            entries = whole.sampler
            batching = Batching(whole.batch_size)
        order = StreamOrder(entries, samples=0, processes={}, seed_offset=self._rank_seed_offset())
        return Share(whole, order, batching, self.info, self.seed, is_own=False)

    def _warn_if_unsharded(self, sampler: object) -> None:
        if self.divide_data is not None:
            return
        if world_sizes_of(sampler) or hasattr(sampler, "num_processes"):
            return
        LOGGER.warning(
            "The loader has no DistributedSampler, so Dpwa assumes that every rank has the whole "
            "dataset and divides it. If each rank has only a shard, most samples will never be "
            "read, so pass the whole dataset. Pass divide_data=True to silence this warning."
        )

    # Streams.

    def _dispatched_batches(self, loader: object) -> int | None:
        """Returns how many batches rank 0 reads for its island, or ``None`` if each rank reads."""
        if self.island.size == 1 or type(loader).__name__ != "DataLoaderDispatcher":
            return None
        dispatcher = cast(_AccelerateWrapper, loader)
        if not isinstance(dispatcher.dataset, IterableDataset):
            raise TypeError(
                "dispatch_batches=True is not supported when several ranks form one Dpwa worker "
                "(an island). Pass dataloader_config=DataLoaderConfiguration("
                "dispatch_batches=False) to Accelerator, or "
                "accelerator_config={'dispatch_batches': False} to TrainingArguments."
            )
        return 1 if dispatcher.split_batches else self.island.size

    def _share_of_stream(self, loader: DataLoader, dispatched_batches: int | None) -> Share | None:
        if self.divide_data is False:
            return None
        stream, batch_size = self._whole_stream(loader)
        if self.divide_data is None and self._shards_among_workers(stream):
            return None

        seed_offset = 0
        if dispatched_batches is not None:
            batching = Batching(batch_size, loader.drop_last, dispatched_batches, rank=None)
        elif stream is not loader.dataset:
            # The ranks were sharding a common stream, so each one gets a part of every draw.
            batching = Batching(batch_size, loader.drop_last, self.island.size, self.island.rank)
        else:
            # Each rank has a stream of its own, and all read the same positions in theirs.
            batching = Batching(batch_size, loader.drop_last)
            seed_offset = self._rank_seed_offset()

        processes = _stream_processes(loader, batching)
        order = StreamOrder(stream, length_of(stream) or 0, processes, seed_offset)
        return Share(sampler_of(loader), order, batching, self.info, self.seed, is_own=False)

    def _whole_stream(self, loader: DataLoader) -> tuple[Iterable[Any], int | None]:
        """Returns the stream as it was before it was sharded, and the batch size of one rank."""
        stream = cast("Iterable[Any]", loader.dataset)
        batch_size = loader.batch_size
        if type(stream).__name__ == "IterableDatasetShard":
            shard = cast(_AccelerateWrapper, stream)
            stream = shard.dataset
            if shard.split_batches:
                batch_size = shard.batch_size // self.island.size
        if data_internals.node_split_of(stream):
            stream = data_internals.without_node_split(stream)
        return stream, batch_size

    def _rank_seed_offset(self) -> int:
        """Returns an offset that keeps the ranks' seeds different if the script has made them so.

        The ranks may rely on their seeds to get different items. All of them must call this.
        """
        seeds = self.island.gather("divide a stream", torch.initial_seed() % 2**32)
        return RANK_SEED_STRIDE * (seeds[self.island.rank] - seeds[0])


def _stream_processes(loader: DataLoader, batching: Batching) -> dict[str, Any]:
    """Returns the arguments for processes that prefetch as many items as the loader's would."""
    processes = processes_of(loader)
    if processes:
        items = prefetch_factor_of(loader, DEFAULT_PREFETCH_FACTOR) * batching.entries_per_rank
        processes["prefetch_factor"] = math.ceil(items / GROUP_SIZE)
    return processes


def _limit_prefetching(loader: DataLoader) -> None:
    if not loader.num_workers:
        return
    limit = max(DEFAULT_PREFETCH_FACTOR, MAX_PREFETCHED // loader.num_workers)
    if prefetch_factor_of(loader) > limit:
        LOGGER.debug(
            "Lowering prefetch_factor to %d, so that the workers do not prefetch the same batches.",
            limit,
        )
        loader.prefetch_factor = limit
