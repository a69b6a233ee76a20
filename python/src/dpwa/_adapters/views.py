"""The views between which asynchronous staging copies."""

from __future__ import annotations

from collections.abc import Mapping

import torch

from .._frameworks import torch_internals
from .._native.abi import READ
from .._native.staging import Range
from .shards import Shard, shard_of
from .updates import Update

MAX_CACHED_RANGES = 8192


class Views:
    """Turns the engine's ranges into matching views of the model and of a buffer on the device.

    The sampled elements recur in every step, and so do AD-PSGD's ranges, so the views are cached.
    """

    def __init__(self, is_leader: bool) -> None:
        self._is_leader = is_leader
        self._shards: dict[int, Shard] = {}
        self._cache: dict[tuple[int, ...], list[tuple[torch.Tensor, torch.Tensor]]] = {}

    def follow(self, tensors: Mapping[int, torch.Tensor]) -> None:
        """Takes the tensors of a step, and clears the cache if one of them has moved in memory."""
        for index, tensor in tensors.items():
            old = self._shards.get(index)
            if old is not None:
                if _has_same_memory(old.values, torch_internals.local_tensor(tensor)):
                    continue
                self._cache.clear()
            self._shards[index] = shard_of(tensor, self._is_leader)
        if len(self._cache) > MAX_CACHED_RANGES:
            self._cache.clear()

    def of(self, part: Range, buffer: torch.Tensor) -> list[tuple[torch.Tensor, torch.Tensor]]:
        """Returns pairs of a view of the live tensor and one of the buffer, which cover a range."""
        key = part.tensor, part.start, part.length, part.action, part.offset
        pairs = self._cache.get(key)
        if pairs is None:
            pairs = self._create(part, buffer)
            self._cache[key] = pairs
        return pairs

    def update_of(self, part: Range, buffer: torch.Tensor) -> Update:
        """Returns the entries of a range whose action is ``UPDATE``."""
        shard = self._shards[part.tensor]
        entries = buffer[part.offset : part.offset + part.length].view(torch.int32)
        return Update(shard, part.start // shard.values.element_size(), entries.view(-1, 3))

    def clear(self) -> None:
        self._shards = {}
        self._cache = {}

    def _create(self, part: Range, buffer: torch.Tensor) -> list[tuple[torch.Tensor, torch.Tensor]]:
        shard = self._shards[part.tensor]
        if part.action == READ and not shard.is_source:
            return []  # another rank of the island reads these elements
        flat = buffer[part.offset : part.offset + part.length].view(shard.values.dtype)
        return list(shard.pair(flat, part.start // flat.element_size()))


def _has_same_memory(old: torch.Tensor, new: torch.Tensor) -> bool:
    return old.data_ptr() == new.data_ptr() and old.stride() == new.stride()
