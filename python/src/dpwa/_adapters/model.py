"""A PyTorch model with its moving averages and optimizers, and its description for the engine."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import torch

from .._frameworks import require_members
from .._native import abi
from .._native.library import ModelTensor
from .averages import MovingAverages
from .names import as_module, named_tensors
from .optimizers import Optimizers
from .shards import is_distributed, is_sharded, problem_in_island

# The made-up addresses of MPS storages begin far above real memory, and are a terabyte apart.
FIRST_METAL_ADDRESS = 1 << 62
METAL_SPACING = 1 << 40


class ModelParts(NamedTuple):
    """The objects that the program has passed to the adapter, with all their wrappers."""

    net: torch.nn.Module | Sequence[torch.nn.Module]
    ema: Sequence[object]
    optimizer: torch.optim.Optimizer | Sequence[torch.optim.Optimizer] | None

    @property
    def nets(self) -> Sequence[torch.nn.Module]:
        return [self.net] if isinstance(self.net, torch.nn.Module) else self.net


class TorchModel:
    """Everything that a worker trains, without wrappers such as DDP and ``torch.compile``."""

    def __init__(self, parts: ModelParts, is_island: bool) -> None:
        # A new PyTorch may lack a private member that Dpwa uses. That must fail now, not in a step.
        require_members(torch, torch.nn.Module(), parts.optimizer)
        self.net = as_module(parts.net)
        require_members(*self.net.modules(), *self.net.parameters())
        self.averages = MovingAverages(parts.ema, self.net)
        parameters = {
            name: tensor
            for name, tensor in self.tensors().items()
            if isinstance(tensor, torch.nn.Parameter)
        }
        self.optimizers = Optimizers(parts.optimizer, parameters)
        self._is_island = is_island

    def tensors(self) -> dict[str, torch.Tensor]:
        """Returns the current tensors. The program may replace any of them between two calls."""
        tensors = named_tensors(self.net)
        for name, get in self.averages.outside.items():
            tensors[name] = get()
        return tensors

    def describe(self) -> list[ModelTensor]:
        """Describes all tensors, so that the engine can select those that it exchanges."""
        tensors = self.tensors()
        descriptions = []
        for name, tensor in tensors.items():
            description = _describe(name, tensor, self.problem_of_shards(tensor))
            if name in self.averages.names:
                description = description._replace(kind=abi.MOVING_AVERAGE)
            descriptions.append(description._replace(has_optimizer=name in self.optimizers.trained))
        foreign = [
            ModelTensor("", abi.FOREIGN, "float32", [tensor.numel()], strides=[1], address=0)
            for tensor in self.optimizers.foreign
        ]
        return _with_metal_addresses(descriptions, tensors.values()) + foreign

    def problem_of_shards(self, tensor: torch.Tensor) -> str | None:
        """Returns why a tensor's sharding prevents averaging, as a phrase that follows its name."""
        if self._is_island and is_distributed(tensor):
            return problem_in_island(tensor)
        if is_sharded(tensor):
            return (
                "is sharded (FSDP or ZeRO-3), but each worker needs the whole model. Only an "
                "island with FSDP2 can shard it"
            )
        return None


def describe_tensors(tensors: dict[str, torch.Tensor]) -> list[ModelTensor]:
    """Describes the tensors of a model that is not training."""
    descriptions = [
        _describe(name, tensor, "is sharded" if is_sharded(tensor) else None)
        for name, tensor in tensors.items()
    ]
    return _with_metal_addresses(descriptions, tensors.values())


def _describe(name: str, tensor: torch.Tensor, problem_of_shards: str | None) -> ModelTensor:
    description = ModelTensor(
        name,
        kind=abi.PARAMETER if isinstance(tensor, torch.nn.Parameter) else abi.BUFFER,
        type=_type_of(tensor),
        shape=tensor.shape,
        strides=tensor.shape,  # a placeholder, like the address
        address=0,
        is_frozen=not tensor.requires_grad,
        problem=problem_of_shards or _problem_of_storage(tensor),
    )
    if description.problem or is_sharded(tensor):
        return description  # it has no plain memory
    return description._replace(strides=tensor.stride(), address=tensor.data_ptr())


def _problem_of_storage(tensor: torch.Tensor) -> str | None:
    if tensor.device.type == "meta":
        return "has no values (it is on the meta device)"
    if tensor.layout != torch.strided:
        return "is sparse"
    return None


def _type_of(tensor: torch.Tensor) -> str:
    # bitsandbytes can pack 4-bit codes into a floating-point type. Their mean would be meaningless,
    # so the engine is told that they are integers.
    if getattr(tensor, "quant_state", None) is not None:
        return "uint8"
    return str(tensor.dtype).removeprefix("torch.")


def _with_metal_addresses(
    descriptions: list[ModelTensor], tensors: Iterable[torch.Tensor]
) -> list[ModelTensor]:
    """Gives each MPS storage its own terabyte of unused addresses.

    The engine detects tied tensors by address. On MPS, the address of a storage is that of a small
    Metal object, so a large tensor would appear to overlap its neighbors.
    """
    starts: dict[int, int] = {}
    moved = []
    for description, tensor in zip(descriptions, tensors):
        if tensor.device.type == "mps" and description.address:
            offset = int(tensor.storage_offset()) * tensor.element_size()
            storage = description.address - offset
            start = starts.setdefault(storage, FIRST_METAL_ADDRESS + len(starts) * METAL_SPACING)
            description = description._replace(address=start + offset)
        moved.append(description)
    return moved
