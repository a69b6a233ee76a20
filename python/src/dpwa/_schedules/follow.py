"""Drives one scheduler by the progress of the whole run instead of this worker's step count."""

from __future__ import annotations

import copy
import ctypes
import enum
import inspect
import math
import warnings
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Callable, NamedTuple

from torch.optim.lr_scheduler import LambdaLR

from .._data.position import TOLERANCE
from .._frameworks import torch_internals
from .._native import engine
from .._native.log import LOGGER
from .groups import ParamGroup, set_rates
from .length import declared_length, early_end
from .wrappers import MethodWrappers

if TYPE_CHECKING:
    from torch.optim.lr_scheduler import LRScheduler

# How often a script can step its scheduler, in the order in which dpwa_schedule_pace numbers them.
INTERVALS = ("step", "batch", "epoch")

# A restored LambdaLR is rewound if it is more than this many steps ahead of the run.
MAX_STEPS_AHEAD = 3

# A schedule has the length for DDP if it differs from that by at most this fraction.
LENGTH_TOLERANCE = 0.1

# Each call of step() raises a schedule's balance by 1, and the end of each step or epoch lowers it
# by 1, within these limits.
CALLED_EARLY = 1
CALL_IS_DUE = -1


class RunLength(NamedTuple):
    """The length of a run in each unit that a scheduler may count. An unknown length is 0."""

    steps: int  #: global steps
    epochs: float
    stretch: float  #: the steps of a single process for each global step
    accumulation: int  #: the batches in a step


class Pace(NamedTuple):
    """The number of scheduler steps for each epoch or each global step of the run."""

    is_by_epoch: bool
    rate: float


class Stage(enum.Enum):
    """The part of a worker's training that decides what a call of ``step()`` means."""

    #: The position of the run is still unknown.
    CREATED = enum.auto()
    #: The first step is still to come, and a call before it would advance the scheduler.
    MAY_SHIFT = enum.auto()
    #: The first step is still to come, and the scheduler already has the rate for it.
    READY = enum.auto()
    TRAINING = enum.auto()


