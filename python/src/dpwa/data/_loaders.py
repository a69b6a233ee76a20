"""Creates the copy of a loader that yields a worker's share."""

from __future__ import annotations

import logging
import math
from collections.abc import Iterator
from typing import Any

import torch
from torch.utils.data import BatchSampler, DataLoader, Dataset, IterableDataset

from .._frameworks import require_members
from .._native.engine import LOGGER, tell
from .._process.identity import WorkerInfo
from ..islands._group import Island, current_island
from ._orders import ComputedOrder, Order, SamplerOrder, layers_of
from ._ranks import replace, sizes_of, undivided
from ._share import Batching, Share
from ._streams import GROUP, Items, StreamOrder

# The attributes in which the wrappers of accelerate, Fabric and timm keep their DataLoader.
INNER = ("base_dataloader", "_dataloader", "loader")

# With these samplers, any slice of the order is a valid batch. Others may group samples, as for contrastive losses or
# GRPO.
UNGROUPED = {
    "SequentialSampler",
    "RandomSampler",
    "SubsetRandomSampler",
    "WeightedRandomSampler",
    "DistributedSampler",
    "SeedableRandomSampler",
    "LengthGroupedSampler",
}

# A batch is chosen when it is prefetched, so a deep queue fills with batches that a faster peer trains on meanwhile.
MAX_PREFETCHED = 8

ADVICE = "Use a plain DataLoader, or shard the data yourself with the rank and world size from dpwa.init(), and pass divide_data=False."


def divide(
    loader: Any,
    info: WorkerInfo,
    *,
    divide_data: bool | None = None,
    seed: int = 0,
    ddp_ranks: int | None = None,
) -> Any:
    """Returns a shallow copy of a loader that yields this worker's share of the data. The original is not modified.

    Args:
        loader (DataLoader): A ``DataLoader`` over the whole dataset, or a wrapper of one from accelerate, Fabric or timm.
        info: The rank and world size of this worker.
        divide_data: Whether to shard the data; see :func:`dpwa.join`.
        seed: The seed for shuffling.
        ddp_ranks: The copy has the length that it would have under DDP with this many ranks. Default: all ranks of the run.

    Raises:
        TypeError: If the loader must be sharded but is not a ``DataLoader`` or has already started to iterate, or if
            its sampler shards among the ranks of an island in a way that Dpwa does not recognize.
    """
    island, loader = current_island(), getattr(loader, "__dict__", {}).get("_dpwa_whole", loader)
    if island.size > 1 and divide_data is False:
        return loader  # the script shards the worker's own dataset among its ranks
    _require_members_of(loader)
    if problem := _problem_of(loader):
        if info.world_size > 1 and divide_data is not False:
            raise TypeError(
                f"Cannot shard this {type(loader).__name__} among the workers, because {problem}. {ADVICE}"
            )
        return loader

    is_dispatched = island.size > 1 and type(loader).__name__ == "DataLoaderDispatcher"
    if is_dispatched and not isinstance(loader.dataset, IterableDataset):
        raise TypeError(
            "dispatch_batches=True is not supported when several ranks form one Dpwa worker (an island). Pass "
            "dataloader_config=DataLoaderConfiguration(dispatch_batches=False) to Accelerator, or "
            "accelerator_config={'dispatch_batches': False} to TrainingArguments."
        )
    copy = _copied(loader)
    inner = innermost(copy)
    if isinstance(inner.dataset, IterableDataset):
        dispatched = (1 if loader.split_batches else island.size) if is_dispatched else None
        share = _share_of_stream(inner, info, island, divide_data, seed, dispatched)
    else:
        share = _share_of_sampler(inner, info, island, divide_data, seed)
        if share and not share.is_own and info.world_size > 1:
            _limit_prefetching(inner)
    if share and ddp_ranks is not None and not share.is_own:
        share.parts = workers_per_step(ddp_ranks)
    vars(inner)["_dpwa_share"] = share
    if info.world_size > 1 or island.size > 1 or (share and share.parts > 1):
        install(copy)
    return copy


def workers_per_step(ddp_ranks: int) -> float:
    """Returns the number of this worker's steps that train on as many batches as one step of DDP."""
    if not isinstance(ddp_ranks, int) or ddp_ranks < 1:
        raise ValueError(f"ddp_ranks must be a positive integer, but is {ddp_ranks!r}.")
    return ddp_ranks / current_island().size


def install(loader: Any) -> None:
    """Makes a divided loader read from its share. A single worker's loader does so only if the engine has to choose its samples."""
    inner, share = innermost(loader), share_of(loader)
    if share is None:
        return
    # A DataLoader forbids setting its attributes, because it validates them only in its constructor.
    parts = vars(inner)
    parts[_sampler_name(inner)] = share
    if isinstance(inner.dataset, IterableDataset):
        map_style = DataLoader(Dataset())._dataset_kind
        parts.update(
            dataset=Items(inner.dataset),
            _dataset_kind=map_style,
            num_workers=0,
            prefetch_factor=None,
            persistent_workers=False,
            timeout=0,
        )


def length_of(loader: Any) -> int | None:
    """Returns the number of batches, or ``None`` if it is unknown."""
    try:
        return len(loader)
    except (TypeError, NotImplementedError):
        return None


def steps_per_epoch(loader: Any, accumulation: int) -> int | None:
    return None if (length := length_of(loader)) is None else math.ceil(length / accumulation)


def share_of(loader: Any) -> Share | None:
    """Returns the sampler of a divided loader if the engine can choose its samples."""
    return getattr(innermost(loader), "__dict__", {}).get("_dpwa_share")


