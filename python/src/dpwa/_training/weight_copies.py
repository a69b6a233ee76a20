"""Updates the copies of the weights when a worker enters a run that is under way.

Such a worker receives the run's weights, but a moving average or an optimizer's copy would keep the
old ones. Dpwa overwrites only what the program has declared: the optimizers, and the averages in
``ema=``. If a framework's callback holds another copy, it warns.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import torch

from .._adapters.averages import INNER
from .._adapters.optimizers import known_weight_copies
from .._data.hashes import summary_of_tensor
from .._native.abi import NO_MODEL, STALE_AVERAGES
from .._native.log import LOGGER
from ..adapters.pytorch import DpwaPyTorchAdapter


def enter_run(
    worker: DpwaPyTorchAdapter,
    optimizers: Sequence[torch.optim.Optimizer],
    callbacks: Iterable[object],
) -> None:
    """Lets the engine enter the run.

    If that replaces the weights, it restarts their declared copies, and warns of the others.
    """
    # A copy is recognized by its values, so search before the weights are replaced.
    undeclared = _find_undeclared_copies(worker, callbacks)
    received = worker.core.enter()
    if received == NO_MODEL:
        return

    _restart(
        list(known_weight_copies(optimizers)),
        "The optimizer's copy of the weights begins again from the weights that this worker has "
        "received.",
    )
    if received == STALE_AVERAGES:
        _restart_averages(worker)
    for name, pairs in undeclared.items():
        if any(_sample(copy) != _sample(weight) for copy, weight in pairs):
            LOGGER.warning(
                "%s is a copy of the weights that this worker had before it received the run's. "
                "If it is a moving average, it is now stale: create it in on_train_begin or "
                "on_train_start, or pass it to Dpwa as ema=. A reference model needs no change.",
                name,
            )


def _restart_averages(worker: DpwaPyTorchAdapter) -> None:
    tensors = worker.core.tensors()
    sources = worker.core.averages.sources
    pairs = [
        (tensors[average], tensors[weight])
        for average, weight in sources.items()
        if weight in tensors
    ]
    _restart(
        pairs,
        "The relay's moving average is out of date, so it begins again from the weights that "
        "this worker has received.",
    )
    if worker.core.averages.names - sources.keys():
        LOGGER.warning(
            "The relay's moving average is out of date, and stays so because it matches no "
            "single trained submodule."
        )


@torch.no_grad()
def _restart(pairs: list[tuple[torch.Tensor, torch.Tensor]], message: str) -> None:
    for copy, weight in pairs:
        copy.data.copy_(weight)
    if pairs:
        LOGGER.info(message)


def _find_undeclared_copies(
    worker: DpwaPyTorchAdapter, callbacks: Iterable[object]
) -> dict[str, list[tuple[torch.Tensor, torch.Tensor]]]:
    """Returns pairs of a copy and its trained weight, by the callback attribute that has them."""
    declared = worker.core.tensors().values()
    known = {id(tensor) for tensor in declared}
    trained = [tensor for tensor in declared if tensor.requires_grad]
    shapes = {weight.shape for weight in trained}
    candidates = [
        (name, tensor)
        for name, tensor in _tensors_of(callbacks)
        if id(tensor) not in known and tensor.shape in shapes
    ]
    if not candidates:
        return {}

    weights = {sample: weight for weight in trained if (sample := _sample(weight))}
    copies: dict[str, list[tuple[torch.Tensor, torch.Tensor]]] = {}
    for name, tensor in candidates:
        sample = _sample(tensor)
        if sample in weights:
            copies.setdefault(name, []).append((tensor, weights[sample]))
    return copies


def _tensors_of(callbacks: Iterable[object]) -> Iterator[tuple[str, torch.Tensor]]:
    for callback in callbacks:
        for attribute, value in getattr(callback, "__dict__", {}).items():
            for item in _items_of(value):
                if (
                    isinstance(item, torch.Tensor)
                    and not item.is_nested
                    and not torch.nn.parameter.is_lazy(item)
                ):
                    yield f"{type(callback).__name__}.{attribute}", item


def _items_of(value: object) -> Iterable[object]:
    """Looks into a module, a container, or the EMA object of a library."""
    if isinstance(value, torch.nn.Module):
        return value.parameters()
    if isinstance(value, dict):
        return list(dict.values(value))
    if isinstance(value, (list, tuple)):
        return value
    attributes = getattr(value, "__dict__", {})
    for name in ("shadow_params", "shadow", *INNER):
        if isinstance(attributes.get(name), (torch.nn.Module, dict, list)):
            return _items_of(attributes[name])
    return [value]


def _sample(tensor: torch.Tensor) -> tuple[object, ...]:
    """Returns the shape and some rounded elements.

    It is empty for a constant tensor, because all zeros look alike.
    """
    shape, values = summary_of_tensor(tensor) or ((), [])
    return (shape, *values) if len(set(values)) > 1 else ()
