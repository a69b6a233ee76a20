"""The only module that touches private members of PyTorch.

Any release may rename them, so each is also listed in ``private_members.py``, which has it checked
before the first step.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Callable

import torch

if TYPE_CHECKING:
    from torch.optim.lr_scheduler import LRScheduler, SequentialLR
    from torch.utils.data import DataLoader


# The attributes in which torch.compile and activation checkpointing keep the wrapped module.
WRAPPED_MODULE_KEYS = ("_orig_mod", "_checkpoint_wrapped_module")

# The attributes in which the wrappers of accelerate, Lightning, DeepSpeed, SAM and timm's Lookahead
# keep the optimizer.
WRAPPED_OPTIMIZER_KEYS = ("optimizer", "_optimizer", "base_optimizer", "_base_optimizer")

# The attributes that FSDP1 sets on its parameters.
FSDP1_MARKS = ("_is_flat_param", "_fsdp_flattened")

# A module's direct members by name. Steps read them for each tensor, so these are fast getters.
own_modules = attrgetter("_modules")
own_parameters = attrgetter("_parameters")
own_buffers = attrgetter("_buffers")
non_persistent_buffer_names = attrgetter("_non_persistent_buffers_set")


def uncompiled(module: torch.nn.Module) -> torch.nn.Module | None:
    """Returns the module inside a result of ``torch.compile``, and ``None`` for any other."""
    return getattr(module, "_orig_mod", None)


def register_load_pre_hook(
    module: torch.nn.Module, hook: Callable[..., None]
) -> torch.utils.hooks.RemovableHandle:
    """Has ``load_state_dict`` call ``hook(module, state, prefix, ...)`` before each load."""
    return torch.nn.Module._register_load_state_dict_pre_hook(module, hook, with_module=True)


def copy_each(targets: list[torch.Tensor], sources: list[torch.Tensor]) -> None:
    """Copies many tensors with few kernels. Check :func:`can_copy_each` first."""
    torch._foreach_copy_(targets, sources)


def can_copy_each() -> bool:
    return hasattr(torch, "_foreach_copy_")  # since PyTorch 2.1


def add_each(
    targets: list[torch.Tensor] | tuple[torch.Tensor, ...], addends: list[torch.Tensor] | list[int]
) -> None:
    """Adds to many tensors in place, with few kernels."""
    torch._foreach_add_(targets, addends)


@contextlib.contextmanager
def nondeterministic_algorithms() -> Iterator[None]:
    """Suspends ``torch.use_deterministic_algorithms``."""
    is_deterministic = torch.are_deterministic_algorithms_enabled()
    only_warns = torch.is_deterministic_algorithms_warn_only_enabled()
    try:
        torch._C._set_deterministic_algorithms(False)
        yield
    finally:
        torch._C._set_deterministic_algorithms(is_deterministic, warn_only=only_warns)


def sparse_values(tensor: torch.Tensor) -> torch.Tensor:
    """Returns the stored elements of a sparse tensor, even if it is not coalesced."""
    return tensor._values()


def local_tensor(tensor: torch.Tensor) -> torch.Tensor:
    """Returns this rank's part of a DTensor, or any other tensor as it is."""
    return getattr(tensor, "_local_tensor", tensor)


def tensor_version(tensor: torch.Tensor) -> int:
    """Returns a number that grows whenever the tensor is modified in place."""
    return tensor._version


def multiply_each(tensors: list[torch.Tensor], factor: torch.Tensor | float) -> None:
    """Multiplies many tensors in place, with few kernels."""
    torch._foreach_mul_(tensors, factor)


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
