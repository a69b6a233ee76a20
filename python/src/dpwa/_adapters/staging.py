"""Synchronous staging: host memory for tensors that the engine cannot average in place.

A load gathers the requested ranges into a *pack* on their device, copies the pack to a *bounce
buffer* on the host, and scatters it from there into a *host copy* of each tensor, on which the
engine works. A store takes the same way back.
"""

from __future__ import annotations

import mmap
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import torch
import torch.distributed as dist

from .._native.staging import Range
from .shards import is_distributed, shard_of

# Ranges are copied in packs of up to this size, because each copy blocks and, in an island, is a
# collective.
PACK_BYTES = 16 << 20

# Host copies up to this total size are kept between loads, because fresh pages cost a page fault
# each.
KEPT_BYTES = 64 << 20

# Each range in a pack begins at a multiple of the largest element size.
ALIGNMENT = 8


class Staging:
    """Copies ranges of tensors that are on a device, sharded, non-contiguous or of another dtype.

    Args:
        types: The dtype in which each tensor is exchanged.
        is_island: Whether the tensors belong to all ranks of the default process group. If so, all
            ranks must make the same calls, and only rank 0 allocates host memory.
    """

    def __init__(self, types: Sequence[torch.dtype], is_island: bool = False) -> None:
        self.devices: set[torch.device] = set()  #: the non-CPU devices that have been copied from
        self._types = types
        self._is_island = is_island
        self._is_leader = not is_island or dist.get_rank() == 0
        #: the tensors of the last load, whose memory must stay alive while the engine uses it
        self._loaded: Mapping[int, torch.Tensor] = {}
        self._staged: dict[int, torch.Tensor] = {}  #: those of them that need a host copy
        self._hosts: dict[int, torch.Tensor] = {}  #: the host copies, as bytes
        self._bounce: torch.Tensor | None = None

    def load(
        self, tensors: Mapping[int, torch.Tensor], ranges: Sequence[Range]
    ) -> dict[int, torch.Tensor]:
        """Returns each tensor in host memory.

        That is either the tensor itself, or a copy in which only the ranges are valid, and only
        until the next load.
        """
        self._loaded = tensors
        self._staged = {
            index: tensor for index, tensor in tensors.items() if self._needs_copy(index, tensor)
        }
        if not self._is_leader:
            for pack, parts in self._packs(ranges):
                self._gather(pack, parts)
            return {}

        self._prepare_hosts(ranges)
        for pack, parts in self._packs(ranges):
            self._gather(pack, parts)
            self._copy_to_hosts(pack, parts)
        return {index: self._hosts.get(index, tensor) for index, tensor in tensors.items()}

    def store(self, ranges: Sequence[Range]) -> None:
        """Copies back ranges that the last ``load`` has covered."""
        for pack, parts in self._packs(ranges):
            if self._is_leader:
                self._copy_from_hosts(pack, parts)
            if self._is_island:
                dist.broadcast(pack, 0)
            for live, new in self._pairs(pack, parts, only_source=False):
                is_rounded = torch.promote_types(live.dtype, new.dtype) != new.dtype
                # A restore may come between a forward and a backward pass, which would fail if
                # autograd saw the change.
                live.data.copy_(_with_lost_digits(new, live) if is_rounded else new)

    def synchronize(self) -> None:
        """Waits until the devices have finished their work."""
        for device in self.devices:
            module: Any = getattr(torch, device.type, None)
            if device.type == "mps":
                torch.mps.synchronize()
            elif hasattr(module, "synchronize"):
                module.synchronize(device)

    def free(self) -> None:
        self._hosts = {}
        self._loaded = {}
        self._staged = {}
        self._bounce = None

    def _needs_copy(self, index: int, tensor: torch.Tensor) -> bool:
        if self._is_island:
            return True
        return not (tensor.is_cpu and tensor.is_contiguous() and tensor.dtype == self._types[index])

    def _prepare_hosts(self, ranges: Sequence[Range]) -> None:
        """Gives each staged tensor a host copy, after freeing those that are not worth keeping."""
        for index in self._loaded.keys() - self._staged.keys():
            self._hosts.pop(index, None)
        self._release_except(ranges)
        for index in self._staged.keys() - self._hosts.keys():
            size = self._staged[index].numel() * _size_of(self._types[index])
            self._hosts[index] = _mapped_bytes(size)

    def _release_except(self, ranges: Sequence[Range]) -> None:
        """Frees the copies that a load does not overwrite completely.

        Otherwise, partial loads would add up to the whole model.
        """
        if sum(map(len, self._hosts.values())) > KEPT_BYTES:
            loaded: Counter[int] = Counter()
            for one in ranges:
                loaded[one.tensor] += one.length
            self._hosts = {
                index: host for index, host in self._hosts.items() if loaded[index] == len(host)
            }

    def _copy_to_hosts(self, pack: torch.Tensor, parts: list[Range]) -> None:
        bounce = self._bounce_for(pack).copy_(pack)
        for part in parts:
            host = self._hosts[part.tensor].narrow(0, part.start, part.length)
            host.copy_(bounce.narrow(0, part.offset, part.length))

    def _copy_from_hosts(self, pack: torch.Tensor, parts: list[Range]) -> None:
        bounce = self._bounce_for(pack)
        for part in parts:
            host = self._hosts[part.tensor].narrow(0, part.start, part.length)
            bounce.narrow(0, part.offset, part.length).copy_(host)
        pack.copy_(bounce)

    def _gather(self, pack: torch.Tensor, parts: list[Range]) -> None:
        is_sharded = any(is_distributed(self._staged[part.tensor]) for part in parts)
        if is_sharded:
            pack.zero_()
        for live, packed in self._pairs(pack, parts, only_source=True):
            packed.copy_(live)
        if is_sharded:
            dist.reduce(pack, 0)  # each byte is 0 in all ranks but one

    def _pairs(
        self, pack: torch.Tensor, parts: list[Range], only_source: bool
    ) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
        """Yields matching views of this rank's live tensors and of a pack."""
        for part in parts:
            shard = shard_of(self._staged[part.tensor], self._is_leader)
            if only_source and not shard.is_source:
                continue
            dtype = self._types[part.tensor]
            packed = pack.narrow(0, part.offset, part.length).view(dtype)
            yield from shard.pair(packed, part.start // _size_of(dtype))

    def _packs(self, ranges: Sequence[Range]) -> Iterator[tuple[torch.Tensor, list[Range]]]:
        """Divides the staged ranges into packs, and yields the memory of each on its device."""
        by_device: dict[torch.device, list[Range]] = {}
        for one in ranges:
            if one.tensor in self._staged:
                device = self._device_for(self._staged[one.tensor])
                by_device.setdefault(device, []).append(one)
        self.devices.update(device for device in by_device if device.type != "cpu")
        for device, ranges_on_device in by_device.items():
            for size, parts in _divide(ranges_on_device):
                yield empty_bytes(size, device), parts

    def _device_for(self, tensor: torch.Tensor) -> torch.device:
        """Returns the device on which to pack a tensor.

        NCCL cannot send CPU tensors, such as offloaded parameters.
        """
        if self._is_island and tensor.is_cpu and _has_only_nccl():
            return torch.device("cuda", torch.cuda.current_device())
        return tensor.device

    def _bounce_for(self, pack: torch.Tensor) -> torch.Tensor:
        """Returns host memory for a pack.

        For a pack on a GPU, the memory is pinned, which makes copies much faster.
        """
        if pack.is_cpu:
            return pack
        if self._bounce is None or len(self._bounce) < len(pack):
            self._bounce = empty_bytes(next_power_of_two(len(pack)), "cpu", pin_memory=pack.is_cuda)
        return self._bounce[: len(pack)]


def empty_bytes(count: int, device: torch.device | str, pin_memory: bool = False) -> torch.Tensor:
    # A tensor that is created in inference mode cannot be modified outside of it.
    with torch.inference_mode(False):
        return torch.empty(count, dtype=torch.uint8, device=device, pin_memory=pin_memory)


def next_power_of_two(size: int) -> int:
    """Rounds a size up as PyTorch does for pinned memory, so that all of that memory is usable."""
    return 1 << (size - 1).bit_length()


def _divide(ranges: list[Range]) -> Iterator[tuple[int, list[Range]]]:
    """Yields the size of each pack, and its parts with their offsets in the pack."""
    parts: list[Range] = []
    used = 0
    for one in ranges:
        end = one.start + one.length
        for start in range(one.start, end, PACK_BYTES):
            length = min(PACK_BYTES, end - start)
            if used + length > PACK_BYTES:
                yield used, parts
                parts = []
                used = 0
            parts.append(Range(one.tensor, start, length, offset=used))
            padding = -length % ALIGNMENT
            used += length + padding
    yield used, parts


def _has_only_nccl() -> bool:
    backend = dist.get_backend()
    return "nccl" in backend and "gloo" not in backend


def _mapped_bytes(count: int) -> torch.Tensor:
    """Returns memory that is released to the operating system when freed.

    The heap would retain most of a model-sized block.
    """
    pages = mmap.mmap(-1, max(1, count), access=mmap.ACCESS_COPY)
    with torch.inference_mode(False):
        return torch.frombuffer(pages, dtype=torch.uint8)[:count]


def _size_of(dtype: torch.dtype) -> int:
    return torch.finfo(dtype).bits // 8


def _with_lost_digits(rounded: torch.Tensor, tensor: torch.Tensor) -> torch.Tensor:
    """Restores the precision lost by rounding to the exchanged dtype.

    Otherwise, a model in a wider dtype would lose small updates.
    """
    new = rounded.to(tensor)
    old = tensor.to(rounded.dtype).to(tensor.dtype)
    lost = tensor - old
    # The rounding error of a much larger value, or of a NaN, is meaningless for the new value.
    is_meaningful = lost.abs() <= new.abs() * torch.finfo(rounded.dtype).eps
    restored = torch.where(is_meaningful, new + lost, new)
    return torch.where(new == old, tensor, restored)
