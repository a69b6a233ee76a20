"""Locates the state of PyTorch optimizers. The optimizer owns its state: this module never creates, converts or moves it."""
from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import torch

from ..worker import StateKey

# The attributes in which the wrappers of accelerate, Lightning, DeepSpeed and SAM keep the optimizer.
INNER = ("optimizer", "_optimizer", "base_optimizer")


class Optimizers:
    """The optimizers of a model.

    Args:
        optimizers: One optimizer, a list of them, or ``None``.
        parameters: The model's parameters by name.
    """

    def __init__(self, optimizers: Any, parameters: Mapping[str, torch.Tensor]) -> None:
        #: tensors that an optimizer updates but that are not part of the model
        self.foreign: list[torch.Tensor] = []
        self._trained: dict[str, tuple[Any, dict[str, Any], torch.Tensor]] = {}
        self._keys: dict[str, list[StateKey]] = {}
        self._numbers: dict[StateKey, tuple[dict[str, Any], torch.Tensor, float]] = {}
        names = {_identity(parameter): name for name, parameter in parameters.items()}
        for optimizer in optimizers if isinstance(optimizers, (list, tuple)) else [] if optimizers is None else [optimizers]:
            optimizer = _unwrap(optimizer)
            for group in optimizer.param_groups:
                for tensor in group["params"]:
                    if _identity(tensor) in names:
                        self._trained.setdefault(names[_identity(tensor)], (optimizer, group, tensor))
                    else:
                        self.foreign.append(tensor)

    def describe(self, name: str) -> dict[str, Any]:
        """Returns the ``ModelTensor`` fields from which the engine derives a parameter's optimizer state."""
        if name not in self._trained:
            return {}
        optimizer, group, _ = self._trained[name]
        options = [option for option, value in group.items() if isinstance(value, (int, float)) and value]
        return {"optimizer": _name(optimizer), "optimizer_options": options}

    def exchange(self, keys: Sequence[StateKey]) -> None:
        """Records the state entries that the engine has selected for exchange."""
        for key in keys:
            self._keys.setdefault(key.parameter, []).append(key)

    def load(self, keys: Sequence[StateKey], parameters: Mapping[str, torch.Tensor]) -> list[torch.Tensor | None]:
        """Returns a tensor for each key, or ``None`` for every key of a parameter that currently has no state."""
        self._numbers = {}
        states = {name: self._state(name, parameters[name]) for name in {key.parameter for key in keys} if name in parameters}
        return [self._tensor(state, key) if (state := states.get(key.parameter)) else None for key in keys]

    def store(self, keys: Iterable[StateKey]) -> None:
        """Writes back the Python scalars that the engine has changed."""
        for key in self._numbers.keys() & keys:
            state, tensor, loaded = self._numbers[key]
            if tensor.item() != loaded:
                state[key.key] = type(state[key.key])(tensor.item())

    def unusable(self, parameters: Mapping[str, torch.Tensor]) -> list[str]:
        """Returns the names of subclasses whose state differs from that of their base class."""
        names = set()
        for name in self._keys.keys() & parameters.keys():
            kind = type(self._trained[name][0])
            if (not kind.__module__.startswith("torch.optim") and self._state(name, parameters[name]) is None
                    and any(isinstance(value, torch.Tensor) for value in self._any_state(name, parameters[name]).values())):
                names.add(kind.__qualname__)
        return sorted(names)

    def _any_state(self, name: str, parameter: torch.Tensor) -> dict[str, Any]:
        optimizer, _, trained = self._trained[name]
        # optimizer.state is a defaultdict, and load_state_dict replaces it.
        return optimizer.state.get(parameter) or optimizer.state.get(trained) or {}

    def _state(self, name: str, parameter: torch.Tensor) -> dict[str, Any] | None:
        state = self._any_state(name, parameter)
        return state if all(_fits(state.get(key.key), key, parameter) for key in self._keys[name]) else None

    def _tensor(self, state: dict[str, Any], key: StateKey) -> torch.Tensor:
        value = state[key.key]
        if isinstance(value, torch.Tensor):
            return value.detach()
        # Some optimizers count their steps in an int.
        tensor = torch.tensor(value, dtype=torch.float32, device="cpu")
        self._numbers[key] = state, tensor, tensor.item()
        return tensor


def _unwrap(optimizer: Any) -> Any:
    for attribute in INNER:
        inner = getattr(optimizer, attribute, None)
        if inner is not optimizer and hasattr(inner, "param_groups"):
            return _unwrap(inner)
    if not hasattr(optimizer, "param_groups"):
        raise TypeError(f"Expected the optimizer to be a torch.optim.Optimizer, but got {type(optimizer).__name__}.")
    return optimizer


def _name(optimizer: Any) -> str:
    """Returns the name of the ``torch.optim`` class that an optimizer derives from. Another package's AdamW may keep different state."""
    for kind in type(optimizer).__mro__:
        if kind.__module__.startswith("torch.optim") and kind is not torch.optim.Optimizer:
            return kind.__name__
    return f"{type(optimizer).__module__}.{type(optimizer).__qualname__}"


def _identity(tensor: torch.Tensor) -> Any:
    """Identifies a tensor by its memory, which ``p.detach().float()`` shares with a float32 ``p``. On MPS, the address is not enough."""
    is_plain = type(tensor) in (torch.Tensor, torch.nn.Parameter) and tensor.layout == torch.strided and not tensor.is_meta
    return (tensor.device, tensor.data_ptr(), tensor.storage_offset(), tensor.shape) if is_plain and tensor.numel() else id(tensor)


def _fits(value: Any, key: StateKey, parameter: torch.Tensor) -> bool:
    if not isinstance(value, torch.Tensor):
        return key.is_number and isinstance(value, (int, float))
    if key.is_number:
        return value.dim() == 0
    return value.shape == parameter.shape and value.layout == torch.strided and value.is_floating_point()
