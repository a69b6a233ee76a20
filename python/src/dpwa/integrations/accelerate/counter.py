"""Makes the script's own step counter count the steps of all workers.

One step of this worker may advance the run by several, but the script expects to see each number
that it acts on::

    if global_step % args.checkpointing_steps == 0:
        accelerator.save_state(f"checkpoint-{global_step}")

So the counter stops at these numbers, and catches up in the next step. It learns them by watching
the script's ``%`` for one step. Unlike a framework's ``Count``, it is a plain ``int`` from then on,
because scripts put it into ``torch.save``.
"""

from __future__ import annotations

from typing import Callable, NamedTuple

from ...data._position import TOLERANCE
from .template import OtherScriptError
from .variables import Variables


class _Interval(NamedTuple):
    """A test of the script, which is true if ``(step + offset) % period == 0``."""

    period: int
    offset: int

    def last_step_up_to(self, step: int) -> int:
        return step - (step + self.offset) % self.period


class _Probe(int):
    """An ``int`` that reports each ``%`` on itself, and on the numbers that are added to it."""

    report: Callable[[int, int], None]

    def __new__(cls, value: int, report: Callable[[int, int], None]) -> _Probe:
        probe = super().__new__(cls, value)
        probe.report = report
        return probe

    def __add__(self, other: int) -> int:
        total = int(self) + other
        return _Probe(total, self.report) if type(total) is int else total

    def __mod__(self, period: int) -> int:
        if isinstance(period, int) and period > 1:
            self.report(int(self), period)
        return int(self) % period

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
        self._intervals: set[_Interval] = set()
        #: Whether the script has been watched as the main process, and as another one. Some of
        #: its tests come after a guard for the main process.
        self._watched_roles: set[bool] = set()

    def show(self, variables: Variables) -> None:
        """Sets the variable to :attr:`step`."""
        variables.write(self._name, self.step)

    def check(self, variables: Variables) -> None:
        """Refuses a script that counts anything else. Call it between two batches."""
        if variables.read()[self._name] != self.step:
            raise self._counts_something_else()

    def advance(self, variables: Variables, clock: float, limit: int, is_main: bool) -> None:
        """Sets the variable so that the script's own ``+= 1`` brings it to the step of the run.

        Call it directly after an optimizer step.

        Args:
            clock: The global step of the run.
            limit: The highest value that the script may see.
        """
        # Most scripts count after the optimizer's step, and some before it.
        still_to_count = self.step + 1 - variables.read()[self._name]
        if still_to_count not in (0, 1):
            raise self._counts_something_else()

        if is_main in self._watched_roles:
            self.step = min(self._next_step(int(clock + TOLERANCE), limit), limit)
            variables.write(self._name, self.step - still_to_count)
        else:
            self._watched_roles.add(is_main)
            self.step = min(self.step + 1, limit)
            variables.write(self._name, _Probe(self.step - still_to_count, self._add_interval))

    def _next_step(self, reached: int, limit: int) -> int:
        reached = min(reached, limit)
        if reached <= self.step:
            # A worker with small batches may not have advanced the run. If its counter stayed on
            # a checkpoint's number, the script would save that again.
            is_stop = any(one.last_step_up_to(self.step) == self.step for one in self._intervals)
            return self.step + 1 if is_stop else self.step
        stops = [one.last_step_up_to(reached) for one in self._intervals]
        return min((stop for stop in stops if stop > self.step), default=reached)

    def _add_interval(self, tested: int, period: int) -> None:
        self._intervals.add(_Interval(period, offset=tested - self.step))

    def _counts_something_else(self) -> OtherScriptError:
        return OtherScriptError(f"its {self._name} does not count the optimizer's steps")
