"""Undoes the sharding of a sampler among the ranks of an island.

A script for DDP gives each rank a sampler over its shard. In an island, Dpwa chooses the samples
of every rank itself, so it needs the sampler over the whole dataset.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import Any, Protocol, TypeVar, cast

from torch.utils.data import BatchSampler, DistributedSampler

from .._frameworks import data_internals
from .samplers import layers_of

T = TypeVar("T")


class _BatchSamplerShard(Protocol):
    """The wrapper with which accelerate shards a batch sampler."""

    batch_sampler: Iterable[Any]
    num_processes: int
    split_batches: bool  #: whether each rank gets a slice of every batch, instead of whole batches


def world_sizes_of(source: object) -> set[int]:
    """Returns the world sizes above 1 for which a sampler or a stream shards its data."""
    sizes = set()
    for layer in [*layers_of(source), data_internals.node_split_of(source)]:
        for name in ("num_replicas", "world_size"):
            size = getattr(layer, name, None)
            if isinstance(size, int) and size > 1:
                sizes.add(size)
    return sizes


def undivided(sampler: Iterable[Any], ranks: int) -> Iterable[Any]:
    """Returns a sampler over the whole dataset, with the batch size of one rank.

    The original sampler is not modified.

    Raises:
        TypeError: If the sampler shards the data in a way that Dpwa does not recognize.
    """
    whole = _without_sharding(sampler, ranks)
    for layer in reversed(list(layers_of(whole))):
        if world_sizes_of(layer) or type(layer).__name__ == "BatchSamplerShard":
            raise TypeError(
                f"The loader's {type(layer).__name__} shards the data in a way that Dpwa cannot "
                "combine with its own sharding among workers. Use a DistributedSampler over the "
                f"{ranks} ranks of this island, or a sampler that does not shard. If each worker "
                "has its own dataset, pass divide_data=False."
            )
    return whole


def _without_sharding(sampler: Iterable[Any], ranks: int) -> Iterable[Any]:
    """Removes the known kinds of sharding among ``ranks``. Other samplers are left as they are."""
    if type(sampler).__name__ == "BatchSamplerShard":
        shard = cast(_BatchSamplerShard, sampler)
        if shard.num_processes == ranks:
            return _without_accelerate(shard)

    wrapped = data_internals.sampler_wrapped_by_lightning(sampler, ranks)
    if wrapped is not None:
        return wrapped

    if type(sampler) is DistributedSampler and sampler.num_replicas == ranks:
        return DistributedSampler(
            sampler.dataset, num_replicas=1, rank=0, shuffle=sampler.shuffle, seed=sampler.seed
        )
    if isinstance(sampler, BatchSampler) and "sampler" in vars(sampler):
        return _replace(sampler, sampler=_without_sharding(sampler.sampler, ranks))
    return sampler


def _without_accelerate(shard: _BatchSamplerShard) -> Iterable[Any]:
    inner = shard.batch_sampler
    if not shard.split_batches:
        return inner
    if type(inner) is BatchSampler:
        return _replace(inner, batch_size=inner.batch_size // shard.num_processes)
    # There is no general way to change the batch size of other samplers, so this one is rejected.
    return cast("Iterable[Any]", shard)


def _replace(original: T, **attributes: object) -> T:
    """Returns a shallow copy with the given attributes replaced."""
    changed = copy.copy(original)
    vars(changed).update(attributes)
    return changed
