"""The step counter that a framework shows: the run's, which a step of this worker may advance by nothing or by many."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

# Within a training step, a period up to this length alternates the work of the steps, as between tasks or a generator and its critic.
SHORT_PERIOD = 16


class Count(int):
    """A count that may skip numbers. It is an ordinary ``int``, except in the tests by which programs act at certain steps.

    ``count == n`` is true if it has just passed ``n``. ``count % n == 0`` is true if it has just passed one or more multiples of
    ``n``, and false if it has stayed on one.

    Args:
        before: Its previous value.
        own: Within a training step, this worker's own count, which gives the remainders of short periods.
    """

    before: int
    own: int | None

    def __new__(cls, value: int, before: int, own: int | None = None) -> Count:
        count = super().__new__(cls, value)
        count.before, count.own = before, own
        return count

    def __mod__(self, n: Any) -> Any:
        if not isinstance(n, (int, float)) or n <= 1:
            return int(self) % n
        if self.own is not None and n <= SHORT_PERIOD:
            return self.own % n
        return 0 if self // n > self.before // n else int(self) % n or 1

    def __eq__(self, other: object) -> bool:
        return (
            self.before < other < self or int(self) == other
            if type(other) is int
            else super().__eq__(other)
        )

    __ne__, __hash__ = object.__ne__, int.__hash__

    def __add__(self, other: Any) -> Any:
        if type(other) is not int:
            return int(self) + other
        return Count(
            int(self) + other, self.before + other, None if self.own is None else self.own + other
        )

    def __sub__(self, other: Any) -> Any:
        return self + -other if type(other) is int else int(self) - other

    __radd__ = __add__

    def __reduce__(self) -> tuple[Any, ...]:
        return int, (int(self),)


def moved(before: int, reached: float, stops: Sequence[float | None] = ()) -> int:
    """Returns the next value of a counter.

    Args:
        before: Its last value.
        reached: The position of the run.
        stops: Intervals, the most important first. The counter stops at the last multiple that it passes, so that logs
            and checkpoints have the same numbers as in one process. The next step makes up for that.
    """
    before = int(before)
    last = max(before, int(reached + 1e-6))
    multiples = (last // int(every) * int(every) for every in stops if every and 1 <= every <= last)
    value = next((multiple for multiple in multiples if multiple > before), last)
    if before == 0 < last and stops:
        return 1  # for callbacks that act after the first step
    return value if value == before + 1 else Count(value, before)


def in_step(count: int, own: int) -> int:
    """Returns a counter as the training step sees it."""
    return (
        count
        if count == own and type(count) is int
        else Count(count, getattr(count, "before", count - 1), own)
    )


def make_plain(checkpoint: Any) -> None:
    """Replaces the counts in nested dictionaries and lists with ``int``, which is all that ``torch.load`` accepts by default."""
    for key, value in list(
        checkpoint.items() if isinstance(checkpoint, dict) else enumerate(checkpoint)
    ):
        if isinstance(value, Count):
            checkpoint[key] = int(value)
        elif isinstance(value, (dict, list)):
            make_plain(value)
