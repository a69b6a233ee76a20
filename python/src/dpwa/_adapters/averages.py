"""Moving averages of the weights (EMA).

They follow the model, so sparse gossip spends no bandwidth on them before the final merge.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence
from typing import Callable, NamedTuple, Protocol, cast

import torch

from .._native.library import STATISTICS
from .names import named_parameters, plain_name

# The attributes in which the EMA classes of PyTorch, timm and ema-pytorch keep their copy of the
# model.
INNER = ("module", "ema_model", "ema")

Getter = Callable[[], torch.Tensor]


class _HasShadow(Protocol):
    """An EMA object that keeps a list of tensors instead of a module."""

    shadow_params: Sequence[torch.Tensor]


class _Match(NamedTuple):
    """A module of the model whose parameters have the shapes of a moving average."""

    name: str
    parameters: list[torch.nn.Parameter]


class MovingAverages:
    """Names the tensors of the moving averages, and finds the weights that they follow.

    An EMA object does not say which module it follows, so this class matches them by their shapes.
    An average that is a submodule of the model already has names. One outside the model is named
    after its weights, as in ``fc.weight.ema``, so that the same patterns select both.

    Raises:
        TypeError: If an average does not have the shapes of the model or of a submodule.
    """

    def __init__(self, averages: Sequence[object], net: torch.nn.Module) -> None:
        #: getters for the tensors outside the model, because ``to()`` and ``load_state_dict`` may
        #: replace them
        self.outside: dict[str, Getter] = {}
        #: the names of all EMA tensors, including those inside the model
        self.names: set[str] = set()
        #: the name of the weight that each of them follows, unless several trained submodules have
        #: its shapes
        self.sources: dict[str, str] = {}
        self._name_by_id = {id(parameter): name for name, parameter in named_parameters(net)}

        for number, average in enumerate(averages):
            getters = _parameters_of(average)
            matches = list(_matches(getters, net))
            if getters and all(id(get()) in self._name_by_id for get in getters):
                self._add_inside(getters, matches)
            else:
                self._add_outside(average, getters, matches, suffix=f".ema{number or ''}")

    def _add_inside(self, getters: list[Getter], matches: list[_Match]) -> None:
        names = [self._name_of(get()) for get in getters]
        self.names.update(names)
        followed = _only_trained(matches)
        if followed is not None:
            self.sources.update(zip(names, map(self._name_of, followed.parameters)))

    def _add_outside(
        self, average: object, getters: list[Getter], matches: list[_Match], suffix: str
    ) -> None:
        if not matches:
            raise TypeError(
                f"The {type(average).__name__} passed as ema does not match the model or any of "
                "its submodules. Pass a module with the same parameter shapes, or an object that "
                "lists the parameters in shadow_params."
            )
        outermost = matches[0]
        by_source = {
            self._name_of(parameter): get
            for parameter, get in zip(outermost.parameters, getters)
            if parameter.requires_grad
        }
        for name, get in _statistics_of(average):
            by_source[f"{outermost.name}.{name}".lstrip(".")] = get

        is_unambiguous = _only_trained(matches) is not None
        for source, get in by_source.items():
            name = source + suffix
            self.names.add(name)
            self.outside[name] = get
            if is_unambiguous:
                self.sources[name] = source

    def _name_of(self, parameter: torch.Tensor) -> str:
        return self._name_by_id[id(parameter)]


def module_of(average: object) -> torch.nn.Module | None:
    """Returns the copy of the model in an EMA object, if it has one."""
    candidates = [*(getattr(average, name, None) for name in INNER), average]
    return next((one for one in candidates if isinstance(one, torch.nn.Module)), None)


def _parameters_of(average: object) -> list[Getter]:
    if hasattr(average, "shadow_params"):
        owner = cast(_HasShadow, average)
        indices = range(len(owner.shadow_params))
        return [functools.partial(_shadow, owner, index) for index in indices]
    module = module_of(average)
    if module is None:
        return []
    return [functools.partial(module.get_parameter, name) for name, _ in module.named_parameters()]


def _shadow(average: _HasShadow, index: int) -> torch.Tensor:
    return average.shadow_params[index]


def _statistics_of(average: object) -> Iterator[tuple[str, Getter]]:
    module = module_of(average)
    if module is None:
        return
    for name, _ in module.named_buffers():
        if name.endswith(STATISTICS):
            yield plain_name(module, name), functools.partial(module.get_buffer, name)


def _matches(getters: list[Getter], net: torch.nn.Module) -> Iterator[_Match]:
    """Yields the modules that match an average, outermost first, but not the average itself."""
    if not getters:
        return
    shapes = [get().shape for get in getters]
    for name, module in net.named_modules():
        every = list(module.parameters())
        trainable = [one for one in every if one.requires_grad]
        for parameters in (every, trainable):
            if [one.shape for one in parameters] == shapes and parameters[0] is not getters[0]():
                yield _Match(plain_name(net, name), parameters)


def _only_trained(matches: list[_Match]) -> _Match | None:
    """Returns the match that is being trained, or ``None`` unless there is exactly one."""
    # A container and its only child both match with the same parameters, and count once.
    trained = {
        id(match.parameters[0]): match
        for match in matches
        if any(one.requires_grad for one in match.parameters)
    }
    if len(trained) != 1:
        return None
    return next(iter(trained.values()))