class Schedule:
    """Makes each of the script's calls of ``step()`` advance a scheduler to the run's position.

    For example, with four equally fast workers, a scheduler that was created for the whole dataset
    advances by about four steps in each call. There are two exceptions:

    - Steps or epochs after which the script makes no call are left out, as they are without Dpwa.
    - Calls with arguments go through unchanged, because they specify the position themselves.

    Some scripts call ``step()`` before each step or epoch, and not after it. They make one call
    before the run's first step, which raises :attr:`shift`. All further calls follow a step or an
    epoch, like those of any other script.

    Args:
        scheduler: One of PyTorch's schedulers, or any other object with a ``step()`` method.
        interval: One of the ``INTERVALS``, or ``None`` to infer it from the scheduler's length.
        pace: The pace, if a framework steps the scheduler.
        begin_run: Enters the run, which calls :meth:`begin`.

    Attributes:
        pace: ``None`` if the scheduler takes arguments, or until a checkpoint provides the pace.
        needs_arguments: Whether ``step()`` requires arguments, or has been called with some.
        needs_metric: Whether it takes a metric, as that of ``ReduceLROnPlateau`` does.
        clock: The global step of the run.
        idle: The steps or epochs of the run after which the script has not called ``step()``.
        shift: The scheduler's step during the run's first step. It is usually 0. A call before that
            step adds 1, and setting ``last_epoch`` to -1 subtracts 1. A worker that resumes or
            joins late has not seen that call, so it gets this from its checkpoint or its peer.
    """

    def __init__(
        self,
        scheduler: LRScheduler,
        interval: str | None,
        length: RunLength,
        pace: Pace | None,
        begin_run: Callable[[], None] = lambda: None,
    ) -> None:
        self.scheduler = scheduler
        self._original_step = scheduler.step
        self._length = length
        self._begin_run = begin_run
        self._is_in_framework = pace is not None
        # A LambdaLR gets its length from a function that the script recreates on each start. Other
        # schedulers load theirs from the checkpoint.
        self._is_function = isinstance(scheduler, LambdaLR)

        parameters = inspect.signature(scheduler.step).parameters
        self.needs_metric = "metrics" in parameters
        self.needs_arguments = any(map(_is_required, parameters.values()))
        self.pace: Pace | None = None
        if not self.needs_arguments:
            self.pace = pace or _infer_pace(scheduler, interval, length)
        if not self.is_restored:
            self.require_pace()

        self.clock = 0.0
        self.idle = 0.0
        self.shift = 0
        self._stage = Stage.CREATED
        self._has_saved_shift = False
        self._rates_when_new: Sequence[float] = ()  #: empty if it was loaded or stepped before
        self._position = 0.0  #: in epochs or global steps, depending on the pace
        self._last_move = 0.0
        self._call_balance = 0
        self._steps_taken: int | None = None  #: see _current_step()

        self._wrappers = MethodWrappers(scheduler)
        self._wrappers.wrap("step", self._on_step)
        self._wrappers.wrap("step_update", self._on_step_update)

    @property
    def is_restored(self) -> bool:
        """Whether the scheduler has been stepped or loaded."""
        return getattr(self.scheduler, "last_epoch", 0) > 0

    @property
    def follows_steps(self) -> bool:
        return self.pace is not None and not self.pace.is_by_epoch

    @property
    def follows_epochs(self) -> bool:
        return self.pace is not None and self.pace.is_by_epoch

    @property
    def _counts_script_steps(self) -> bool:
        """Whether the script has computed the scheduler's length in steps, perhaps for DDP."""
        return self.follows_steps and not self._is_in_framework

    def require_pace(self) -> None:
        """Raises a ``TypeError`` if it is unclear how fast the scheduler should advance."""
        if self.pace is not None or self.needs_arguments:
            return
        message = (
            f"Dpwa cannot tell how often the {type(self.scheduler).__name__} is meant to be "
            'stepped, and workers take different numbers of steps. Pass scheduler_interval="epoch" '
            'if you call its step() once per epoch, "step" if after each optimizer step, or '
            '"batch" if after each batch of a gradient accumulation.'
        )
        declared = declared_length(self.scheduler)
        steps = self._length.steps * self._length.stretch
        if declared and steps:
            message += f" Its length is {declared:,.0f}, but the run has about {steps:,.0f} steps."
        raise TypeError(message)

    # Checkpoints.

    def state(self) -> list[Any]:
        """Returns the state for :meth:`resume`, which can be stored as JSON."""
        saved_pace = None
        if self.pace is not None:
            is_by_epoch, rate = self.pace
            saved_pace = [is_by_epoch, rate * self._saved_rate_unit(is_by_epoch)]
        return [saved_pace, self._steps_taken, self.idle, self.shift]

    def resume(self, state: list[Any]) -> None:
        """Resumes from a checkpoint, which may have been written with another world size."""
        saved_pace, steps_taken, self.idle = state[:3]
        if len(state) > 3:  # earlier versions have not saved the shift
            self.shift = state[3]
            self._has_saved_shift = True
        if saved_pace and self._needs_saved_pace():
            is_by_epoch, rate = saved_pace
            self.pace = Pace(is_by_epoch, rate / self._saved_rate_unit(is_by_epoch))
        has_own_count = hasattr(self.scheduler, "last_epoch")
        if not has_own_count and hasattr(self.scheduler, "load_state_dict"):
            self._steps_taken = steps_taken

    def resume_without_state(self, steps_done: float) -> None:
        """Resumes from a checkpoint that was written without Dpwa.

        Loading restores the scheduler's old length, which under DDP covers only one rank's share of
        the data. That length is unknown, but the scheduler's position corresponds to
        ``steps_done``, which gives the pace.
        """
        if not self._counts_script_steps or not self._length.epochs:
            return
        if not self.is_restored or self._is_function:
            return
        if torch_internals.is_new_scheduler(self.scheduler):
            return  # It was created with last_epoch=, so it has the length that the script gave it.

        self.pace = Pace(is_by_epoch=False, rate=self.scheduler.last_epoch / steps_done)
        LOGGER.warning(
            "Dpwa assumes that the scheduler's state was loaded from a checkpoint, and continues "
            "its schedule from step %d. If you have advanced a new scheduler by calling step(), "
            "remove those calls: the schedule would end too late.",
            self.scheduler.last_epoch,
        )

    def _saved_rate_unit(self, is_by_epoch: bool) -> int:
        """A rate per step is saved for the whole run, whose steps depend on the world size."""
        if is_by_epoch:
            return 1
        return max(1, self._length.steps)

    def _needs_saved_pace(self) -> bool:
        """Returns whether the scheduler has its saved length again, or has no other pace."""
        if self.needs_arguments or not self.is_restored:
            return False
        return not self._is_function or self.pace is None

    # Following the run.

    def begin(self, clock: float, epoch: float) -> None:
        """Advances the scheduler to the position at which this worker enters the run."""
        self._stage = Stage.READY
        if self.pace is None:
            return
        self._warn_of_early_end(self.pace)
        self.clock = clock
        self._position = epoch if self.pace.is_by_epoch else clock

        if self._current_step() < 0:
            self.shift = -1
        if self._may_shift():
            self._stage = Stage.MAY_SHIFT
        if torch_internals.is_new_scheduler(self.scheduler) and not self.is_restored:
            self._rates_when_new = copy.deepcopy(torch_internals.last_rates(self.scheduler))

        if self._is_function:
            self._rewind_if_ahead()
        if not self.is_restored and self._target_step() >= 1:
            # A new scheduler is about to catch up. Most schedulers multiply the optimizer's rate,
            # which may come from a checkpoint, and would then be decayed twice.
            set_rates(self._groups(), torch_internals.last_rates(self.scheduler))
        self._advance_before_first_step()

    def stepped(self) -> None:
        """Records that this worker has taken a step."""
        self._stage = Stage.TRAINING

    def move(self, position: float, expects_call: bool = True) -> None:
        """Sets the position to which the script's next call of ``step()`` advances.

        Args:
            expects_call: Whether one of the script's steps or epochs has ended.
        """
        if expects_call:
            has_omitted_call = self._call_balance == CALL_IS_DUE
            if has_omitted_call and not self._is_in_framework:
                self.idle += self._last_move
            self._last_move = position - self._position
            self._call_balance = max(CALL_IS_DUE, self._call_balance - 1)
        self._position = position

    def skip_to(self, position: float) -> None:
        """Moves past epochs that the script does not run, and for which it makes no calls."""
        self._position = position
        if self._call_balance != CALL_IS_DUE:
            self._advance()

    def release(self) -> None:
        """Gives the scheduler its own methods back."""
        self._wrappers.remove()

    def _on_step(self, step: Callable[..., object], *args: Any, **kwargs: Any) -> object:
        if any(value is not None for value in (*args, *kwargs.values())):
            self.needs_arguments = True
            self.pace = None
        is_called_by_script = not (self.needs_arguments or self._is_in_framework)
        if is_called_by_script and self._stage is Stage.CREATED:
            self._begin_run()
        if self.pace is None:
            return step(*args, **kwargs)

        if is_called_by_script and self._stage is not Stage.TRAINING:
            self._on_call_before_first_step()
        else:
            self._call_balance = min(CALLED_EARLY, self._call_balance + 1)
            self._advance()
        return None

    def _may_shift(self) -> bool:
        """Returns whether a call before the first step would still be missing from the position."""
        if self.shift != 0:
            return self.shift < 0
        if self._has_saved_shift and self.clock > 0:
            return False
        # A scheduler that is behind is about to catch up, which includes the script's next call.
        return self._current_step() + 1 > self._target_step() + TOLERANCE

    def _on_call_before_first_step(self) -> None:
        if getattr(self.scheduler, "last_epoch", math.inf) < self._current_step():
            self._undo_setback()
        elif self._stage is Stage.MAY_SHIFT:
            self.shift += 1
        self._stage = Stage.READY
        self._advance_before_first_step()

    def _undo_setback(self) -> None:
        """Handles a script that has lowered ``last_epoch`` after :meth:`begin` has caught up.

        Its call is meant to reach the current epoch, which must not decay the rates a second time.
        """
        if self._rates_when_new:
            set_rates(self._groups(), self._rates_when_new)
            self._steps_taken = -1
        self.scheduler.last_epoch = self._current_step()

    def _groups(self) -> Sequence[ParamGroup]:
        optimizer = getattr(self.scheduler, "optimizer", None)
        return getattr(optimizer, "param_groups", ())

    def _advance_before_first_step(self) -> None:
        with warnings.catch_warnings():
            # PyTorch warns if a scheduler is stepped before its optimizer.
            warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
            self._advance()

    def _on_step_update(
        self, update: Callable[..., object], num_updates: int, *args: Any, **kwargs: Any
    ) -> object:
        """Replaces the step count that the script passes to a timm scheduler with the run's."""
        return update(int(self.clock * self._length.stretch), *args, **kwargs)

    def _current_step(self) -> int:
        """Returns the scheduler's step. The first read is late, so that it sees a loaded state."""
        if self._steps_taken is None:
            self._steps_taken = max(-1, getattr(self.scheduler, "last_epoch", 0))
        return self._steps_taken

    def _target_step(self) -> float:
        """Returns the scheduler's step that corresponds to the position of the run."""
        if self.pace is None:
            return 0
        end = self._length.epochs if self.pace.is_by_epoch else self._length.steps
        # A call before each step or epoch is not repeated after the last one.
        is_at_end = 0 < end <= self._position + TOLERANCE
        shift = min(0, self.shift) if is_at_end else self.shift
        target = (self._position - self.idle) * self.pace.rate + shift
        # OneCycleLR raises an error beyond its total_steps.
        return min(target, getattr(self.scheduler, "total_steps", None) or math.inf)

    def _advance(self) -> None:
        while self._current_step() + 1 <= self._target_step() + TOLERANCE:
            self._original_step()
            self._steps_taken = self._current_step() + 1

    def _rewind_if_ahead(self) -> None:
        """With more workers than in the checkpoint, the same progress is an earlier step."""
        target = self._target_step()
        if self._current_step() > target + MAX_STEPS_AHEAD and target > 0:
            # Stop one step short, so that advancing to the target sets the learning rate.
            self._steps_taken = int(target) - 1
            self.scheduler.last_epoch = self._steps_taken

    def _warn_of_early_end(self, pace: Pace) -> None:
        """Warns if the run outlasts the schedule, as when that was made for one rank of DDP."""
        run_steps = (self._length.epochs if pace.is_by_epoch else self._length.steps) * pace.rate
        end = early_end(self.scheduler, run_steps) if run_steps else None
        if end is None:
            return
        advice = "Give the schedule and the run the same length."
        stretch = self._length.stretch
        if self._counts_script_steps and abs(end * stretch - 1) <= LENGTH_TOLERANCE:
            advice = (
                "The run counts the steps of all workers. If you kept step counts from DDP, "
                f"multiply the total and the warmup by {stretch:.0f}."
            )
        LOGGER.warning(
            "The learning rate schedule ends after about %.0f steps, but the run will advance it "
            "by %.0f. From %.0f%% of the run on, the rate stays near zero or rises again. %s",
            end * run_steps,
            run_steps,
            100 * end,
            advice,
        )


def _is_required(parameter: inspect.Parameter) -> bool:
    has_default = parameter.default is not parameter.empty
    return parameter.kind == parameter.POSITIONAL_OR_KEYWORD and not has_default


def _infer_pace(scheduler: object, interval: str | None, length: RunLength) -> Pace | None:
    """Computes the pace from the interval or the scheduler's length, if either determines it."""
    interval_number = INTERVALS.index(interval) if interval else -1
    declared = declared_length(scheduler) or 0
    is_by_epoch = ctypes.c_int32()
    rate = ctypes.c_double()
    status = engine.load().dpwa_schedule_pace(interval_number, declared, *length, is_by_epoch, rate)
    engine.check(status)
    if not rate.value:
        return None
    return Pace(bool(is_by_epoch.value), rate.value)
