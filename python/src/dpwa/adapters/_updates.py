"""Updates of single elements on a device, ``x[i] = scale * x[i] + offset``; see ``DPWA_UPDATE`` in dpwa.h."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import torch

from ._shards import Shard


class Update(NamedTuple):
    """The entries for one tensor."""

    shard: Shard
    start: int  #: the element of the whole tensor from which the indices count
    entries: (
        torch.Tensor
    )  #: int32, with a row for each entry: the index, and the bits of the float32 scale and offset


def apply_updates(updates: Sequence[Update]) -> None:
    """Queues the kernels without waiting for the device: two for each tensor, three for a shard, and a few for each dtype."""
    groups: dict[tuple[torch.dtype, bool], list[Update]] = {}
    for one in updates:
        if one.shard.values.numel():
            groups.setdefault((one.shard.values.dtype, one.shard.is_whole), []).append(one)
    with _allowing_put():
        for (dtype, is_whole), group in groups.items():
            _apply(group, dtype, is_whole)


def _apply(updates: list[Update], dtype: torch.dtype, is_whole: bool) -> None:
    tensors, counts = [one.shard.values for one in updates], [len(one.entries) for one in updates]
    entries = torch.cat([one.entries for one in updates])
    _, scales, offsets = entries.view(torch.float32).unbind(1)
    wanted = entries[:, 0].long()
    indices = wanted.split(counts)
    if any(shifts := [one.start - one.shard.first for one in updates]):
        torch._foreach_add_(indices, shifts)

    # Selecting a shard's own entries would wait for the device. Instead, the other entries add 0 to some element of the shard.
    if not is_whole:
        indices = tuple(own % tensor.numel() for own, tensor in zip(indices, tensors))

    # take and put_ count in row-major order, whatever the strides are.
    old = torch.cat([tensor.take(own) for tensor, own in zip(tensors, indices)])
    new = torch.addcmul(offsets, scales, old)
    if not is_whole:
        new = torch.where(torch.cat(indices) == wanted, new - old, 0)
    for tensor, own, values in zip(tensors, indices, new.to(dtype).split(counts)):
        tensor.put_(own, values, accumulate=not is_whole)


@contextlib.contextmanager
def _allowing_put() -> Iterator[None]:
    """PyTorch's deterministic mode rejects ``put_``, because indices may repeat. Here, no element is changed twice."""
    is_deterministic, only_warns = (
        torch.are_deterministic_algorithms_enabled(),
        torch.is_deterministic_algorithms_warn_only_enabled(),
    )
    try:
        torch._C._set_deterministic_algorithms(False)
        yield
    finally:
        torch._C._set_deterministic_algorithms(is_deterministic, warn_only=only_warns)
