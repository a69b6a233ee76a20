"""The optimizers of a model. Their state stays local, and is modified only to repair it after a NaN."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Callable

import torch

from ._shards import is_distributed

# The attributes in which the wrappers of accelerate, Lightning, DeepSpeed, SAM and timm's Lookahead keep the optimizer.
INNER = ("optimizer", "_optimizer", "base_optimizer", "_base_optimizer")

# Training can restart if the state under these keys is zeroed. Other keys may hold a copy of the weights.
RESETTABLE = {
    # torch.optim and torchao
    "step",
    "momentum_buffer",
    "exp_avg",
    "exp_avg_sq",
    "max_exp_avg_sq",
    "mu_product",
    "exp_inf",
    "sum",
    "square_avg",
    "acc_delta",
    "grad_avg",
    "prev",
    "step_size",
    "ax",
    "eta",
    "mu",
    "row_var",
    "col_var",
    "variance",
    # transformers' Adafactor
    "exp_avg_sq_row",
    "exp_avg_sq_col",
    "RMS",
    # bitsandbytes. An 8-bit value is qmap[state] * absmax. qmap[0] is about -1, so it is the zero in absmax that resets the value.
    "state1",
    "state2",
    "absmax1",
    "absmax2",
    "max1",
    "max2",
    "new_max1",
    "new_max2",
    "gnorm_vec",
    "unorm_vec",
}

# The constant lookup tables of bitsandbytes, which all parameters share.
TABLES = {"qmap1", "qmap2"}

# State is a copy of the weights if its distance from them is below this fraction of their norm. That of a moment is about 1 or more.
COPY_DISTANCE = 0.5

PLAIN = (torch.Tensor, torch.nn.Parameter)


class Optimizers:
    """The optimizers of a model.

    Args:
        optimizers: One optimizer, a list of them, or ``None``.
        parameters: The model's parameters by name.
    """

    def __init__(self, optimizers: Any, parameters: Mapping[str, torch.Tensor]) -> None:
        listed = (
            optimizers
            if isinstance(optimizers, (list, tuple))
            else []
            if optimizers is None
            else [optimizers]
        )
        self._optimizers = [_unwrap(one) for one in listed]
        names = {_identity(parameter): name for name, parameter in parameters.items()}
        tensors = [
            tensor
            for one in self._optimizers
            for group in one.param_groups
            for tensor in group["params"]
        ]
        #: the names of the parameters that an optimizer updates
        self.trained = {
            names[_identity(tensor)] for tensor in tensors if _identity(tensor) in names
        }
        #: tensors that an optimizer updates but that are not part of the model
        self.foreign = [tensor for tensor in tensors if _identity(tensor) not in names]

    def repair(self, in_any_rank: Callable[[bool], bool] = bool) -> None:
        """Zeroes the state of each optimizer that has a non-finite value. That includes the step counts, for Adam's bias correction.

        Args:
            in_any_rank: Combines the findings of an island's ranks, each of which may hold only a shard of the state.
        """
        for optimizer in self._optimizers:
            entries = [(state, key) for state, key in _entries(optimizer) if key in RESETTABLE]
            if not in_any_rank(any(_has_nan(state[key]) for state, key in entries)):
                continue
            for state, key in entries:
                if isinstance(state[key], (int, float)):
                    state[key] = type(state[key])(0)
                for tensor in _plain_tensors(state[key]):
                    tensor.zero_()

    def unrepaired(self) -> list[str]:
        """Returns the names of the optimizers whose state is not finite, or cannot be read. Call it after :meth:`repair`."""
        names = set()
        for optimizer in self._optimizers:
            tensors = [
                state[key]
                for state, key in _entries(optimizer)
                if isinstance(state[key], torch.Tensor)
            ]
            if any(_has_nan(tensor) or not _plain_tensors(tensor) for tensor in tensors):
                names.add(type(optimizer).__qualname__)
        return sorted(names)

    def weight_copies(self) -> list[str]:
        """Describes the state that holds a copy of the weights, such as that of schedule-free optimizers and Lookahead."""
        return [
            f"'{key}' of {type(optimizer).__qualname__}"
            for optimizer in self._optimizers
            for key in _keys_of_copies(optimizer)
        ]


def _entries(optimizer: torch.optim.Optimizer) -> Iterator[tuple[dict[str, Any], str]]:
    optimizer = _holder_of_state(optimizer)
    yield from (
        (state, key)
        for state in getattr(optimizer, "state", {}).values()
        if isinstance(state, dict)
        for key in state
    )
    yield from (
        (group, "step") for group in optimizer.param_groups if "step" in group
    )  # as in Apex


def _holder_of_state(optimizer: torch.optim.Optimizer) -> torch.optim.Optimizer:
    return getattr(
        optimizer, "optim", optimizer
    )  # ZeroRedundancyOptimizer keeps this rank's state there


def _keys_of_copies(optimizer: torch.optim.Optimizer) -> list[str]:
    """Reads only unknown state with the shape of its weight, so the usual optimizers never wait for the GPU here."""
    distances: dict[str, float] = defaultdict(float)
    norms: dict[str, float] = defaultdict(float)
    for weight, state in getattr(_holder_of_state(optimizer), "state", {}).items():
        if not isinstance(state, dict):
            continue
        for key in state.keys() - RESETTABLE - TABLES:
            for tensor, own in zip(_plain_tensors(state[key]), _plain_tensors(weight)):
                if tensor.shape == own.shape:
                    distances[key] += float(torch.dist(tensor.to(own), own))
                    norms[key] += float(own.norm())
    return [key for key in norms if distances[key] < COPY_DISTANCE * norms[key]]


def _plain_tensors(value: object) -> list[torch.Tensor]:
    """Returns the tensors that store a value. An unknown subclass has none, because it may lack the operators that a repair needs."""
    if not isinstance(value, torch.Tensor):
        return []
    tensor = _local(value)
    if type(tensor) in PLAIN:
        return [tensor.detach()]
    if hasattr(tensor, "codes") and hasattr(tensor, "scale"):
        return [
            tensor.codes,
            tensor.scale,
        ]  # a quantized moment of torchao, which starts with zeros in both
    return []


def _has_nan(value: object) -> bool:
    """An infinity counts too. Codes of one byte are skipped, because float8 has no ``isfinite``, and their scale shows the NaN."""
    return not all(
        tensor.isfinite().all() for tensor in _plain_tensors(value) if tensor.element_size() > 1
    )


def _local(tensor: Any) -> torch.Tensor:
    """Returns the elements that this process stores."""
    if is_distributed(tensor):
        return tensor._local_tensor
    return tensor._values() if tensor.is_sparse else tensor


def _unwrap(optimizer: Any) -> Any:
    for attribute in INNER:
        inner = getattr(optimizer, attribute, None)
        if inner is not optimizer and hasattr(inner, "param_groups"):
            return _unwrap(inner)
    if not hasattr(optimizer, "param_groups"):
        raise TypeError(
            f"Expected the optimizer to be a torch.optim.Optimizer, but got {type(optimizer).__name__}."
        )
    return optimizer


def _identity(tensor: torch.Tensor) -> Any:
    """Identifies a tensor by its memory, which ``p.detach().float()`` shares with a float32 ``p``. On MPS, the address is not enough."""
    is_plain = type(tensor) in PLAIN and tensor.layout == torch.strided and not tensor.is_meta
    return (
        (tensor.device, tensor.data_ptr(), tensor.storage_offset(), tensor.shape)
        if is_plain and tensor.numel()
        else id(tensor)
    )
