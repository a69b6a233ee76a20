"""Host memory for tensors that the engine cannot average in place."""
from __future__ import annotations

from typing import Sequence

import torch


class Staging:
    """Copies tensors that are on a device, not in row-major order, or not of the type that is exchanged.

    :param types: the type in which each tensor is exchanged
    """

    def __init__(self, types: Sequence[torch.dtype]) -> None:
        self._types = types
        self._staged: dict[int, tuple[torch.Tensor, torch.Tensor]] = {}

    def load(self, tensors: Sequence[torch.Tensor | None]) -> list[torch.Tensor | None]:
        """Returns each tensor in host memory: itself, or a copy. None stays None."""
        self._staged = {i: (t, self._host(i, t)) for i, t in enumerate(tensors)
                        if t is not None and (t.device.type != "cpu" or not t.is_contiguous() or t.dtype != self._types[i])}
        for tensor, host in self._staged.values():
            host.copy_(tensor, non_blocking=tensor.is_cuda)
        self._synchronize()
        return [self._staged[i][1] if i in self._staged else t for i, t in enumerate(tensors)]

    def store(self) -> None:
        """Copies back what the last ``load`` has copied."""
        for tensor, host in self._staged.values():
            is_rounded = torch.promote_types(tensor.dtype, host.dtype) != host.dtype
            tensor.copy_(_with_lost_digits(host, tensor) if is_rounded else host, non_blocking=tensor.is_cuda)
        self._synchronize()

    def _host(self, index: int, tensor: torch.Tensor) -> torch.Tensor:
        """Page-locked memory for a tensor on a GPU, which is much faster to copy. It is reused."""
        if index in self._staged:
            return self._staged[index][1]
        return torch.empty(tensor.shape, dtype=self._types[index], device="cpu", pin_memory=tensor.is_cuda)

    def _synchronize(self) -> None:
        for device in {tensor.device for tensor, _ in self._staged.values() if tensor.is_cuda}:
            torch.cuda.synchronize(device)


def _with_lost_digits(host: torch.Tensor, tensor: torch.Tensor) -> torch.Tensor:
    """Adds what rounding to the exchanged type has removed. Otherwise, a model that was converted to a wider type loses small steps."""
    new, old = host.to(tensor), tensor.to(host.dtype).to(tensor.dtype)
    lost = tensor - old
    # The digits of a much larger value, or of a NaN, mean nothing for the new one.
    return torch.where(new == old, tensor, torch.where(lost.abs() <= new.abs() * torch.finfo(host.dtype).eps, new + lost, new))
