"""Represents an optimizer that is not PyTorch's, and that therefore has no hooks."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

import torch

from .._native import abi

# The values of the option "algorithm".
ALGORITHMS = {"adam": abi.ADAM, "adaptive": abi.ADAPTIVE, "sgd": abi.SGD}


class ForeignOptimizer(torch.optim.Optimizer):
    """Takes the place of the program's optimizer within Dpwa, and never steps.

    Its learning rate and weight decay are 1. Dpwa scales them as those of any optimizer, which
    gives the factors for the program.

    Attributes:
        kind: The algorithm, as the engine numbers it.
        initial_rates: The learning rates of the program's optimizer, if it shows them.
    """

    def __init__(
        self, optimizer: object, algorithm: str, models: Sequence[torch.nn.Module]
    ) -> None:
        if algorithm not in ALGORITHMS:
            raise ValueError(
                f'The algorithm must be "adam", "adaptive" or "sgd", but got {algorithm!r}.'
            )
        self.kind = ALGORITHMS[algorithm]
        groups = _groups_of(optimizer)
        self.initial_rates = _rates_of(optimizer, groups)

        weights = [weight for group in groups for weight in group["params"]]
        if not weights:
            every = torch.nn.ModuleList(models).parameters()
            weights = [weight for weight in every if weight.requires_grad]
        super().__init__(weights, {"lr": 1.0, "weight_decay": 1.0, "decoupled_weight_decay": True})


def _groups_of(optimizer: object) -> list[Mapping[str, Any]]:
    """Returns the parameter groups if they follow PyTorch's convention, as fastai's do."""
    groups = getattr(optimizer, "param_groups", ())
    return [group for group in groups if isinstance(group, Mapping) and "params" in group]


def _rates_of(optimizer: object, groups: list[Mapping[str, Any]]) -> list[float]:
    settings = [group.get("lr") for group in groups]
    settings += [getattr(optimizer, name, None) for name in ("lr", "learning_rate")]
    rates = []
    for setting in settings:
        with contextlib.suppress(TypeError, ValueError):  # it is missing, or is a schedule
            rates.append(float(setting))  # type: ignore[arg-type]
    return rates
