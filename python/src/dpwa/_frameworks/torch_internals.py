"""The only module that touches private members of PyTorch.

Any release may rename them, so each is also listed in ``private_members.py``, which has it checked
before the first step.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Callable

import torch

if TYPE_CHECKING:
    from torch.optim.lr_scheduler import LRScheduler, SequentialLR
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


#: The attribute in which a ``DataLoader`` with persistent workers keeps its iterator.
LOADER_ITERATOR = "_iterator"


def make_map_style(loader: DataLoader) -> None:
    """Makes a loader that was created for a stream index its dataset instead of iterating."""
    map_style: DataLoader = torch.utils.data.DataLoader(torch.utils.data.Dataset())
    vars(loader)["_dataset_kind"] = map_style._dataset_kind


def tree_map(function: Callable[..., object], *trees: object) -> object:
    """Applies a function to each leaf of nested lists, tuples and dictionaries."""
    return torch.utils._pytree.tree_map(function, *trees)


def is_new_scheduler(scheduler: object) -> bool:
    """Returns whether a scheduler has only taken the step that its constructor takes."""
    return getattr(scheduler, "_step_count", None) == 1


def last_rates(scheduler: object) -> Sequence[float]:
    """Returns the learning rates that a scheduler has last computed, if it records them."""
    return getattr(scheduler, "_last_lr", ())


def last_rates_in_state(state: dict[str, Sequence[float]]) -> Sequence[float]:
    """Returns the :func:`last_rates` from a scheduler's ``state_dict``."""
    return state.get("_last_lr", ())


def inner_schedulers(scheduler: LRScheduler) -> Sequence[LRScheduler]:
    """Returns the schedulers that a composite scheduler consists of. Others have none."""
    return getattr(scheduler, "_schedulers", ())


def milestones(scheduler: SequentialLR) -> Sequence[int]:
    """Returns the steps at which the next of the inner schedulers takes over."""
    return scheduler._milestones
