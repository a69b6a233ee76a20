"""What a script trains, and how: the arguments of :class:`dpwa.Training` in a uniform shape."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

import torch

from .._data import Feed
from .._native import abi
from .._process.options import as_list
from .._schedules.foreign import ForeignOptimizer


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

    @property
    def foreign_optimizer(self) -> ForeignOptimizer | None:
        """The optimizer, if it is not PyTorch's. The program then marks its steps."""
        optimizer = self.optimizers[-1]
        return optimizer if isinstance(optimizer, ForeignOptimizer) else None

    def scaling_mode(self, feed: Feed) -> int:
        """Returns how much of the formula in docs/concepts/recipes.md applies."""
        if not self.may_scale:
            return abi.MANUAL_SCALING
        if self.scale_lr is None and feed.is_own:
            return abi.MANUAL_SCALING
        if len(self.optimizers) > 1 or feed.is_on_policy:
            return abi.LIMITED_SCALING
        return abi.FULL_SCALING


def optimizers_for(
    given: object, algorithm: str | None, models: Sequence[torch.nn.Module]
) -> list[torch.optim.Optimizer]:
    """Returns the optimizers that Dpwa hooks into, or the one that represents a foreign optimizer.

    Raises:
        TypeError: If an optimizer cannot be used, or does not go with the ``algorithm``.
    """
    optimizers = [_hookable(one) for one in as_list(given)]
    foreign = [one for one in optimizers if not isinstance(one, torch.optim.Optimizer)]
    if not foreign:
        if algorithm is not None:
            raise TypeError(
                "This is an optimizer of PyTorch, or a wrapper of one, so Dpwa sees its steps and "
                "scales it. Remove the argument algorithm, and do not call training.step()."
            )
        return optimizers
    if algorithm is None or len(optimizers) > 1:
        raise TypeError(_explain_foreign(foreign[0]))
    return [ForeignOptimizer(foreign[0], algorithm, models)]


def _hookable(optimizer: object) -> Any:  # noqa: ANN401 (it may be of any library)
    """Returns the optimizer inside the wrappers of accelerate, Lightning and fastai.

    They run no hooks themselves. SAM and Lookahead do, and their step is the whole update, so
    they stay, unlike in the adapter, which looks for the optimizer's state.

    Raises:
        TypeError: If the optimizer would undo the averaging.
    """
    for attribute in ("optimizer", "opt"):
        inner = getattr(optimizer, attribute, None)
        if isinstance(inner, torch.optim.Optimizer):
            return _hookable(inner)
    if any(kind.__name__ == "CPUOffloadOptimizer" for kind in type(optimizer).__mro__):
        raise TypeError(
            "Dpwa cannot use torchao's CPUOffloadOptimizer, because each of its steps overwrites "
            "the model with a copy on the CPU, which would discard the other workers' updates. "
            "To save GPU memory, use torchao's AdamW8bit or AdamW4bit, or a paged optimizer of "
            "bitsandbytes."
        )
    return optimizer


def _explain_foreign(optimizer: object) -> str:
    kind = type(optimizer)
    problem = (
        f"{kind.__module__}.{kind.__qualname__} is not a torch.optim.Optimizer, so Dpwa cannot "
        "see its steps."
    )
    for name, value in getattr(optimizer, "__dict__", {}).items():
        if isinstance(value, torch.optim.Optimizer):
            return f"{problem} Pass the optimizer that it wraps, which is its attribute {name}."
    return (
        f'{problem} Pass it as the only optimizer, with algorithm="adam", "adaptive" or "sgd", and '
        "run each of its steps in `with training.step() as factors`. See docs/guides/trainers.md."
    )
