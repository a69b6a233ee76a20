"""Gives the simulator the weights of a model, in host memory that stays at one address."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Any, Callable

from .._native import abi
from .._native.library import STATISTICS, ModelTensor


class SimulatedModel:
    """A model whose NumPy arrays the engine changes in place."""

    def __init__(self, model: Any, tensors: list[ModelTensor], sizes: list[int]) -> None:
        if not tensors:
            raise ValueError("The model has no trainable floating-point weights.")
        self.model, self.tensors = model, tensors
        self.memory = (abi.Memory * len(tensors))(
            *(abi.Memory(tensor.address, size) for tensor, size in zip(tensors, sizes))
        )
        self.addresses = {
            tensor.address for tensor in tensors
        }  #: those of the script's own weights

    def load(self) -> Any:
        """Gives the model the engine's weights, and returns it."""
        return self.model

    def store(self) -> None:
        """Gives the engine the model's weights."""

    def evaluate(self, function: Callable[[Any], Any]) -> Any:
        return function(self.load())

    def share_constants(self, first: dict[str, Any]) -> None:
        """Copies the tensors that the engine does not know, such as frozen ones, from the first model, or fills ``first`` with them."""


class _Arrays(SimulatedModel):
    def __init__(self, model: Any) -> None:
        from .numpy import _describe, _named

        self._arrays = {
            name: array
            for name, array in _named(model).items()
            if array.size and array.dtype.kind == "f"
        }
        super().__init__(
            model, _describe(self._arrays), [array.nbytes for array in self._arrays.values()]
        )

    def store(self) -> None:
        if isinstance(self.model, Mapping) and any(
            self.model.get(name) is not array for name, array in self._arrays.items()
        ):
            raise ValueError(
                "The step has replaced an array of the model. Update the arrays in place, as in `weights -= change`."
            )


class _Module(SimulatedModel):
    """A PyTorch module, with a copy of its weights. They may be on any device, and have any strides."""

    def __init__(self, model: Any) -> None:
        self._torch = sys.modules["torch"]
        kinds = {name: abi.PARAMETER for name, one in model.named_parameters() if one.requires_grad}
        kinds.update(
            {name: abi.STATISTIC for name, _ in model.named_buffers() if name.endswith(STATISTICS)}
        )
        self.model = model
        live = {
            name: one
            for name, one in self._live().items()
            if name in kinds and one.is_floating_point() and one.numel()
        }
        self._copies = {
            name: one.detach().to("cpu", copy=True).contiguous() for name, one in live.items()
        }
        super().__init__(
            model,
            [
                ModelTensor(
                    name,
                    kinds[name],
                    str(one.dtype).removeprefix("torch."),
                    one.shape,
                    one.stride(),
                    one.data_ptr(),
                )
                for name, one in self._copies.items()
            ],
            [one.numel() * one.element_size() for one in self._copies.values()],
        )
        self.addresses = {one.data_ptr() for one in live.values()}

    def load(self) -> Any:
        live = self._live()
        for name, values in self._copies.items():
            live[name].data.copy_(values)
        return self.model

    def store(self) -> None:
        live = self._live()
        for name, tensor in live.items():
            if name not in self._copies and tensor.requires_grad and tensor.numel():
                raise ValueError(
                    f"The parameter '{name}' is trained, but the simulation does not average it. It must be a real "
                    "floating-point tensor, and have requires_grad=True when create_worker returns."
                )
        for name, values in self._copies.items():
            values.copy_(live[name].data)

    def evaluate(self, function: Callable[[Any], Any]) -> Any:
        modes = [(module, module.training) for module in self.model.modules()]
        try:
            with self._torch.no_grad():
                return function(self.load().eval())
        finally:
            for module, is_training in modes:
                module.training = is_training

    def share_constants(self, first: dict[str, Any]) -> None:
        for name, tensor in self._live().items():
            if name not in self._copies and name not in first:
                first[name] = tensor.detach().to("cpu", copy=True)
            elif name in first and first[name].shape == tensor.shape:
                tensor.data.copy_(first[name])

    def _live(self) -> dict[str, Any]:
        return dict([*self.model.named_parameters(), *self.model.named_buffers()])


def wrap_model(model: Any) -> SimulatedModel:
    torch = sys.modules.get("torch")
    if torch is not None and isinstance(model, torch.nn.Module):
        return _Module(model)
    if isinstance(model, Mapping) or type(model).__module__ == "numpy":
        return _Arrays(model)
    raise TypeError(
        f"A model must be a PyTorch module, a NumPy array or a dictionary of arrays, but got {type(model).__name__}. "
        "Put several modules into a ModuleList."
    )
