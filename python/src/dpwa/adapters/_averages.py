"""Moving averages of the weights (EMA). They are averaged like running statistics, so an outer optimizer does not amplify them."""
from __future__ import annotations

import functools
import gc
import logging
import sys
import weakref
from collections.abc import Iterator, Sequence
from typing import Any, Callable

import torch

from .._native.engine import tell
from ._names import named_parameters, plain_name

# EMA classes that are detected automatically if their module has been imported.
KNOWN = {"torch.optim.swa_utils": ["AveragedModel"], "timm.utils.model_ema": ["ModelEma", "ModelEmaV2", "ModelEmaV3"],
         "diffusers.training_utils": ["EMAModel"], "ema_pytorch": ["EMA"], "torch_ema": ["ExponentialMovingAverage"]}

# The attributes in which these classes keep their copy of the model.
INNER = ("module", "ema_model", "ema")

Getter = Callable[[], torch.Tensor]

# Averages from earlier runs, which a hyperparameter search may keep alive.
_used: weakref.WeakSet[Any] = weakref.WeakSet()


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
        own = {id(parameter): name for name, parameter in named_parameters(net)}
        for number, average in enumerate(averages):
            getters, suffix = _parameters_of(average), f".ema{number or ''}"
            if getters and all(id(get()) in own for get in getters):
                self.names.update(own[id(get())] for get in getters)
                continue
            if (match := _match(getters, net)) is None:
                raise TypeError(f"The {type(average).__name__} passed as ema does not match the model or any of its submodules. Pass a "
                                "module with the same parameter shapes, or an object that lists the parameters in shadow_params.")
            prefix, parameters = match
            self.outside.update((own[id(one)] + suffix, get) for one, get in zip(parameters, getters) if one.requires_grad)
            self.outside.update((f"{prefix}.{name}{suffix}".lstrip("."), get) for name, get in _statistics_of(average))
        self.names.update(self.outside)


def find_averages(models: Sequence[torch.nn.Module]) -> list[Any]:
    """Returns the instances of known EMA classes that match the models, in the same order in all workers."""
    named = [getattr(sys.modules[module], name, None) for module, names in KNOWN.items() if module in sys.modules for name in names]
    kinds = [derived for kind in named if kind for derived in _with_subclasses(kind)]
    if not _instances(kinds):
        return []
    gc.collect()  # drops the averages of an earlier trial
    net = torch.nn.ModuleList(models)
    found = [one for one in _instances(kinds) if _match(_parameters_of(one), net)]
    if len({_identity_of(one) for one in found}) < len(found):
        found = [one for one in found if one not in _used]
    _used.update(found)
    for one in found:
        tell(logging.INFO, "Dpwa found the moving average %s and will average it together with the model. Pass ema=() to disable this.",
             type(one).__name__)
    if len(found) > 1 and len({_identity_of(one) for one in found}) < len(found):
        raise TypeError("Dpwa found several moving averages of the model and cannot tell them apart. Pass them as ema=[...], in the "
                        "same order in all workers.")
    return sorted(found, key=_identity_of)


def _instances(kinds: list[type]) -> list[Any]:
    return [one for one in gc.get_referrers(*kinds) if type(one) in kinds] if kinds else []


def _with_subclasses(kind: type) -> list[type]:
    return [kind, *(derived for subclass in kind.__subclasses__() for derived in _with_subclasses(subclass))]


def _identity_of(average: Any) -> str:
    """Returns a sort key that distinguishes averages in the same way in all workers."""
    shapes = [tuple(get().shape) for get in _parameters_of(average)]
    return repr((type(average).__name__, shapes, getattr(average, "decay", getattr(average, "beta", None))))


def module_of(average: Any) -> torch.nn.Module | None:
    candidates = [*(getattr(average, name, None) for name in INNER), average]
    return next((one for one in candidates if isinstance(one, torch.nn.Module)), None)


def _parameters_of(average: Any) -> list[Getter]:
    if hasattr(average, "shadow_params"):
        return [functools.partial(_shadow, average, index) for index in range(len(average.shadow_params))]
    module = module_of(average)
    return [] if module is None else [functools.partial(module.get_parameter, name) for name, _ in module.named_parameters()]


def _shadow(average: Any, index: int) -> torch.Tensor:
    return average.shadow_params[index]


def _statistics_of(average: Any) -> Iterator[tuple[str, Getter]]:
    if (module := module_of(average)) is not None:
        for name, _ in module.named_buffers():
            if name.endswith(("running_mean", "running_var")):
                yield plain_name(module, name), functools.partial(module.get_buffer, name)


def _match(getters: list[Getter], net: torch.nn.Module) -> tuple[str, list[torch.nn.Parameter]] | None:
    """Returns the name and parameters of the outermost module whose parameters, or trainable parameters, have the same shapes."""
    shapes = [get().shape for get in getters]
    for prefix, module in net.named_modules() if shapes else ():
        every = list(module.parameters())
        for parameters in (every, [one for one in every if one.requires_grad]):
            if [one.shape for one in parameters] == shapes:
                return plain_name(net, prefix), parameters
    return None
