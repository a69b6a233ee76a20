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
        packed = self.elements(part, live.dtype)
        if not (shard.is_whole and live.is_contiguous()):
            return shard.pair(packed, part.start // size)

        # A step has hundreds of ranges, and this takes one operation instead of three.
        start = live.storage_offset() + part.start // size
        return ((live.as_strided((part.length // size,), (1,), start), packed),)

    def elements(self, part: Range, dtype: torch.dtype) -> torch.Tensor:
        """Returns the place of a range in this buffer."""
        typed = self._typed.get(dtype)
        if typed is None:
            typed = self._typed[dtype] = self.memory.view(dtype)
        size = typed.element_size()
        return typed.as_strided((part.length // size,), (1,), part.offset // size)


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
