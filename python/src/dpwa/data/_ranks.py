"""Unwraps samplers that shard data among ranks, because in an island Dpwa chooses the samples of every rank itself."""

from __future__ import annotations

import copy
from typing import Any

from torch.utils.data import BatchSampler, DistributedSampler

from ._orders import layers_of


def sizes_of(whole: Any) -> set[int]:
    """Returns the world sizes above 1 that a sampler or stream shards for, as DistributedSampler and ``split_dataset_by_node`` do."""
    layers = [*layers_of(whole), getattr(whole, "_distributed", None)]
    sizes = (
        getattr(layer, name, None) for layer in layers for name in ("num_replicas", "world_size")
    )
    return {size for size in sizes if isinstance(size, int) and size > 1}


def undivided(sampler: Any, ranks: int) -> Any:
    """Returns a sampler over the whole dataset with the batch size of one rank. The original sampler is not modified.

    Raises:
        TypeError: If the sampler shards the data in a way that Dpwa does not recognize.
    """
    whole = _look_through(sampler, ranks)
    for layer in reversed(list(layers_of(whole))):
        if sizes_of(layer) or type(layer).__name__ == "BatchSamplerShard":
            raise TypeError(
                f"The loader's {type(layer).__name__} shards the data in a way that Dpwa cannot combine with its own "
                f"sharding among workers. Use a DistributedSampler over the {ranks} ranks of this island, or a sampler that "
                "does not shard. If each worker has its own dataset, pass divide_data=False."
            )
    return whole


def replace(original: Any, **attributes: Any) -> Any:
    """Returns a shallow copy with the given attributes replaced."""
    changed = copy.copy(original)
    vars(changed).update(attributes)
    return changed


def _look_through(sampler: Any, ranks: int) -> Any:
    kind = type(sampler).__name__
    if kind == "BatchSamplerShard" and sampler.num_processes == ranks:  # from accelerate
        inner = sampler.batch_sampler
        if not sampler.split_batches:
            return inner
        return (
            replace(inner, batch_size=inner.batch_size // ranks)
            if type(inner) is BatchSampler
            else sampler
        )
    if (
        kind == "DistributedSamplerWrapper"
        and sampler.num_replicas == ranks
        and hasattr(sampler.dataset, "_sampler")
    ):  # from Lightning
        return sampler.dataset._sampler
    if type(sampler) is DistributedSampler and sampler.num_replicas == ranks:
        return DistributedSampler(
            sampler.dataset, num_replicas=1, rank=0, shuffle=sampler.shuffle, seed=sampler.seed
        )
    if isinstance(sampler, BatchSampler) and "sampler" in vars(sampler):
        return replace(sampler, sampler=_look_through(sampler.sampler, ranks))
    return sampler
