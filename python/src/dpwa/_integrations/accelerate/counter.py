"""Makes the script's own step counter count the steps of all workers.

One step of this worker may advance the run by several, but the script expects to see each number
that it acts on::

    if global_step % args.checkpointing_steps == 0:
        accelerator.save_state(f"checkpoint-{global_step}")

So the counter stops at these numbers, and catches up in the next steps. It learns them by watching
the script's tests for one step. Unlike a framework's ``Count``, it is a plain ``int`` otherwise,
because scripts put it into ``torch.save``.
"""

from __future__ import annotations

import operator
from typing import Any, Callable, NamedTuple

from ..._data.position import TOLERANCE
from .template import OtherScriptError
from .variables import Variables

# After a pause, the counter visits only this many of an interval's last multiples. It would never
# catch up with an interval that is shorter than its jumps.
MAX_MISSED_STOPS = 3


class _Interval(NamedTuple):
    """A test of the script, which is true if ``(step + offset) % period == 0``."""

    period: int
    offset: int

    def stops_up_to(self, step: int) -> list[int]:
        """Returns the last steps at which the test is true."""
        last = step - (step + self.offset) % self.period
        return [last - missed * self.period for missed in range(MAX_MISSED_STOPS)]


class _Tests:
    """The tests of its counter that the script has been seen to make."""

    def __init__(self) -> None:
        self.intervals: set[_Interval] = set()
        #: The steps with which it has compared the counter.
        self.thresholds: set[int] = set()

    def stops_up_to(self, step: int) -> list[int]:
        """Returns the steps that the script may act on. With ``>``, that is one step later."""
        multiples = [stop for one in self.intervals for stop in one.stops_up_to(step)]
        compared = [stop for one in self.thresholds for stop in (one, one + 1) if stop <= step]
        return multiples + compared


def _watched(compare: Callable[[int, Any], bool]) -> Callable[[_Probe, object], bool]:
    def method(probe: _Probe, other: object) -> bool:
        if type(other) is int:
            probe.tests.thresholds.add(other - probe.offset)
        return compare(int(probe), other)

    return method


class _Probe(int):
    """An ``int`` that records each ``%`` and each comparison, also after an addition.

    Trick: it stands in for the counter, so it sees tests that only the script knows of.

    Args:
        offset: By how much the value exceeds the step that the counter stands for.
    """

    offset: int
    tests: _Tests

    def __new__(cls, value: int, offset: int, tests: _Tests) -> _Probe:
        probe = super().__new__(cls, value)
        probe.offset = offset
        probe.tests = tests
        return probe

    def __add__(self, other: int) -> int:
        if type(other) is not int:
            return int(self) + other
        return _Probe(int(self) + other, self.offset + other, self.tests)

    def __mod__(self, period: int) -> int:
        if type(period) is int and period > 1:
            self.tests.intervals.add(_Interval(period, self.offset))
        return int(self) % period

    __eq__ = _watched(operator.eq)
    __ne__ = _watched(operator.ne)
    __lt__ = _watched(operator.lt)
    __le__ = _watched(operator.le)
    __gt__ = _watched(operator.gt)
    __ge__ = _watched(operator.ge)
    __hash__ = int.__hash__

    def __reduce__(self) -> tuple[type[int], tuple[int]]:
        return int, (int(self),)


class StepCounter:
    """The variable in which the script counts its optimizer steps.

    Attributes:
        step: Its value between two steps.
    """

    def __init__(self, name: str, step: int) -> None:
        self.step = step
        self._name = name
        self._tests = _Tests()
        #: The roles in which the script has been watched since it last passed a threshold. Some of
        #: its tests stand behind a guard for the main process, or for the end of a warm-up.
        self._watched_roles: set[bool] = set()

    def show(self, variables: Variables) -> None:
        """Sets the variable to :attr:`step`."""
        variables.write(self._name, self.step)

    def check(self, variables: Variables) -> None:
        """Refuses a script that counts anything else. Call it between two batches."""
        if self._read(variables) != self.step:
            raise self._counts_something_else()

    def advance(self, variables: Variables, clock: float, limit: int, is_main: bool) -> None:
        """Sets the variable so that the script's own ``+= 1`` brings it to the step of the run.

        Call it directly after an optimizer step.

        Args:
            clock: The global step of the run.
            limit: The highest value that the script may see.
        """
        # Most scripts count after the optimizer's step, and some before it.
        still_to_count = self.step + 1 - self._read(variables)
        if still_to_count not in (0, 1):
            raise self._counts_something_else()

        if self.step - 1 in self._tests.thresholds:
            self._watched_roles.clear()
        if is_main in self._watched_roles:
            self.step = min(self._next_step(min(int(clock + TOLERANCE), limit)), limit)
            variables.write(self._name, self.step - still_to_count)
        else:
            self._watched_roles.add(is_main)
            self.step = min(self.step + 1, limit)
            probe = _Probe(self.step - still_to_count, -still_to_count, self._tests)
            variables.write(self._name, probe)

    def _read(self, variables: Variables) -> int:
        return int(variables.read()[self._name])

    def _next_step(self, reached: int) -> int:
        if reached > self.step:
            stops = self._tests.stops_up_to(reached)
            return min((stop for stop in stops if stop > self.step), default=reached)
        # A worker with small batches may not have advanced the run. If its counter stayed on a
        # checkpoint's number, the script would save that again.
        is_at_stop = self.step in self._tests.stops_up_to(self.step)
        return self.step + 1 if is_at_stop else self.step

    def _counts_something_else(self) -> OtherScriptError:
        return OtherScriptError(f"its {self._name} does not count the optimizer's steps")
