"""The optimizers of a model.

Their state is never sent to peers. It matters to Dpwa in two cases: a NaN in it would return after
the model has been restored, and a copy of the weights in it can undo the averaging.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import Any, Callable, cast

import torch

from .._frameworks import torch_internals
from .._process.options import as_list
from .shards import PLAIN_TYPES, has_plain_memory, is_distributed

# Training can restart if the state under these keys is zeroed. Other keys may hold a copy of the
# weights.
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
    # bitsandbytes. An 8-bit value is qmap[state] * absmax. qmap[0] is about -1, so it is the zero
    # in absmax that resets the value.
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

# State is a copy of the weights if its distance from them is below this fraction of their norm.
# That of a moment is about 1 or more.
COPY_DISTANCE = 0.5

# The keys under which schedule-free optimizers and Lookahead keep the weights that they pull the
# model towards.
KNOWN_COPIES = ("z", "slow_buffer", "lookahead_slow_buff")


class Optimizers:
    """The optimizers of a model.

    Args:
        optimizers: One optimizer, a list of them, or ``None``.
        parameters: The model's parameters by name.
    """

    def __init__(self, optimizers: object, parameters: Mapping[str, torch.Tensor]) -> None:
        #: the optimizers inside all wrappers
        self.all = [_innermost(one) for one in as_list(optimizers)]
        #: the names of the parameters that an optimizer updates
        self.trained: set[str] = set()
        #: tensors that an optimizer updates but that are not part of the model
        self.foreign: list[torch.Tensor] = []

        names = {memory_of(parameter): name for name, parameter in parameters.items()}
        for tensor in self.parameters():
            name = names.get(memory_of(tensor))
            if name is None:
                self.foreign.append(tensor)
            else:
                self.trained.add(name)

    def parameters(self) -> list[torch.Tensor]:
        """Returns the tensors that the optimizers have now."""
        groups = [group for optimizer in self.all for group in optimizer.param_groups]
        return [tensor for group in groups for tensor in group["params"]]

    def repair(self, in_any_rank: Callable[[bool], bool] = bool) -> None:
        """Zeroes the state of each optimizer that has a non-finite value.

        That includes the step counts, for Adam's bias correction.

        Args:
            in_any_rank: Combines the findings of an island's ranks, each of which may hold only a
                shard of the state.
        """
        for optimizer in self.all:
            entries = [(state, key) for state, key in _entries(optimizer) if key in RESETTABLE]
            is_damaged = in_any_rank(any(_has_nan(state[key]) for state, key in entries))
            if not is_damaged:
                continue
            for state, key in entries:
                if isinstance(state[key], (int, float)):
                    state[key] = type(state[key])(0)
                for tensor in _plain_tensors(state[key]):
                    tensor.zero_()

    def unrepaired(self) -> list[str]:
        """Returns the names of the optimizers whose state is not finite, or cannot be read.

        Call it after :meth:`repair`.
        """
        names = set()
        for optimizer in self.all:
            tensors = [
                state[key]
                for state, key in _entries(optimizer)
                if isinstance(state[key], torch.Tensor)
            ]
            if any(_has_nan(tensor) or not _plain_tensors(tensor) for tensor in tensors):
                names.add(type(optimizer).__qualname__)
        return sorted(names)

    def weight_copies(self) -> list[str]:
        """Describes all state whose values look like a copy of the weights.

        This is a guess, which is good enough for a warning. Only :func:`known_weight_copies` are
        ever overwritten.
        """
        return [
            f"'{key}' of {type(optimizer).__qualname__}"
            for optimizer in self.all
            for key in _keys_of_copies(optimizer)
        ]


def known_weight_copies(
    optimizers: Iterable[torch.optim.Optimizer],
) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    """Yields each copy that schedule-free optimizers and Lookahead keep, with its weight."""
    for optimizer in optimizers:
        for weight, state in _states(optimizer):
            for copy in map(state.get, KNOWN_COPIES):
                if isinstance(copy, torch.Tensor) and copy.shape == weight.shape:
                    yield copy, weight


def _states(optimizer: torch.optim.Optimizer) -> Iterator[tuple[torch.Tensor, dict[str, Any]]]:
    """Yields each weight with its state, and skips anything else that an optimizer keeps there."""
    for weight, state in getattr(optimizer, "state", {}).items():
        if isinstance(state, dict):
            yield weight, state


def _entries(optimizer: torch.optim.Optimizer) -> Iterator[tuple[dict[str, Any], str]]:
    """Yields the dictionary and the key of each value of the state."""
    holder = _holder_of_state(optimizer)
    for _, state in _states(holder):
        for key in state:
            yield state, key
    # Apex counts the steps in the parameter groups.
    for group in holder.param_groups:
        if "step" in group:
            yield group, "step"


def _holder_of_state(optimizer: torch.optim.Optimizer) -> torch.optim.Optimizer:
    # ZeroRedundancyOptimizer keeps this rank's state in an inner optimizer.
    return getattr(optimizer, "optim", optimizer)


def _keys_of_copies(optimizer: torch.optim.Optimizer) -> list[str]:
    """Returns the keys of the state that is close to the weights.

    It reads only unknown state with the shape of its weight, so the usual optimizers never wait
    for the GPU here.
    """
    distances: dict[str, float] = defaultdict(float)
    norms: dict[str, float] = defaultdict(float)
    for weight, state in _states(_holder_of_state(optimizer)):
        for key in state.keys() - RESETTABLE - TABLES:
            for tensor, own in zip(_plain_tensors(state[key]), _plain_tensors(weight)):
                if tensor.shape == own.shape:
                    distances[key] += float(torch.dist(tensor.to(own), own))
                    norms[key] += float(own.norm())
    return [key for key in norms if distances[key] < COPY_DISTANCE * norms[key]]


def _plain_tensors(value: object) -> list[torch.Tensor]:
    """Returns the tensors that store a value.

    An unknown subclass has none, because it may lack the operators that a repair needs.
    """
    if not isinstance(value, torch.Tensor):
        return []
    tensor = _local(value)
    if type(tensor) in PLAIN_TYPES:
        return [tensor.detach()]
    if hasattr(tensor, "codes") and hasattr(tensor, "scale"):
        # This is a quantized moment of torchao, which starts with zeros in both.
        return [tensor.codes, tensor.scale]
    return []


def _has_nan(value: object) -> bool:
    """Returns whether a value has a NaN or an infinity.

    Codes of one byte are skipped, because float8 has no ``isfinite``, and their scale shows the
    NaN.
    """
    return not all(
        tensor.isfinite().all() for tensor in _plain_tensors(value) if tensor.element_size() > 1
    )


def _local(tensor: torch.Tensor) -> torch.Tensor:
    """Returns the elements that this process stores."""
    if is_distributed(tensor):
        return torch_internals.local_tensor(tensor)
    if tensor.is_sparse:
        return torch_internals.sparse_values(tensor)
    return tensor


def _innermost(optimizer: object) -> torch.optim.Optimizer:
    """Returns the optimizer inside all wrappers, which has the state and the real parameters."""
    for attribute in torch_internals.WRAPPED_OPTIMIZER_KEYS:
        inner = getattr(optimizer, attribute, None)
        if inner is not optimizer and hasattr(inner, "param_groups"):
            return _innermost(inner)
    if not hasattr(optimizer, "param_groups"):
        kind = type(optimizer)
        raise TypeError(
            f"{kind.__module__}.{kind.__qualname__} is not a torch.optim.Optimizer. Omit the "
            "argument optimizer, or use dpwa.Training, which accepts any optimizer."
        )
    return cast(torch.optim.Optimizer, optimizer)


def memory_of(tensor: torch.Tensor) -> Hashable:
    """Returns a key that is equal for tensors with the same memory.

    An optimizer may have been given ``p.detach().float()``, which is another object than a float32
    ``p`` but still trains it.
    """
    if not has_plain_memory(tensor):
        return id(tensor)
    # On MPS, the address alone does not identify the memory.
    return tensor.device, tensor.data_ptr(), tensor.storage_offset(), tensor.shape
