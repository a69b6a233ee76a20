"""The step counter that a framework shows to the program.

It counts the steps of the whole run, so one step of this worker may advance it by many, or not at
all. Programs and frameworks assume that they see every number once::

    if trainer.global_step % 10 == 0:
        save()

With the steps 8, 12, 20 and 20, this code would miss 10, and save twice at 20. Two measures prevent
that. :func:`moved` stops the counter at the multiples of the intervals that Dpwa knows of, and a
:class:`Count` answers the tests that only the program knows of.

A ``Count`` is only for the framework. Outside this module, Dpwa's own code passes it on, or
converts it with ``int()``, but never computes with it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from .._data.position import TOLERANCE

# Within a training step, a period up to this length is assumed to alternate the work of the steps,
# as between a generator and its critic. A longer one is assumed to trigger an event, such as a log.
SHORT_PERIOD = 16

# Keeps a rounding error from putting the run just before the epoch that it has reached.
EPOCH_TOLERANCE = 1e-9


class Count(int):
    """An ``int`` that also stands for the numbers that it has just skipped.

    Trick: ``==`` and ``%`` deliberately break the rules of arithmetic. After a jump from 8 to 12:

    >>> step = Count(12, before=8)
    >>> [n for n in range(20) if step == n]
    [9, 10, 11, 12]
    >>> step % 10 == 0
    True

    A count that has stayed on a multiple does not trigger again:

    >>> Count(20, before=20) % 10 == 0
    False

    One of two workers might see only even steps, and would never train the critic of a GAN. Short
    periods therefore use the worker's own count, if that is given:

    >>> Count(12, before=10, own=5) % 2
    1

    Adding or subtracting an ``int`` keeps these rules, for tests such as ``(step + 1) % 10 == 0``.
    Everything else uses the plain value, including ``<``, formatting, pickling and the hash. So
    ``step in [10]`` is true above, but ``step in {10}`` is not.

    Args:
        before: The previous value of the counter.
        own: Within a training step, the count of this worker alone.
    """

    before: int
    own: int | None

    def __new__(cls, value: int, before: int, own: int | None = None) -> Count:
        count = super().__new__(cls, value)
        count.before = before
        count.own = own
        return count

    def __mod__(self, period: int) -> int:
        value = int(self)
        if not isinstance(period, (int, float)) or period <= 1:
            return value % period
        if self.own is not None and period <= SHORT_PERIOD:
            return self.own % period

        has_reached_multiple = value // period > self.before // period
        if has_reached_multiple:
            return 0
        remainder = value % period
        if remainder == 0:
            return 1  # the program has already acted on this multiple
        return remainder

    def __eq__(self, other: object) -> bool:
        if type(other) is not int:
            return super().__eq__(other)
        value = int(self)
        was_skipped = self.before < other < value
        return was_skipped or other == value

    __ne__ = object.__ne__  # unlike that of int, it negates __eq__
    __hash__ = int.__hash__  # so a set or a dict sees only the value, not the skipped numbers

    def __add__(self, other: int) -> int:
        if type(other) is not int:
            return int(self) + other
        return shifted(self, other)

    __radd__ = __add__

    def __sub__(self, other: int) -> int:
        if type(other) is not int:
            return int(self) - other
        return shifted(self, -other)

    def __reduce__(self) -> tuple[type[int], tuple[int]]:
        return int, (int(self),)


def shifted(count: int, offset: int) -> int:
    """Adds an offset to a counter, and to the numbers that it has skipped."""
    if not isinstance(count, Count):
        return count + offset
    own = None if count.own is None else count.own + offset
    return Count(int(count) + offset, count.before + offset, own)


def moved(before: int, reached: float, stops: Sequence[float | None] = ()) -> int:
    """Returns the next value of a counter, which is a ``Count`` unless it has advanced by 1.

    The counter stops at the last multiple of an interval that it passes, so that logs and
    checkpoints have the same numbers as in one process. It catches up in the next step:

    >>> moved(11, 37.0, stops=[10])
    30
    >>> moved(30, 38.5, stops=[10])
    38

    Args:
        before: The last value of the counter. It never goes back.
        reached: The position of the run, in steps.
        stops: The intervals, the most important first. ``None`` and values below 1 are ignored.
    """
    before = int(before)
    target = max(before, int(reached + TOLERANCE))
    leaves_zero = before == 0 and target > 0
    if leaves_zero and stops:
        return 1  # some callbacks act after the first step, so that is a stop too

    value = _next_stop(before, target, stops)
    if value == before + 1:
        return value
    return Count(value, before)


def _next_stop(before: int, target: int, intervals: Sequence[float | None]) -> int:
    for interval in intervals:
        if interval and 1 <= interval <= target:
            last_multiple = target - target % int(interval)
            if last_multiple > before:
                return last_multiple
    return target


def in_step(count: int, own: int) -> int:
    """Returns a counter as a training step sees it, with this worker's ``own`` count attached."""
    if isinstance(count, Count):
        return Count(count, count.before, own)
    if type(count) is int and count == own:
        return count
    return Count(count, before=count - 1, own=own)


def make_plain(checkpoint: dict[Any, Any] | list[Any]) -> None:
    """Replaces each ``Count`` in nested dictionaries and lists with an ``int``.

    A pickled ``Count`` is a call of ``int``, which ``torch.load`` rejects by default.
    """
    entries = checkpoint.items() if isinstance(checkpoint, dict) else enumerate(checkpoint)
    for key, value in list(entries):
        if isinstance(value, Count):
            checkpoint[key] = int(value)
        elif isinstance(value, (dict, list)):
            make_plain(value)
