"""The only module that touches private members of PyTorch.

Any release may rename them, so each is also listed in ``private_members.py``, which has it checked
before the first step.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Callable

import torch

if TYPE_CHECKING:
    from torch.optim.lr_scheduler import ChainedScheduler, LRScheduler, SequentialLR
    from torch.utils.data import DataLoader


def local_tensor(tensor: torch.Tensor) -> torch.Tensor:
    """Returns this rank's part of a DTensor, or any other tensor as it is."""
    return getattr(tensor, "_local_tensor", tensor)


def tensor_version(tensor: torch.Tensor) -> int:
    """Returns a number that grows whenever the tensor is modified in place."""
    return tensor._version


def cuda_device_count() -> int:
    """Returns the number of devices that the CUDA runtime reports."""
    return torch._C._cuda_getDeviceCount()


def dataset_kind(loader: DataLoader) -> int:
    """Returns the constant with which a loader tells map-style datasets from iterable ones."""
    return loader._dataset_kind


def tree_map(function: Callable[..., object], *trees: object) -> object:
    """Applies a function to each leaf of nested lists, tuples and dictionaries."""
    return torch.utils._pytree.tree_map(function, *trees)


def inner_schedulers(scheduler: SequentialLR | ChainedScheduler) -> Sequence[LRScheduler]:
    """Returns the schedulers that a composite scheduler consists of."""
    return scheduler._schedulers


def milestones(scheduler: SequentialLR) -> Sequence[int]:
    """Returns the steps at which the next of the inner schedulers takes over."""
    return scheduler._milestones
