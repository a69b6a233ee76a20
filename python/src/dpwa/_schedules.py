"""Drives learning rate schedules by the progress of the whole run instead of this worker's step count."""
from __future__ import annotations

import inspect
import warnings
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Callable

import torch

from ._native.engine import LOGGER
from ._schedule_length import ends_near

# Several calls per step are accepted as a pattern only after this many steps in a row, because a GradScaler skips
# steps.
STEADY_STEPS = 8


@dataclass
class Position:
    """The current position of a training run."""

    steps: int  #: the planned number of steps
    clock: float = 0.0
    own_steps: int = 0
    skipped_epochs: int = 0  #: epochs that the run completed without this worker
    is_between_epochs: bool = False
    is_done: bool = False
    epochs: float = 0  #: the planned number of epochs, or 0 if the length is given in steps


class FunctionSchedule:
    """Sets the learning rates to their initial values times a function of the progress."""

    def __init__(self, function: Callable[[float], float], optimizers: Sequence[torch.optim.Optimizer]) -> None:
        self._function, self._optimizers = function, optimizers

    def advance(self, position: Position) -> None:
        factor = self._function(position.clock / position.steps)
        for group in (group for optimizer in self._optimizers for group in optimizer.param_groups):
            group["lr"] = group.setdefault("initial_lr", group["lr"]) * factor


