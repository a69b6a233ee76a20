"""Keeps the time constant of a moving average, which would otherwise lag more with more workers."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import Callable

from .._adapters.averages import module_of
from .._native.log import LOGGER

# The methods that update a moving average.
UPDATE_METHODS = (
    "update_parameters",  # PyTorch
    "update",  # timm, torch_ema and ema-pytorch
    "step",  # diffusers
)

# This limits the work after the run has jumped ahead, as when a worker wakes up from a pause.
MAX_REPEATS = 256

#: The steps that this worker has taken, and those that the recipe would have taken by now.
StepCounts = tuple[int, int]


class RepeatedUpdate:
    """Replaces the update method of a moving average.

    One step of a worker stands for several steps of the script's recipe, so the update is repeated
    for each of them. That raises the decay to this power and advances its warmup, whichever formula
    the average uses.

    Args:
        name: The name of the method; see :func:`update_method`.
        steps: A function that returns the step counts, or ``None`` outside the training.
        minimum: The least number of repeats. It is 0 if a step of the recipe consists of several.
        context: Returns the context in which the updates run.
    """

    def __init__(
        self,
        average: object,
        name: str,
        steps: Callable[[], StepCounts | None],
        minimum: int,
        context: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext,
    ) -> None:
        self._average = average
        self._name = name
        self._count_steps = steps
        self._minimum = minimum
        self._context = context
        self._method = getattr(type(average), name)
        self._last_counts: StepCounts | None = None
        vars(average)[name] = self

    def __call__(self, *args: object, **kwargs: object) -> object:
        counts = self._count_steps()
        repeats = self._repeats_between(self._last_counts, counts)
        self._last_counts = counts
        if repeats > MAX_REPEATS:
            LOGGER.warning(
                "The run has advanced by %d steps while this worker paused, and its moving average "
                "makes up for only %d. Near the end of a run, the saved average then lags behind "
                "the model.",
                repeats,
                MAX_REPEATS,
            )
            repeats = MAX_REPEATS

        args = tuple(map(_reusable, args))
        kwargs = {name: _reusable(value) for name, value in kwargs.items()}
        result = None
        with self._context():
            for _ in range(repeats):
                result = self._method(self._average, *args, **kwargs)
        return result

    def __reduce__(self) -> tuple[object, ...]:
        # A copy of the average is no part of the training, so it gets the original method.
        return functools.partial, (self._method, self._average)

    def remove(self) -> None:
        """Gives the average its own method back."""
        vars(self._average).pop(self._name, None)

    def _repeats_between(self, before: StepCounts | None, now: StepCounts | None) -> int:
        if before is None or now is None:
            return 1
        own_before, recipe_before = before
        own_now, recipe_now = now
        if own_now != own_before + 1:
            # An average that is updated less often, such as per epoch, already follows the run.
            return 1
        return max(self._minimum, recipe_now - recipe_before)


def update_method(average: object) -> str | None:
    """Returns the name of the method, or ``None`` if the script has its own code for updates."""
    is_copy_of_model = not hasattr(average, "shadow_params") and module_of(average) is average
    if is_copy_of_model:
        return None  # If a model has a method such as step(), that means something else.
    for name in UPDATE_METHODS:
        if callable(getattr(type(average), name, None)):
            return name
    return None


def _reusable(argument: object) -> object:
    """Reads a generator such as ``model.parameters()``, which would be empty after one repeat."""
    if isinstance(argument, Iterator):
        return list(argument)
    return argument
