"""The local part of a tensor: either the whole tensor or some rows of a DTensor."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import torch


class Shard(NamedTuple):
    """Consecutive elements of a tensor, in row-major order."""

    values: torch.Tensor
    first: int  #: the index of the first element within the whole tensor
    is_source: bool  #: True in exactly one of the ranks of an island that have these elements
    is_whole: bool = True  #: whether these are all elements of the tensor

    def pair(self, flat: torch.Tensor, start: int) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
        """Yields matching views of this shard and of ``flat``, which holds the whole tensor's elements from index ``start``."""
        begin, end = (
            max(start, self.first),
            min(start + flat.numel(), self.first + self.values.numel()),
        )
        if begin < end:
            yield from _pair(
                self.values,
                begin - self.first,
                flat if end - begin == flat.numel() else flat[begin - start : end - start],
            )


def is_distributed(tensor: torch.Tensor) -> bool:
    """Whether a tensor is a DTensor."""
    return hasattr(tensor, "placements")


def shard_of(tensor: Any, is_leader: bool) -> Shard:
    """Returns this process's part of a tensor. For a replicated tensor, the island's rank 0 is the source."""
    if not is_distributed(tensor):
        return Shard(tensor, 0, is_leader)
    rows = whole_rows = tensor.shape[0] if tensor.dim() else 1
    first, is_source, mesh = 0, True, tensor.device_mesh
    for placement, ranks, coordinate in zip(tensor.placements, mesh.shape, mesh.get_coordinate()):
        if placement.is_replicate():
            is_source &= coordinate == 0
            continue
        chunk = -(-rows // ranks)  # as torch.chunk divides
        before = min(coordinate * chunk, rows)
        first, rows = first + before, min(chunk, rows - before)
    return Shard(
        tensor._local_tensor.detach(),
        first * (tensor.numel() // max(1, whole_rows)),
        is_source,
        rows == whole_rows,
    )


def problem_of(tensor: Any) -> str | None:
    """Returns why an island cannot exchange a tensor, as a phrase that follows the tensor's name, or ``None`` if it can."""
    if not is_distributed(tensor):
        return None
    if not all(
        one.is_replicate() or (type(one).__name__ == "Shard" and one.dim == 0)
        for one in tensor.placements
    ):
        return f"has the placements {tensor.placements}, but only sharding along dimension 0 (FSDP2's default) is supported"
    if tensor.device_mesh.size() != torch.distributed.get_world_size():
        return "exists on only some ranks of the island, as with pipeline parallelism"
    return None


def _pair(
    values: torch.Tensor, start: int, flat: torch.Tensor
) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    if flat.numel() == values.numel():
        yield values, flat.view(values.shape)
        return
    if values.is_contiguous():
        yield values.view(-1)[start : start + flat.numel()], flat
        return
    # There is no flat view, so the range is the end of a row, whole rows, and the beginning of a row.
    width, done = values.numel() // len(values), 0
    while left := flat.numel() - done:
        row, offset = divmod(start + done, width)
        if offset == 0 and (rows := left // width):
            count = rows * width
            yield from _pair(values[row : row + rows], 0, flat[done : done + count])
        else:
            count = min(width - offset, left)
            yield from _pair(values[row], offset, flat[done : done + count])
        done += count
