"""The local part of a tensor: either the whole tensor or some rows of a DTensor."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

import torch

from .._frameworks import torch_internals

if TYPE_CHECKING:
    from torch.distributed.tensor import DTensor, Placement
    from typing_extensions import TypeGuard

# The attributes that mark a DTensor, and the parameters of FSDP1 and of DeepSpeed ZeRO-3.
SHARD_MARKS = ("to_local", *torch_internals.FSDP1_MARKS, "ds_id")

# Subclasses of these types may store their values in any way, and may lack operators.
PLAIN_TYPES = (torch.Tensor, torch.nn.Parameter)


class Shard(NamedTuple):
    """Consecutive elements of a tensor, in row-major order."""

    values: torch.Tensor
    first: int  #: the index of the first element within the whole tensor
    is_source: bool  #: True in exactly one of the ranks of an island that have these elements
    is_whole: bool = True  #: whether these are all elements of the tensor

    def pair(self, flat: torch.Tensor, start: int) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
        """Yields matching views of this shard and of a buffer, for the elements that both have.

        Args:
            flat: Consecutive elements of the whole tensor.
            start: The index of the first of them.
        """
        begin = max(start, self.first)
        end = min(start + flat.numel(), self.first + self.values.numel())
        if begin >= end:
            return
        if end - begin < flat.numel():
            flat = flat[begin - start : end - start]
        yield from _pair(self.values, begin - self.first, flat)


def is_distributed(tensor: torch.Tensor) -> TypeGuard[DTensor]:
    """Whether a tensor is a DTensor."""
    return hasattr(tensor, "placements")


def is_sharded(tensor: torch.Tensor) -> bool:
    """Whether this process may have only a part of a tensor."""
    return any(hasattr(tensor, mark) for mark in SHARD_MARKS)


def has_plain_memory(tensor: torch.Tensor) -> bool:
    """Whether a tensor is an ordinary dense one with at least one value."""
    is_dense = type(tensor) in PLAIN_TYPES and tensor.layout == torch.strided
    return is_dense and not tensor.is_meta and tensor.numel() > 0


def shard_of(tensor: torch.Tensor, is_leader: bool) -> Shard:
    """Returns this process's part of a tensor.

    For a replicated tensor, the island's rank 0 is the source.
    """
    if not is_distributed(tensor):
        return Shard(tensor, first=0, is_source=is_leader)
    mesh = tensor.device_mesh
    coordinates = mesh.get_coordinate()
    assert coordinates is not None, "this rank is not in the tensor's mesh"
    all_rows = tensor.shape[0] if tensor.dim() else 1

    # Each dimension of the mesh either replicates the remaining rows or divides them further.
    rows = all_rows
    first_row = 0
    is_source = True
    for placement, ranks, coordinate in zip(tensor.placements, mesh.shape, coordinates):
        if placement.is_replicate():
            is_source &= coordinate == 0
            continue
        chunk = (rows + ranks - 1) // ranks  # as torch.chunk divides
        rows_before = min(coordinate * chunk, rows)
        first_row += rows_before
        rows = min(chunk, rows - rows_before)

    row_length = tensor.numel() // max(1, all_rows)
    values = torch_internals.local_tensor(tensor).detach()
    return Shard(values, first_row * row_length, is_source, is_whole=rows == all_rows)


def problem_in_island(tensor: DTensor) -> str | None:
    """Returns why an island cannot exchange a DTensor, as a phrase that follows its name."""
    if not all(map(_is_supported, tensor.placements)):
        return (
            f"has the placements {tensor.placements}, but only sharding along dimension 0 "
            "(FSDP2's default) is supported"
        )
    if tensor.device_mesh.size() != torch.distributed.get_world_size():
        return "exists on only some ranks of the island, as with pipeline parallelism"
    return None


def _is_supported(placement: Placement) -> bool:
    if type(placement).__name__ == "Shard":
        return placement.is_shard(0)
    return placement.is_replicate()


def _pair(
    values: torch.Tensor, start: int, flat: torch.Tensor
) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    if flat.numel() == values.numel():
        yield values, flat.view(values.shape)
        return
    if values.is_contiguous():
        yield values.view(-1)[start : start + flat.numel()], flat
        return
    # There is no flat view, so the range is the end of a row, whole rows, and the beginning of a
    # row.
    width = values.numel() // len(values)
    done = 0
    while done < flat.numel():
        left = flat.numel() - done
        row, offset = divmod(start + done, width)
        if offset == 0 and left >= width:
            rows = left // width
            count = rows * width
            yield from _pair(values[row : row + rows], 0, flat[done : done + count])
        else:
            count = min(width - offset, left)
            yield from _pair(values[row], offset, flat[done : done + count])
        done += count
