"""The optimizers of a model. Their state stays local, and is modified only to repair it after a NaN."""
from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Callable

import torch

from ._shards import is_distributed

# The attributes in which the wrappers of accelerate, Lightning, DeepSpeed, SAM and timm's Lookahead keep the optimizer.
INNER = ("optimizer", "_optimizer", "base_optimizer", "_base_optimizer")

# The keys in the state of torch.optim's optimizers and of transformers' Adafactor. Training can restart if they are zeroed.
# Other keys may hold a copy of the weights.
RESETTABLE = {"step", "momentum_buffer", "exp_avg", "exp_avg_sq", "max_exp_avg_sq", "mu_product", "exp_inf", "sum", "square_avg",
              "acc_delta", "grad_avg", "prev", "step_size", "ax", "eta", "mu", "row_var", "col_var", "variance",
              "exp_avg_sq_row", "exp_avg_sq_col", "RMS"}


class Optimizers:
    """The optimizers of a model.

    Args:
        optimizers: One optimizer, a list of them, or ``None``.
        parameters: The model's parameters by name.
    """

    def __init__(self, optimizers: Any, parameters: Mapping[str, torch.Tensor]) -> None:
        listed = optimizers if isinstance(optimizers, (list, tuple)) else [] if optimizers is None else [optimizers]
        self._optimizers = [_unwrap(one) for one in listed]
        names = {_identity(parameter): name for name, parameter in parameters.items()}
        tensors = [tensor for one in self._optimizers for group in one.param_groups for tensor in group["params"]]
        #: the names of the parameters that an optimizer updates
        self.trained = {names[_identity(tensor)] for tensor in tensors if _identity(tensor) in names}
        #: tensors that an optimizer updates but that are not part of the model
        self.foreign = [tensor for tensor in tensors if _identity(tensor) not in names]

    def repair(self, in_any_rank: Callable[[bool], bool] = bool) -> None:
        """Zeroes the state of each optimizer that has a non-finite value. That includes the step counts, for Adam's bias correction.

        Args:
            in_any_rank: Combines the findings of an island's ranks, each of which may hold only a shard of the state.
        """
        for optimizer in self._optimizers:
            entries = [(state, key) for state, key in _entries(optimizer) if _is_resettable(key, state[key])]
            if not in_any_rank(not all(_is_finite(state[key]) for state, key in entries)):
                continue
            for state, key in entries:
                if isinstance(state[key], torch.Tensor):
                    _local(state[key]).zero_()
                else:
                    state[key] = type(state[key])(0)

    def unsupported(self) -> list[str]:
        """Returns the names of the optimizers whose state has tensors that :meth:`repair` cannot reset."""
        return sorted({type(optimizer).__qualname__ for optimizer in self._optimizers for state, key in _entries(optimizer)
                       if isinstance(state[key], torch.Tensor) and not _is_resettable(key, state[key])})


def _entries(optimizer: Any) -> Iterator[tuple[dict[str, Any], str]]:
    optimizer = getattr(optimizer, "optim", optimizer)  # ZeroRedundancyOptimizer keeps this rank's state there
    yield from ((state, key) for state in getattr(optimizer, "state", {}).values() if isinstance(state, dict) for key in state)
    yield from ((group, "step") for group in optimizer.param_groups if "step" in group)  # as in Apex


def _is_resettable(key: str, value: Any) -> bool:
    """Other subclasses of ``Tensor``, such as quantized moments, may not implement the operators that a repair needs."""
    return key in RESETTABLE and type(value._local_tensor if is_distributed(value) else value) in (torch.Tensor, int, float)


def _is_finite(value: Any) -> bool:
    return not isinstance(value, torch.Tensor) or bool(_local(value).isfinite().all())


def _local(tensor: Any) -> torch.Tensor:
    """Returns the elements that this process stores."""
    return (tensor._local_tensor if is_distributed(tensor) else tensor._values() if tensor.is_sparse else tensor).detach()


def _unwrap(optimizer: Any) -> Any:
    for attribute in INNER:
        inner = getattr(optimizer, attribute, None)
        if inner is not optimizer and hasattr(inner, "param_groups"):
            return _unwrap(inner)
    if not hasattr(optimizer, "param_groups"):
        raise TypeError(f"Expected the optimizer to be a torch.optim.Optimizer, but got {type(optimizer).__name__}.")
    return optimizer


def _identity(tensor: torch.Tensor) -> Any:
    """Identifies a tensor by its memory, which ``p.detach().float()`` shares with a float32 ``p``. On MPS, the address is not enough."""
    is_plain = type(tensor) in (torch.Tensor, torch.nn.Parameter) and tensor.layout == torch.strided and not tensor.is_meta
    return (tensor.device, tensor.data_ptr(), tensor.storage_offset(), tensor.shape) if is_plain and tensor.numel() else id(tensor)
