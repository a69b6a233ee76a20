"""Computes ``x[i] = scale * x[i] + offset`` on a device; see ``DPWA_UPDATE`` in dpwa.h."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import torch

from .._frameworks import torch_internals
from .shards import Shard

# A device copies a tensor of this size in less time than the host needs to launch two kernels for
# it. A LoRA has hundreds of such tensors.
MAX_SMALL_ELEMENTS = 1 << 18

# This limits the memory for the copies of the small tensors.
BATCH_ELEMENTS = 1 << 22


class _Kind(enum.Enum):
    SMALL = enum.auto()  #: a whole tensor that is small and contiguous
    WHOLE = enum.auto()  #: any other whole tensor
    PARTIAL = enum.auto()  #: a shard


class Update(NamedTuple):
    """The entries for one tensor."""

    shard: Shard
    start: int  #: the element of the whole tensor from which the indices count
    #: int32, with a row for each entry: the index, and the bits of the float32 scale and offset
    entries: torch.Tensor


def apply_updates(updates: Sequence[Update]) -> None:
    """Queues the kernels without waiting for the device.

    There are two for each large tensor, three for a shard, and a few for each dtype.
    """
    groups: dict[tuple[torch.dtype, _Kind], list[Update]] = {}
    for one in updates:
        if one.shard.values.numel():
            groups.setdefault((one.shard.values.dtype, _kind_of(one.shard)), []).append(one)
    # PyTorch's deterministic mode rejects put_, because indices may repeat. Here, no element is
    # changed twice.
    with torch_internals.nondeterministic_algorithms():
        for (dtype, kind), group in groups.items():
            if kind is not _Kind.SMALL:
                _apply_to_each(group, dtype, is_whole=kind is _Kind.WHOLE)
                continue
            for batch in _batches(group):
                _apply_to_copy(batch, dtype)


def _kind_of(shard: Shard) -> _Kind:
    if not shard.is_whole:
        return _Kind.PARTIAL
    if shard.values.numel() <= MAX_SMALL_ELEMENTS and shard.values.is_contiguous():
        return _Kind.SMALL
    return _Kind.WHOLE


def _batches(updates: list[Update]) -> Iterator[list[Update]]:
    batch: list[Update] = []
    elements = 0
    for one in updates:
        elements += one.shard.values.numel()
        batch.append(one)
        if elements >= BATCH_ELEMENTS:
            yield batch
            batch = []
            elements = 0
    if batch:
        yield batch


def _apply_to_copy(updates: list[Update], dtype: torch.dtype) -> None:
    """Concatenates the tensors, updates that copy, and writes it back."""
    views = []
    shifts = []
    # Several updates may be for the same memory, which must be in the copy only once.
    firsts: dict[tuple[int, int], int] = {}
    elements = 0
    for one in updates:
        tensor = one.shard.values
        memory = (tensor.data_ptr(), tensor.numel())
        if memory not in firsts:
            firsts[memory] = elements
            views.append(tensor.view(-1))
            elements += tensor.numel()
        shifts.append(firsts[memory] + one.start)

    indices, scales, offsets = _unpack(updates, shifts)
    copy = torch.cat(views)
    copy.put_(indices, torch.addcmul(offsets, scales, copy.take(indices)).to(dtype))
    torch_internals.copy_each(views, list(copy.split([view.numel() for view in views])))


def _apply_to_each(updates: list[Update], dtype: torch.dtype, is_whole: bool) -> None:
    tensors = [one.shard.values for one in updates]
    counts = _counts(updates)
    wanted, scales, offsets = _unpack(updates, [one.start - one.shard.first for one in updates])
    indices = wanted.split(counts)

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


def _unpack(
    updates: list[Update], shifts: list[int]
) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """Returns all indices, each plus the shift of its update, and all scales and offsets."""
    entries = torch.cat([one.entries for one in updates])
    _, scales, offsets = entries.view(torch.float32).unbind(1)
    indices = entries[:, 0].long()
    if any(shifts):
        torch_internals.add_each(indices.split(_counts(updates)), shifts)
    return indices, scales, offsets


def _counts(updates: list[Update]) -> list[int]:
    return [one.entries.shape[0] for one in updates]
