"""Drives learning rate schedules by the progress of the whole run instead of this worker's step count."""

from __future__ import annotations

import ctypes
import inspect
import math
import warnings
from typing import Any, Callable, NamedTuple

import torch

from .._native import engine
from .._native.engine import LOGGER
from ._length import declared_length, ends_near

# In the order of the interval of dpwa_schedule_pace.
INTERVALS = ("step", "batch", "epoch")


class RunLength(NamedTuple):
    """The length of a run in each unit that a scheduler may count. A length that is not known is 0."""

    steps: int
    epochs: float
    stretch: float  #: the steps of a single process for each global step
    accumulation: int


class Pace(NamedTuple):
    """The number of scheduler steps for each epoch or each global step of the run."""

    is_by_epoch: bool
    rate: float


class Schedule:
    """Makes each of the script's calls of ``step()`` advance a scheduler to the position of the run.

    Steps or epochs after which the script does not call it are left out, as they are without Dpwa. Calls with
    arguments go through unchanged, because they specify the position themselves.

    Attributes:
        pace: ``None`` if the scheduler takes arguments, or if the pace is left to the checkpoint.
        idle: The steps or epochs of the run after which the script has not called ``step()``.
    """

    def __init__(
        self, scheduler: Any, interval: str | None, length: RunLength, pace: Pace | None
    ) -> None:
        self.scheduler, self._step, self._length, self._is_in_framework = (
            scheduler,
            scheduler.step,
            length,
            pace is not None,
        )
        parameters = inspect.signature(self._step).parameters
        self.needs_metric = "metrics" in parameters
        self.needs_arguments = any(
            one.default is one.empty and one.kind == one.POSITIONAL_OR_KEYWORD
            for one in parameters.values()
        )
        self.pace = None if self.needs_arguments else pace or _pace_of(scheduler, interval, length)
        if not self.is_restored:
            self.require_pace()
        self.clock = self.idle = self._position = self._last_move = 0.0
        self._calls_ahead = 0  #: 1 if the script has called step() before the end of the step or epoch, and -1 if it has yet to
        self._taken: int | None = None
        self._wrapped: list[str] = []
        self._wrap("step", self._called)
        self._wrap("state_dict", self._without_wrappers)
        self._wrap("step_update", self._update_by_clock)

    @property
    def is_restored(self) -> bool:
        """Whether the scheduler has been stepped or loaded."""
        return getattr(self.scheduler, "last_epoch", 0) > 0

    def require_pace(self) -> None:
        if self.pace is None and not self.needs_arguments:
            declared, steps = (
                declared_length(self.scheduler),
                self._length.steps * self._length.stretch,
            )
            misfit = (
                f" Its length is {declared:,.0f}, but the run has about {steps:,.0f} steps."
                if declared and steps
                else ""
            )
            raise TypeError(
                f"Dpwa cannot tell how often the {type(self.scheduler).__name__} is meant to be stepped, and workers take "
                'different numbers of steps. Pass scheduler_interval="epoch" if you call its step() once per epoch, "step" if '
                f'after each optimizer step, or "batch" if after each batch of a gradient accumulation.{misfit}'
            )

    def state(self) -> list[Any]:
        pace = self.pace and [
            self.pace.is_by_epoch,
            self.pace.rate * (1 if self.pace.is_by_epoch else self._length.steps or 1),
        ]
        return [pace, self._taken, self.idle]

    def resume(self, state: list[Any]) -> None:
        """Resumes from a checkpoint. The scheduler has its saved length again, which may belong to a different world size."""
        pace, taken, self.idle = state
        if (
            pace
            and self.is_restored
            and not self.needs_arguments
            and not (self._is_function and self.pace)
        ):
            self.pace = Pace(pace[0], pace[1] / (1 if pace[0] else self._length.steps or 1))
        if not hasattr(self.scheduler, "last_epoch") and hasattr(self.scheduler, "load_state_dict"):
            self._taken = taken

    def resume_without_state(self, steps_done: float) -> None:
        """Resumes from a checkpoint that was written without Dpwa.

        Loading restores the scheduler's old length, which under DDP covers only one rank's share of the data. That
        length is unknown, but the scheduler's position corresponds to ``steps_done``, which gives the pace.
        """
        is_new = (
            getattr(self.scheduler, "_step_count", None) == 1
        )  # created with last_epoch=, so it has the script's length
        is_stretched = (
            self.pace
            and not self.pace.is_by_epoch
            and self._length.epochs
            and not self._is_in_framework
        )
        if is_stretched and self.is_restored and not self._is_function and not is_new:
            self.pace = Pace(False, self.scheduler.last_epoch / steps_done)
            LOGGER.warning(
                "Dpwa assumes that the scheduler's state was loaded from a checkpoint, and continues its schedule from step %d. "
                "If you have advanced a new scheduler by calling step(), remove those calls: the schedule would end too late.",
                self.scheduler.last_epoch,
            )

    def begin(self, clock: float, epoch: float) -> None:
        """Advances the scheduler to the position at which this worker enters the run."""
        if self.pace is None:
            return
        if not self.pace.is_by_epoch and not self._is_in_framework:
            self._warn_of_ddp_length(self._length.steps * self.pace.rate, self.pace.rate)
        self.clock, self._position = clock, epoch if self.pace.is_by_epoch else clock
        # With more workers than in the checkpoint, the same progress is an earlier step.
        if self._is_function and self._count() > self._target() + 3 > 3:
            self._taken = self.scheduler.last_epoch = int(self._target()) - 1
        if not self.is_restored and self._target() >= 1:
            # Most schedulers multiply the optimizer's rate, which a checkpoint may have decayed already.
            groups = getattr(getattr(self.scheduler, "optimizer", None), "param_groups", ())
            for group, rate in zip(groups, getattr(self.scheduler, "_last_lr", ())):
                group["lr"] = rate
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
            self._advance()

    def move(self, position: float, expects_call: bool = True) -> None:
        if expects_call:
            self.idle += (
                self._last_move if self._calls_ahead < 0 and not self._is_in_framework else 0
            )
            self._last_move, self._calls_ahead = (
                position - self._position,
                max(-1, self._calls_ahead - 1),
            )
        self._position = position

    def skip_to(self, position: float) -> None:
        self._position = position
        if self._calls_ahead >= 0:
            self._advance()

    def release(self) -> None:
        for name in self._wrapped:
            wrapper = vars(self.scheduler).pop(name, None)
            if isinstance(wrapper, _Wrapper) and wrapper.was_attribute:
                setattr(self.scheduler, name, wrapper.__wrapped__)

    @property
    def _is_function(self) -> bool:
        """Whether the schedule is a function that the script recreates on each start, rather than state in the checkpoint."""
        return isinstance(self.scheduler, torch.optim.lr_scheduler.LambdaLR)

    def _warn_of_ddp_length(self, length: float, stretch: float) -> None:
        """Warns if the scheduler will be stepped ``length`` times, but was created for only one worker's share of these steps."""
        if (
            min(stretch, self._length.stretch) >= 1.5
            and length
            and ends_near(self.scheduler, length / self._length.stretch)
        ):
            LOGGER.warning(
                "The learning rate schedule ends after about %.0f steps, but the run will advance it by %.0f steps, because "
                "it counts the steps of all workers. The learning rate would reach its minimum at %.0f%% of the run. If you "
                "kept step counts from DDP, multiply the total and the warmup by %.0f.",
                length / self._length.stretch,
                length,
                100 / self._length.stretch,
                self._length.stretch,
            )

    def _called(self, step: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        if any(value is not None for value in (*arguments, *options.values())):
            self.needs_arguments, self.pace = True, None
        if self.pace is None:
            return step(*arguments, **options)
        self._calls_ahead = min(1, self._calls_ahead + 1)
        return self._advance()

    def _update_by_clock(
        self, update: Callable[..., Any], num_updates: int, *arguments: Any, **options: Any
    ) -> Any:
        """Replaces the step count that the script passes to a timm scheduler with the run's clock."""
        return update(int(self.clock * self._length.stretch), *arguments, **options)

    def _without_wrappers(self, state_dict: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        return {
            key: value for key, value in state_dict().items() if not isinstance(value, _Wrapper)
        }

    def _count(self) -> int:
        if self._taken is None:
            self._taken = max(0, getattr(self.scheduler, "last_epoch", 0))
        return self._taken

    def _target(self) -> float:
        # OneCycleLR raises an error beyond its total_steps.
        target = (self._position - self.idle) * self.pace.rate if self.pace else 0
        return min(target, getattr(self.scheduler, "total_steps", None) or math.inf)

    def _advance(self) -> None:
        while self._count() + 1 <= self._target() + 1e-6:
            self._step()
            self._taken = self._count() + 1

    def _wrap(self, name: str, function: Callable[..., Any]) -> None:
        if hasattr(self.scheduler, name):
            setattr(self.scheduler, name, _Wrapper(self.scheduler, name, function))
            self._wrapped.append(name)


class _Wrapper:
    """Overrides a method on a single object. A copy or a pickle of the object gets the original method back."""

    def __init__(self, owner: Any, name: str, function: Callable[..., Any]) -> None:
        self.__wrapped__, self.was_attribute = getattr(owner, name), name in vars(owner)
        self._owner, self._name, self._function = owner, name, function

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        return self._function(self.__wrapped__, *arguments, **options)

    def __reduce__(self) -> tuple[Any, ...]:
        return getattr, (self._owner, self._name)


def _pace_of(scheduler: Any, interval: str | None, length: RunLength) -> Pace | None:
    is_by_epoch, rate = ctypes.c_int32(), ctypes.c_double()
    number = INTERVALS.index(interval) if interval else -1
    engine.check(
        engine.load().dpwa_schedule_pace(
            number, declared_length(scheduler) or 0, *length, is_by_epoch, rate
        )
    )
    return Pace(bool(is_by_epoch.value), rate.value) if rate.value else None
