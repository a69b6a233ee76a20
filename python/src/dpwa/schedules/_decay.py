"""Keeps the time constant of a moving average, which would otherwise lag more with more workers."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Any, Callable

from .._native.engine import LOGGER
from ..adapters._averages import module_of

# The methods that update the moving averages of PyTorch; of timm, torch_ema and ema-pytorch; and of diffusers.
UPDATES = ("update_parameters", "update", "step")

# Limits the work after a jump of the run, as when a worker wakes up.
MAX_REPEATS = 256


class RepeatedUpdate:
    """Repeats an update for each step of the recipe that it stands for. That raises any decay to this power, and advances a warmup.

    Args:
        steps: Returns this worker's steps and those of the recipe, or ``None`` outside the training.
        minimum: The least number of repeats, which is 0 if a step of the recipe consists of several.
    """

    def __init__(
        self, average: Any, name: str, steps: Callable[[], tuple[int, int] | None], minimum: int
    ) -> None:
        self._average, self._name, self._steps, self._minimum = average, name, steps, minimum
        self._update = functools.partial(getattr(type(average), name), average)
        self._last: tuple[int, int] | None = None
        vars(average)[name] = self

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        before, now = self._last, self._steps()
        self._last, result = now, None
        # An average that is not updated in every step, such as once per epoch, already follows the run.
        repeats = (
            max(self._minimum, now[1] - before[1])
            if before and now and now[0] == before[0] + 1
            else 1
        )
        if repeats > MAX_REPEATS:
            LOGGER.warning(
                "The run has advanced by %d steps while this worker paused, and its moving average makes up for only %d. Near "
                "the end of a run, the saved average then lags behind the model.",
                repeats,
                MAX_REPEATS,
            )
        arguments, options = (
            tuple(map(_reusable, arguments)),
            {name: _reusable(one) for name, one in options.items()},
        )
        for _ in range(min(MAX_REPEATS, repeats)):
            result = self._update(*arguments, **options)
        return result

    def __reduce__(self) -> Any:
        return functools.partial, (
            self._update.func,
            self._average,
        )  # a copy of the average is no part of the training

    def remove(self) -> None:
        vars(self._average).pop(self._name, None)


def _reusable(argument: Any) -> Any:
    """Scripts pass ``model.parameters()``, a generator that only the first repeat could read."""
    return list(argument) if isinstance(argument, Iterator) else argument


def update_method(average: Any) -> str | None:
    """Returns the name of the method, or ``None`` if the script updates the average with code of its own."""
    # The methods of a plain copy of the model mean something else.
    if not hasattr(average, "shadow_params") and module_of(average) is average:
        return None
    return next((name for name in UPDATES if callable(getattr(type(average), name, None))), None)
