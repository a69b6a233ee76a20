"""What a script trains, and how: the arguments of :class:`dpwa.Training` in a uniform shape."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

import torch

from .._native import abi
from ..data import Feed


@dataclasses.dataclass(frozen=True)
class Recipe:
    """The arguments of :class:`dpwa.Training`, with a list wherever it takes one or several."""

    #: The model as the script has passed it. A list gives the tensors other names than a module.
    model: torch.nn.Module | Sequence[torch.nn.Module]
    models: list[torch.nn.Module]
    optimizers: list[torch.optim.Optimizer]
    schedulers: list[Any]
    scheduler_interval: str | Sequence[str] | None
    ema: list[Any]
    steps: float
    steps_done: int
    scale_lr: bool | None

    @property
    def may_scale(self) -> bool:
        """Whether Dpwa may change the optimizer's settings, by its formula or ``--lr-factor``."""
        return self.scale_lr is None or self.scale_lr

    def scaling_mode(self, feed: Feed) -> int:
        """Returns how much of the formula in docs/concepts/recipes.md applies."""
        if not self.may_scale:
            return abi.MANUAL_SCALING
        if self.scale_lr is None and feed.is_own:
            return abi.MANUAL_SCALING
        if len(self.optimizers) > 1 or feed.is_on_policy:
            return abi.LIMITED_SCALING
        return abi.FULL_SCALING


def as_list(value: object) -> list[Any]:
    """Returns an argument that may be ``None``, one object or several as a list."""
    if value is None:
        return []
    if isinstance(value, (list, tuple)):
        return list(value)
    return [value]


def unwrap(optimizer: torch.optim.Optimizer) -> torch.optim.Optimizer:
    """Returns the optimizer inside the wrappers of accelerate and Lightning, which run no hooks.

    Raises:
        TypeError: If the optimizer would undo the averaging.
    """
    inner = getattr(optimizer, "optimizer", None)
    if isinstance(inner, torch.optim.Optimizer):
        return unwrap(inner)
    if any(kind.__name__ == "CPUOffloadOptimizer" for kind in type(optimizer).__mro__):
        raise TypeError(
            "Dpwa cannot use torchao's CPUOffloadOptimizer, because each of its steps overwrites "
            "the model with a copy on the CPU, which would discard the other workers' updates. "
            "To save GPU memory, use torchao's AdamW8bit or AdamW4bit, or a paged optimizer of "
            "bitsandbytes."
        )
    return optimizer
