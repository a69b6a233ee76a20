"""Moving averages of the weights (EMA). They follow the model, so sparse gossip spends no bandwidth on them before the final merge."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence
from typing import Any, Callable

import torch

from .._native.library import STATISTICS
from ._names import named_parameters, plain_name

# The attributes in which the EMA classes of PyTorch, timm and ema-pytorch keep their copy of the model.
INNER = ("module", "ema_model", "ema")

Getter = Callable[[], torch.Tensor]


class MovingAverages:
    """The tensors of moving averages. A tensor outside the model is named after its parameter, so the same patterns select both.

    Raises:
        TypeError: If an average does not have the shapes of the model or of a submodule.
    """

    def __init__(self, averages: Sequence[Any], net: torch.nn.Module) -> None:
        #: getters for the tensors outside the model, because ``to()`` and ``load_state_dict`` may replace them
        self.outside: dict[str, Getter] = {}
        #: the names of all EMA tensors, including those inside the model
        self.names: set[str] = set()
        #: the name of the weight that each of them follows, unless several trained submodules have its shapes
        self.sources: dict[str, str] = {}
        own = {id(parameter): name for name, parameter in named_parameters(net)}
        for number, average in enumerate(averages):
            getters, suffix = _parameters_of(average), f".ema{number or ''}"
            matches = list(_matches(getters, net))
            trained = {
                id(found[0]): found
                for _, found in matches
                if any(one.requires_grad for one in found)
            }
            if getters and all(id(get()) in own for get in getters):
                self.names.update(own[id(get())] for get in getters)
                for followed in trained.values() if len(trained) == 1 else ():
                    self.sources.update(
                        (own[id(get())], own[id(one)]) for get, one in zip(getters, followed)
                    )
                continue
            if not matches:
                raise TypeError(
                    f"The {type(average).__name__} passed as ema does not match the model or any of its submodules. Pass a "
                    "module with the same parameter shapes, or an object that lists the parameters in shadow_params."
                )
            prefix, parameters = matches[0]
            self.outside.update(
                (own[id(one)] + suffix, get)
                for one, get in zip(parameters, getters)
                if one.requires_grad
            )
            self.outside.update(
                (f"{prefix}.{name}{suffix}".lstrip("."), get)
                for name, get in _statistics_of(average)
            )
            self.sources.update(
                (name, name.removesuffix(suffix))
                for name in self.outside
                if name.endswith(suffix) and len(trained) == 1
            )
        self.names.update(self.outside)


def module_of(average: Any) -> torch.nn.Module | None:
    candidates = [*(getattr(average, name, None) for name in INNER), average]
    return next((one for one in candidates if isinstance(one, torch.nn.Module)), None)


def _parameters_of(average: Any) -> list[Getter]:
    if hasattr(average, "shadow_params"):
        return [
            functools.partial(_shadow, average, index)
            for index in range(len(average.shadow_params))
        ]
    module = module_of(average)
    return (
        []
        if module is None
        else [
            functools.partial(module.get_parameter, name) for name, _ in module.named_parameters()
        ]
    )


def _shadow(average: Any, index: int) -> torch.Tensor:
    return average.shadow_params[index]


def _statistics_of(average: Any) -> Iterator[tuple[str, Getter]]:
    if (module := module_of(average)) is not None:
        for name, _ in module.named_buffers():
            if name.endswith(STATISTICS):
                yield plain_name(module, name), functools.partial(module.get_buffer, name)


def _matches(
    getters: list[Getter], net: torch.nn.Module
) -> Iterator[tuple[str, list[torch.nn.Parameter]]]:
    """Yields the name and parameters of each module whose parameters, or trainable parameters, have the same shapes, outermost first."""
    shapes = [get().shape for get in getters]
    for prefix, module in net.named_modules() if shapes else ():
        every = list(module.parameters())
        for parameters in (every, [one for one in every if one.requires_grad]):
            if [one.shape for one in parameters] == shapes and parameters[0] is not getters[0]():
                yield plain_name(net, prefix), parameters