class Schedule:
    """Steps a scheduler by the run's clock, at the same pace at which the script would step it.

    The script's calls to ``step()`` go through until that pace is known, and are no-ops afterwards. Calls between
    epochs always go through, because all workers end their epochs together. So do calls with arguments, which specify
    the position themselves.

    Args:
        pace: Scheduler steps per clock step, or ``None`` to infer it from the script's calls.
        stretch: The number of steps that the scheduler was created for, divided by the number of clock steps.
        position: Returns the current position of the run.
    """

    def __init__(self, scheduler: Any, pace: float | None, stretch: float, position: Callable[[], Position]) -> None:
        self.scheduler, self.pace = scheduler, pace
        self._stretch, self._position, self._step = stretch, position, scheduler.step
        parameters = inspect.signature(self._step).parameters
        self.needs_arguments = any(one.default is one.empty and one.kind == one.POSITIONAL_OR_KEYWORD for one in parameters.values())
        self._taken: int | None = None
        self._calls: Counter[int] = Counter()  #: step() calls within epochs, keyed by the number of optimizer steps before them
        self._lag = 0.0  #: scheduler steps skipped because the script started to call step() late
        self._past_pace: float | None = None  #: the pace up to a checkpoint that was written without Dpwa
        self._skipped_epochs = 0
        self._wrapped: list[str] = []
        self._wrap("step", self._called)
        self._wrap("state_dict", self._without_wrappers)
        self._wrap("step_update", self._update_by_clock)
        self.needs_metric = "metrics" in parameters

    @property
    def is_guessing(self) -> bool:
        """Whether the pace is still unknown although the script steps the scheduler within epochs, or may yet do so."""
        steps = self._position().own_steps
        return self.pace is None and not self.needs_arguments and (steps < 1 or steps in self._calls)

    @property
    def is_restored(self) -> bool:
        """Whether the scheduler has been stepped or loaded."""
        return getattr(self.scheduler, "last_epoch", 0) > 0

    def state(self, steps: int) -> list[Any]:
        return [self.pace and self.pace * steps, self._taken]

    def resume(self, state: list[Any], steps: int) -> None:
        """Resumes from a checkpoint. The scheduler has its saved length again, which may belong to a different world size."""
        length, taken = state
        if length and self.is_restored and not self._is_function:
            self.pace = length / steps
        if not hasattr(self.scheduler, "last_epoch") and hasattr(self.scheduler, "load_state_dict"):
            self._taken = taken

    def resume_without_state(self, steps_done: float) -> None:
        """Resumes from a checkpoint that was written without Dpwa.

        Loading restores the scheduler's old length, which under DDP covers only one rank's share of the data. That
        length is unknown, but the scheduler's position corresponds to ``steps_done``, which gives the pace.
        """
        is_new = getattr(self.scheduler, "_step_count", None) == 1  # created with last_epoch=, so it has the script's length
        if self.is_restored and not self._is_function and not is_new:
            self._past_pace = self.scheduler.last_epoch / steps_done
            LOGGER.warning("Dpwa assumes that the scheduler's state was loaded from a checkpoint, and continues its schedule from step %d. "
                           "If you have advanced a new scheduler by calling step(), remove those calls: the schedule would end too late.",
                           self.scheduler.last_epoch)

    def before_step(self, position: Position) -> None:
        """Infers the pace from the scheduler calls between optimizer steps."""
        if self.pace is not None or self.needs_arguments:
            return
        times = [time for time in self._calls if time > 0]
        counts = [self._calls[time] for time in times[-STEADY_STEPS:]]
        if len(times) > 1 and (counts[-1] == 1 or counts == counts[-1:] * STEADY_STEPS):
            gap = times[-1] - times[-2]
            self.pace, self._lag = counts[-1] * self._stretch / gap, counts[-1] * max(0, times[0] - gap) / gap
            if self._past_pace:  # not applied earlier, because a scheduler that is stepped once per epoch has no pace
                self.pace, self._lag = self._past_pace, 0.0
            elif not self._lag:  # a scheduler that starts late is meant to cover only a part of the run
                self._warn_of_ddp_length(position.steps * self.pace)
            self.advance(position)
        elif not times and position.own_steps > 0 and position.skipped_epochs > self._skipped_epochs:
            self._step_to(self._count() + position.skipped_epochs - self._skipped_epochs)
            self._skipped_epochs = position.skipped_epochs

    def advance(self, position: Position) -> None:
        """Steps the scheduler up to the clock. The last scheduler step is left to the script's own call."""
        if self.pace is not None and not self.needs_arguments:
            self._step_to(min(position.clock, position.steps - 1) * self.pace - self._lag)

    def release(self) -> None:
        for name in self._wrapped:
            wrapper = vars(self.scheduler).pop(name, None)
            if isinstance(wrapper, _Wrapper) and wrapper.was_attribute:
                setattr(self.scheduler, name, wrapper.__wrapped__)

    @property
    def _is_function(self) -> bool:
        """Whether the schedule is a function that the script recreates on each start, rather than state in the checkpoint."""
        return isinstance(self.scheduler, torch.optim.lr_scheduler.LambdaLR)

    def _warn_of_ddp_length(self, length: float) -> None:
        """Warns if the scheduler will be stepped ``length`` times, but was created for only one worker's share of these steps."""
        if self._stretch >= 1.5 and ends_near(self.scheduler, length / self._stretch):
            LOGGER.warning("The learning rate schedule ends after about %.0f steps, but the run will advance it by %.0f steps, because "
                           "with epochs= it counts the steps of all workers. The learning rate would reach its minimum at %.0f%% of the "
                           "run. If you kept step counts from DDP, multiply the total and the warmup by %.0f, or pass steps= instead of "
                           "epochs=.", length / self._stretch, length, 100 / self._stretch, self._stretch)

    def _called(self, step: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        position = self._position()
        if any(value is not None for value in (*arguments, *options.values())):
            self.needs_arguments = True
            return step(*arguments, **options)
        if self.pace is None:
            if position.is_done and position.skipped_epochs and self._count() >= position.epochs:
                return None  # the scheduler has already been stepped for the epochs that are left in this worker's loop
            if not position.is_between_epochs:
                self._calls[position.own_steps] += 1
            self._step_to(self._count() + 1)
        elif position.is_done:
            self._step_to(position.clock * self.pace - self._lag)
        return None

    def _update_by_clock(self, update: Callable[..., Any], num_updates: int, *arguments: Any, **options: Any) -> Any:
        """Replaces the step count that the script passes to a timm scheduler with the run's clock."""
        return update(int(self._position().clock * self._stretch), *arguments, **options)

    def _without_wrappers(self, state_dict: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        return {key: value for key, value in state_dict().items() if not isinstance(value, _Wrapper)}

    def _count(self) -> int:
        if self._taken is None:
            self._taken = max(0, getattr(self.scheduler, "last_epoch", 0))
        return self._taken

    def _step_to(self, target: float) -> None:
        # With more workers than in the checkpoint, the same progress is an earlier step.
        if self._is_function and self.pace and self._count() > target + 3 > 3:
            self._taken = self.scheduler.last_epoch = int(target) - 1
        while self._count() + 1 <= target + 1e-6:
            if self._position().own_steps == 0:
                with warnings.catch_warnings():
                    warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
                    self._step()
            else:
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


def warn_of_metric(scheduler: Any) -> None:
    LOGGER.warning("The scheduler %s depends on a metric that each worker computes separately, so the workers' learning rates may "
                   "diverge.",
                   type(scheduler).__name__)
