"""Gives the simulator the weights of a model, in host memory that stays at one address.

A simulation needs only the library that its model uses, so NumPy and PyTorch are imported late.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Callable, Generic, SupportsFloat, TypeVar

from .._native import abi
from .._native.library import STATISTICS, ModelTensor

if TYPE_CHECKING:
    import numpy
    import torch

ModelT = TypeVar("ModelT")


class SimulatedModel(Generic[ModelT]):
    """A program's model, and the memory in which the engine averages its weights."""

    def __init__(self, model: ModelT, tensors: list[ModelTensor], sizes: list[int]) -> None:
        if not tensors:
            raise ValueError("The model has no trainable floating-point weights.")
        self.model = model
        self.tensors = tensors
        memory = [abi.Memory(tensor.address, size) for tensor, size in zip(tensors, sizes)]
        self.memory = (abi.Memory * len(memory))(*memory)
        #: the addresses of the program's own weights, which two workers must not share
        self.addresses = {tensor.address for tensor in tensors}

    def load(self) -> None:
        """Gives the model the engine's weights."""

    def store(self) -> None:
        """Gives the engine the model's weights."""

    def evaluate(self, function: Callable[[ModelT], SupportsFloat]) -> SupportsFloat:
        self.load()
        return function(self.model)

    def share_constants(self, first: dict[str, Any]) -> None:
        """Gives all models the same tensors where the engine does not, such as frozen ones.

        Args:
            first: Those tensors by name. The first model fills it, and the others copy from it.
        """


class _Arrays(SimulatedModel[object]):
    """NumPy arrays, which the engine changes in place."""

    def __init__(self, model: Mapping[str, numpy.ndarray] | numpy.ndarray) -> None:
        from .arrays import describe_arrays, named_arrays

        self._arrays = {
            name: array
            for name, array in named_arrays(model).items()
            if array.size and array.dtype.kind == "f"
        }
        sizes = [array.nbytes for array in self._arrays.values()]
        super().__init__(model, describe_arrays(self._arrays), sizes)

    def store(self) -> None:
        if not isinstance(self.model, Mapping):
            return
        if any(self.model.get(name) is not array for name, array in self._arrays.items()):
            raise ValueError(
                "The step has replaced an array of the model. Update the arrays in place, as in "
                "`weights -= change`."
            )


class _Module(SimulatedModel["torch.nn.Module"]):
    """A PyTorch module. Its weights may have any device and strides, so the engine gets a copy."""

    def __init__(self, model: torch.nn.Module) -> None:
        kinds = _averaged_kinds(model)
        live = {
            name: tensor
            for name, tensor in _tensors_of(model).items()
            if name in kinds and tensor.is_floating_point() and tensor.numel()
        }
        self._copies = {
            name: tensor.detach().to("cpu", copy=True).contiguous() for name, tensor in live.items()
        }
        tensors = [_describe(name, kinds[name], copy) for name, copy in self._copies.items()]
        sizes = [copy.numel() * copy.element_size() for copy in self._copies.values()]
        super().__init__(model, tensors, sizes)
        self.addresses = {tensor.data_ptr() for tensor in live.values()}

    def load(self) -> None:
        live = _tensors_of(self.model)
        for name, values in self._copies.items():
            live[name].data.copy_(values)

    def store(self) -> None:
        live = _tensors_of(self.model)
        for name, tensor in live.items():
            if name not in self._copies and tensor.requires_grad and tensor.numel():
                raise ValueError(
                    f"The parameter '{name}' is trained, but the simulation does not average it. "
                    "It must be a real floating-point tensor, and have requires_grad=True when "
                    "create_worker returns."
                )
        for name, values in self._copies.items():
            values.copy_(live[name].data)

    def evaluate(self, function: Callable[[torch.nn.Module], SupportsFloat]) -> SupportsFloat:
        import torch

        modes = [(module, module.training) for module in self.model.modules()]
        try:
            with torch.no_grad():
                self.load()
                return function(self.model.eval())
        finally:
            for module, is_training in modes:
                module.training = is_training

    def share_constants(self, first: dict[str, Any]) -> None:
        for name, tensor in _tensors_of(self.model).items():
            if name not in self._copies and name not in first:
                first[name] = tensor.detach().to("cpu", copy=True)
            elif name in first and first[name].shape == tensor.shape:
                tensor.data.copy_(first[name])


def wrap_model(model: object) -> SimulatedModel:
    torch = sys.modules.get("torch")
    if torch is not None and isinstance(model, torch.nn.Module):
        return _Module(model)
    if isinstance(model, Mapping) or type(model).__module__ == "numpy":
        return _Arrays(model)
    raise TypeError(
        "A model must be a PyTorch module, a NumPy array or a dictionary of arrays, but got "
        f"{type(model).__name__}. Put several modules into a ModuleList."
    )


def _tensors_of(model: torch.nn.Module) -> dict[str, torch.Tensor]:
    return dict([*model.named_parameters(), *model.named_buffers()])


def _averaged_kinds(model: torch.nn.Module) -> dict[str, int]:
    """Returns the kind of each trainable parameter and running statistic, by name."""
    kinds = {name: abi.PARAMETER for name, one in model.named_parameters() if one.requires_grad}
    for name, _ in model.named_buffers():
        if name.endswith(STATISTICS):
            kinds[name] = abi.STATISTIC
    return kinds


def _describe(name: str, kind: int, tensor: torch.Tensor) -> ModelTensor:
    dtype = str(tensor.dtype).removeprefix("torch.")
    return ModelTensor(name, kind, dtype, tensor.shape, tensor.stride(), tensor.data_ptr())
