"""Computes ``x[i] = scale * x[i] + offset`` on a device; see ``DPWA_UPDATE`` in dpwa.h."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import torch

from .._frameworks import torch_internals
from .shards import Shard


class Update(NamedTuple):
    """The entries for one tensor."""

    shard: Shard
    start: int  #: the element of the whole tensor from which the indices count
    #: int32, with a row for each entry: the index, and the bits of the float32 scale and offset
    entries: torch.Tensor


def apply_updates(updates: Sequence[Update]) -> None:
    """Queues the kernels without waiting for the device.

    There are two for each tensor, three for a shard, and a few for each dtype.
    """
    groups: dict[tuple[torch.dtype, bool], list[Update]] = {}
    for one in updates:
        if one.shard.values.numel():
            groups.setdefault((one.shard.values.dtype, one.shard.is_whole), []).append(one)
    # PyTorch's deterministic mode rejects put_, because indices may repeat. Here, no element is
    # changed twice.
    with torch_internals.nondeterministic_algorithms():
        for (dtype, is_whole), group in groups.items():
            _apply(group, dtype, is_whole)


def _apply(updates: list[Update], dtype: torch.dtype, is_whole: bool) -> None:
    tensors = [one.shard.values for one in updates]
    counts = [len(one.entries) for one in updates]
    entries = torch.cat([one.entries for one in updates])
    _, scales, offsets = entries.view(torch.float32).unbind(1)
    wanted = entries[:, 0].long()
    indices = wanted.split(counts)

    # Make the indices count from the start of each shard. They are views, so this shifts `wanted`
    # too.
    shifts = [one.start - one.shard.first for one in updates]
    if any(shifts):
        torch_internals.add_each(indices, shifts)

    # Selecting a shard's own entries would wait for the device. Instead, the other entries add 0 to
    # some element of the shard.
    if not is_whole:
        indices = tuple(own % tensor.numel() for own, tensor in zip(indices, tensors))

    # take and put_ count in row-major order, whatever the strides are.
    old = torch.cat([tensor.take(own) for tensor, own in zip(tensors, indices)])
    new = torch.addcmul(offsets, scales, old)
    if not is_whole:
        new = torch.where(torch.cat(indices) == wanted, new - old, 0)
    for tensor, own, values in zip(tensors, indices, new.to(dtype).split(counts)):
        tensor.put_(own, values, accumulate=not is_whole)
