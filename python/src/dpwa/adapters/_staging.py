"""Host memory for tensors that the engine cannot average in place."""
from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import torch

from .._native.callback import Range


class Staging:
    """Copies ranges of tensors that are on a device, not in row-major order, or not of the type that is exchanged.

    :param types: the type in which each tensor is exchanged
    """

    def __init__(self, types: Sequence[torch.dtype]) -> None:
        self._types = types
        self._hosts: dict[int, torch.Tensor] = {}
        self._loaded: Mapping[int, torch.Tensor | None] = {}
        self._staged: dict[int, torch.Tensor] = {}

    def load(self, tensors: Mapping[int, torch.Tensor | None], ranges: Sequence[Range]) -> dict[int, torch.Tensor | None]:
        """Returns each tensor in host memory: itself, or a copy in which only the ranges are valid. None stays None."""
        # The references keep the memory while the engine uses it.
        self._loaded = tensors
        self._staged = {i: t for i, t in tensors.items()
                        if t is not None and not (t.is_cpu and t.is_contiguous() and t.dtype == self._types[i])}
        for index in self._hosts.keys() & tensors.keys() - self._staged.keys():
            del self._hosts[index]
        for index in self._staged.keys() - self._hosts.keys():
            self._hosts[index] = _host(self._staged[index], self._types[index])
        for live, host in self._parts(ranges):
            host.copy_(live, non_blocking=live.is_cuda)
        self._synchronize()
        return {i: self._hosts.get(i, t) for i, t in tensors.items()}

    def store(self, ranges: Sequence[Range]) -> None:
        """Copies back ranges that the last ``load`` has covered."""
        for live, host in self._parts(ranges):
            is_rounded = torch.promote_types(live.dtype, host.dtype) != host.dtype
            live.copy_(_with_lost_digits(host, live) if is_rounded else host, non_blocking=live.is_cuda)
        self._synchronize()

    def free(self) -> None:
        self._hosts, self._loaded, self._staged = {}, {}, {}

    def _parts(self, ranges: Sequence[Range]) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
        for index, start, length in ranges:
            if index in self._staged:
                size = self._hosts[index].element_size()
                yield from _blocks(self._staged[index], self._hosts[index], start // size, (start + length) // size)

    def _synchronize(self) -> None:
        for device in {tensor.device for tensor in self._staged.values() if tensor.is_cuda}:
            torch.cuda.synchronize(device)


def _host(tensor: torch.Tensor, dtype: torch.dtype) -> torch.Tensor:
    """Allocates host memory; for a tensor on a GPU, page-locked memory, which is much faster to copy."""
    # A tensor that is created in inference mode cannot be written after it.
    with torch.inference_mode(False):
        return torch.empty(tensor.shape, dtype=dtype, device="cpu", pin_memory=tensor.is_cuda)


def _blocks(live: torch.Tensor, host: torch.Tensor, start: int, end: int) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    """Yields views of both tensors that cover exactly the elements from `start` to `end` in row-major order."""
    if end - start == live.numel():
        yield live, host
    elif live.is_contiguous():
        yield live.view(-1)[start:end], host.view(-1)[start:end]
    else:
        # There is no flat view, so the range is the end of a row, whole rows, and the beginning of a row.
        width = live.numel() // len(live)
        while start < end:
            row, offset = divmod(start, width)
            if offset == 0 and (rows := (end - start) // width):
                yield live[row:row + rows], host[row:row + rows]
                start += rows * width
            else:
                count = min(width - offset, end - start)
                yield from _blocks(live[row], host[row], offset, offset + count)
                start += count


def _with_lost_digits(host: torch.Tensor, tensor: torch.Tensor) -> torch.Tensor:
    """Adds what rounding to the exchanged type has removed. Otherwise, a model that was converted to a wider type loses small steps."""
    new, old = host.to(tensor), tensor.to(host.dtype).to(tensor.dtype)
    lost = tensor - old
    # The digits of a much larger value, or of a NaN, mean nothing for the new one.
    return torch.where(new == old, tensor, torch.where(lost.abs() <= new.abs() * torch.finfo(host.dtype).eps, new + lost, new))