def innermost(loader: Any) -> Any:
    parts = getattr(loader, "__dict__", {})
    return next((innermost(parts[key]) for key in INNER if key in parts), loader)


def processes_of(loader: DataLoader) -> dict[str, Any] | None:
    """Returns the arguments with which another loader gets the same worker processes, or ``None`` if it has none."""
    names = "num_workers", "worker_init_fn", "multiprocessing_context", "timeout"
    return {name: getattr(loader, name) for name in names} if loader.num_workers else None


def _require_members_of(loader: object) -> None:
    require_members(loader)
    inner = innermost(loader)
    if isinstance(inner, DataLoader):
        unwrapped = getattr(inner.dataset, "__dict__", {}).get(
            "dataset"
        )  # accelerate wraps a stream
        require_members(*layers_of(inner), inner.dataset, unwrapped)


def _limit_prefetching(loader: DataLoader) -> None:
    """Shortens the queue, but not below PyTorch's default, which keeps every loader process busy."""
    if loader.num_workers and (loader.prefetch_factor or 0) > (
        limit := max(2, MAX_PREFETCHED // loader.num_workers)
    ):
        tell(
            logging.INFO,
            "Lowering prefetch_factor to %d, so that the workers do not prefetch the same batches.",
            limit,
        )
        loader.prefetch_factor = limit


def _sampler_name(loader: DataLoader) -> str:
    """Returns the attribute that holds the sampler over which a loader iterates."""
    return "sampler" if loader.batch_sampler is None else "batch_sampler"


def _problem_of(loader: Any) -> str | None:
    if not isinstance(inner := innermost(loader), DataLoader):
        return "it is not a DataLoader"
    # The one in _iterator belongs to persistent workers, and is created again.
    is_running = any(
        isinstance(part, Iterator)
        for key, part in vars(inner).items()
        if key not in ("_iterator", "dataset", "sampler")
    )
    return "it keeps an iterator that already reads the whole dataset" if is_running else None


def _copied(loader: Any) -> Any:
    copy = object.__new__(type(loader))
    parts = vars(copy)
    parts.update(vars(loader), _dpwa_whole=loader)
    key = next((key for key in INNER if key in parts), None)
    parts.update({key: _copied(parts[key])} if key else {"_iterator": None})
    return copy


def _share_of_sampler(
    loader: DataLoader, info: WorkerInfo, island: Island, divide_data: bool | None, seed: int
) -> Share | None:
    whole = getattr(loader, _sampler_name(loader))
    length = length_of(whole)
    if length and island.size > 1:
        if divide_data is None and not sizes_of(whole) and not hasattr(whole, "num_processes"):
            LOGGER.warning(
                "The loader has no DistributedSampler, so Dpwa assumes that every rank has the whole dataset and divides "
                "it. If each rank has only a shard, most samples will never be read, so pass the whole dataset. Pass "
                "divide_data=True to silence this warning."
            )
        whole = undivided(whole, island.size)
    is_own = bool(sizes_of(whole) - {island.size}) if divide_data is None else not divide_data
    if length == 0 or (length is None and is_own):
        return None

    is_by_samples = type(whole) is BatchSampler and (
        length is None or type(whole.sampler).__name__ in UNGROUPED
    )
    entries, size = (whole.sampler, whole.batch_size) if is_by_samples else (whole, None)
    if length is None:
        return Share(
            whole,
            StreamOrder(entries, 0, None, _seed_offset(island)),
            Batching(size),
            info,
            seed,
            is_own,
        )
    order: Order = ComputedOrder.of(
        entries, seed_offset=1_000_003 * info.rank * is_own
    ) or SamplerOrder(whole, entries, info.rank if is_own else None)
    return Share(
        whole,
        order,
        Batching(size, is_by_samples and whole.drop_last, island.size, island.rank),
        info,
        seed,
        is_own,
    )


def _share_of_stream(
    loader: DataLoader,
    info: WorkerInfo,
    island: Island,
    divide_data: bool | None,
    seed: int,
    dispatched: int | None,
) -> Share | None:
    """Returns the share of an ``IterableDataset``. ``dispatched`` is the number of batches that rank 0 reads for its island."""
    stream: Any = loader.dataset
    is_sliced = type(stream).__name__ == "IterableDatasetShard"  # from accelerate
    size = (
        stream.batch_size // island.size
        if is_sliced and stream.split_batches
        else loader.batch_size
    )
    stream = stream.dataset if is_sliced else stream
    if divide_data is not False and getattr(stream, "_distributed", None):
        stream, is_sliced = (
            replace(stream, _distributed=None),
            True,
        )  # undoes split_dataset_by_node, which fixes the shards
    if divide_data is False or (divide_data is None and sizes_of(stream) - {island.size}):
        return None

    processes = processes_of(loader)
    if processes:
        processes["prefetch_factor"] = math.ceil(
            (loader.prefetch_factor or 2) * (size or 1) / GROUP
        )
    # Otherwise, each rank of an island has a stream of its own, and all read the same positions in theirs.
    is_common = is_sliced or dispatched is not None
    order = StreamOrder(
        stream, length_of(stream) or 0, processes, 0 if is_common else _seed_offset(island)
    )
    ranks, rank = (
        (dispatched, None) if dispatched else (island.size, island.rank) if is_sliced else (1, 0)
    )
    whole = getattr(loader, _sampler_name(loader))
    return Share(
        whole, order, Batching(size, loader.drop_last, ranks, rank), info, seed, is_own=False
    )


def _seed_offset(island: Island) -> int:
    seeds = island.gather("divide a stream", torch.initial_seed() % 2**32)
    return 10_007 * (seeds[island.rank] - seeds[0])
