"""The views between which asynchronous staging copies.

No view of the model outlasts a step, because it would keep the memory that ``model.cpu()`` frees.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import torch

from .._native.abi import READ
from .._native.staging import Range
from .shards import Shard

Pair = tuple[torch.Tensor, torch.Tensor]

ENTRY_BYTES = 12  # of a dpwa_update


class DeviceBuffer:
    """Bytes on a device, which hold ranges of tensors of any dtype."""

    def __init__(self, memory: torch.Tensor) -> None:
        self.memory = memory
        self._typed: dict[torch.dtype, torch.Tensor] = {}

    def pairs(self, part: Range, shard: Shard) -> Iterable[Pair]:
        """Returns pairs of a view of a live tensor and one of this buffer, which cover a range."""
        if part.action == READ and not shard.is_source:
            return ()  # another rank of the island reads these elements
        live = shard.values
        size = live.element_size()
        start = part.start // size
        count = part.length // size
        packed = self._as(live.dtype).as_strided((count,), (1,), part.offset // size)
        if shard.is_whole and live.is_contiguous():
            # A step has hundreds of ranges, and this takes one operation instead of three.
            return ((live.as_strided((count,), (1,), live.storage_offset() + start), packed),)
        if shard.is_whole and count >= live.numel() // len(live):
            return (_pair_by_rows(live, start, packed, part.action),)
        return shard.pair(packed, start)

    def entries(self, part: Range) -> torch.Tensor:
        """Returns the ``entries`` of an ``Update``."""
        shape = (part.length // ENTRY_BYTES, 3)
        return self._as(torch.int32).as_strided(shape, (3, 1), part.offset // 4)

    def _as(self, dtype: torch.dtype) -> torch.Tensor:
        typed = self._typed.get(dtype)
        if typed is None:
            typed = self._typed[dtype] = self.memory.view(dtype)
        return typed


def _pair_by_rows(live: torch.Tensor, start: int, packed: torch.Tensor, action: int) -> Pair:
    """Covers a range of a tensor that has no flat view, as in the channels-last format.

    Exact views would be up to seven, each with a kernel of its own. So a read takes a copy of the
    rows that the range touches, and an addition is padded with zeros to those rows. The range is at
    least as long as a row, which limits that memory.
    """
    if len(packed) == live.numel():
        return live, packed.view(live.shape)
    width = live.numel() // len(live)
    first_row, before = divmod(start, width)
    after = -(start + len(packed)) % width
    rows = live.narrow(0, first_row, (before + len(packed) + after) // width)
    if action == READ:
        return rows.contiguous().view(-1).narrow(0, before, len(packed)), packed
    return rows, torch.nn.functional.pad(packed, (before, after)).view(rows.shape)


def in_batches(pairs: Iterable[Pair]) -> Iterator[tuple[list[torch.Tensor], list[torch.Tensor]]]:
    """Yields lists of live views and of their counterparts, for PyTorch's foreach operators.

    One view of another dtype or layout would make those launch a kernel for each view of a list.
    """
    batches: dict[tuple[torch.dtype, bool], tuple[list[torch.Tensor], list[torch.Tensor]]] = {}
    for live, packed in pairs:
        lives, counterparts = batches.setdefault((live.dtype, live.is_contiguous()), ([], []))
        lives.append(live)
        counterparts.append(packed)
    yield from batches.values()
