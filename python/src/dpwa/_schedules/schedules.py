"""All learning rate schedules of a training."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Callable, Protocol, cast

import torch
from torch.optim.lr_scheduler import LambdaLR, LRScheduler

from .._data import Feed, steps_per_epoch
from .._data.position import TOLERANCE, Position
from .._frameworks import require_members
from .._islands.group import current_island
from .._native.log import LOGGER
from .follow import INTERVALS, Pace, RunLength, Schedule
from .groups import groups_of
from .length import early_end_of_function
from .transfer import TransferredState
from .watch import WatchedScheduler, outermost, schedulers_in

# This many different learning rates in the first steps indicate that the script has a schedule.
CHANGING_RATES = 4


class _AcceleratedScheduler(Protocol):
    """The wrapper that ``Accelerator.prepare`` puts around a scheduler."""

    scheduler: object
    step_with_optimizer: bool
    split_batches: bool


class Schedules:
    """Keeps the learning rates of a training at the position of the run.

    A schedule is either a scheduler, which a :class:`Schedule` drives, or a function that maps the
    progress to a multiplier of the initial learning rate. The training adds its schedules, and then
    calls :meth:`begin` when it enters the run, :meth:`move` after each step, and :meth:`release`
    when it closes.

    Args:
        begin_run: Enters the run. It is called if the script steps a scheduler first.

    Attributes:
        all: A :class:`Schedule` for each scheduler.
        epoch: The number of epochs that have ended or were skipped.
        may_be_local: Whether the script may still turn out to compute its learning rate from its
            own step count. The training clears it when the script reads the progress.
    """

    def __init__(
        self,
        optimizers: Sequence[torch.optim.Optimizer],
        feed: Feed,
        position: Position,
        world_size: int,
        averages: Sequence[object],
        begin_run: Callable[[], None],
    ) -> None:
        self.all: list[Schedule] = []
        self.epoch = 0
        self.may_be_local = world_size > 1 and position.has_plan
        self._begin_run = begin_run
        self._optimizers = optimizers
        self._feed = feed
        self._position = position
        self._world_size = world_size
        # With dpwa.join(epochs=...), the loader calls move_epoch() when the script's epoch ends,
        # which is within a step of the run's. Otherwise, the epochs follow from the position.
        self._has_loop_epochs = feed.whole is not None and bool(feed.epochs)
        self._functions: list[Callable[[float], float]] = []
        self._watched: list[WatchedScheduler] = []
        self._first_rates: list[float] = []
        self._transferred = TransferredState(optimizers, self.all, averages)

    def stretch(self) -> float:
        """Returns the number of steps that a single process would take for each global step.

        A script that trains for some epochs creates its scheduler for the whole dataset, whereas
        the global steps of an epoch cover only one worker's share.
        """
        feed = self._feed
        if not self._has_loop_epochs:
            return 1
        if not feed.steps_per_epoch:
            return feed.workers_per_step or self._world_size
        undivided_steps = steps_per_epoch(feed.whole, feed.accumulation) or feed.steps_per_epoch
        return undivided_steps / feed.steps_per_epoch

    # Adding schedules.

    def add_all(
        self, schedulers: Sequence[object], intervals: str | Sequence[str | None] | None
    ) -> None:
        """Adds several schedules, with one interval for each of them or the same one for all."""
        if not isinstance(intervals, (list, tuple)):
            intervals = [cast("str | None", intervals)] * len(schedulers)
        if len(intervals) != len(schedulers):
            raise ValueError(
                f"There are {len(schedulers)} schedulers, but scheduler_interval has "
                f"{len(intervals)} entries."
            )
        for scheduler, interval in zip(schedulers, intervals):
            self.add(scheduler, interval)

    def add(self, scheduler: object, interval: str | None = None, pace: Pace | None = None) -> None:
        """Adds a scheduler or a function of the progress.

        Args:
            interval: How often the script steps the scheduler, or ``None`` to infer that.
            pace: The pace, if a framework steps the scheduler.

        Raises:
            TypeError: If it is neither a scheduler nor a function, or if its interval is unclear.
        """
        if interval not in (None, *INTERVALS):
            raise ValueError(
                'The interval of a scheduler must be "step", "batch" or "epoch", but got '
                f"{interval!r}."
            )
        stretch = self.stretch()
        if type(scheduler).__name__ == "AcceleratedScheduler":
            wrapper = cast(_AcceleratedScheduler, scheduler)
            scheduler = wrapper.scheduler
            if wrapper.step_with_optimizer:
                interval = interval or "step"
                if not wrapper.split_batches:
                    stretch *= current_island().size  # It steps the scheduler once for each rank.

        length = self._run_length(stretch)
        if interval == "epoch" and not length.epochs and not self._feed.is_common_stream:
            raise TypeError(
                "A scheduler that is stepped once per epoch needs a loader, so that Dpwa knows the "
                "run's epochs. Use dpwa.join(), or pass a function of the progress in place of the "
                "scheduler."
            )

        self.may_be_local = False
        if hasattr(scheduler, "step"):
            self._add_scheduler(cast(LRScheduler, scheduler), interval, length, pace)
        else:
            self._add_function(scheduler, length)

    def watch(self, owners: Iterable[object]) -> None:
        """Watches the schedulers in some objects, and adds those that are stepped in every step."""
        schedulers = schedulers_in(owners)
        _require_members_of(*schedulers)
        self._watched = [WatchedScheduler(scheduler) for scheduler in outermost(schedulers)]

    def _run_length(self, stretch: float) -> RunLength:
        feed = self._feed
        steps = self._position.known_steps or 0
        if feed.epochs:
            epochs = feed.epochs
        elif feed.steps_per_epoch:
            epochs = steps / feed.steps_per_epoch
        else:
            epochs = 0
        return RunLength(steps, epochs, stretch, feed.accumulation)

    def _add_scheduler(
        self, scheduler: LRScheduler, interval: str | None, length: RunLength, pace: Pace | None
    ) -> None:
        _require_members_of(scheduler)
        schedule = Schedule(scheduler, interval, length, pace, self._begin_run)
        self.all.append(schedule)
        if schedule.needs_metric and self._world_size > 1:
            LOGGER.warning(
                "The scheduler %s depends on a metric that each worker computes separately, so the "
                "workers' learning rates may diverge.",
                type(scheduler).__name__,
            )

    def _add_function(self, function: object, length: RunLength) -> None:
        if not callable(function):
            raise TypeError(
                f"The scheduler is a {type(function).__name__}, which has no step() method. Pass a "
                "scheduler, or a function that maps the progress (0 to 1) to a multiplier of the "
                "initial learning rate."
            )
        if length.epochs and not length.steps:
            raise TypeError(
                "A function of the progress needs the length of the run, but the stream has none. "
                "Pass steps instead of epochs."
            )
        self._functions.append(function)
        if (end := early_end_of_function(function)) is not None:
            LOGGER.warning(
                "The learning rate schedule ends at %.0f%% of the run. From there on, the rate "
                "stays near zero or rises again.",
                100 * end,
            )

    def _observe_watched(self) -> None:
        for watched in self._watched:
            pace = watched.observe_step()
            if pace is None:
                continue
            # Most schedulers multiply the optimizer's rate, which may come from a checkpoint. This
            # one starts over, so that the rate is not decayed twice.
            watched.rewind()
            self.add(watched.scheduler, pace=pace)
            self.all[-1].begin(self._position.clock, self.epoch)
        self._watched = [watched for watched in self._watched if not watched.is_done]

    # Following the run.

    def begin(self) -> None:
        """Advances the schedulers to the position of the run, which may be past the checkpoint."""
        self.epoch = self._position.epoch
        if self._has_loop_epochs:
            self.epoch = max(self.epoch, int(self._position.loop_epoch + TOLERANCE))
        for schedule in self.all:
            schedule.begin(self._position.clock, self.epoch)

    def warn_if_local(self) -> None:
        """Warns if the script has a schedule that ignores the run. Call it before each step."""
        if not self.may_be_local:
            return
        rate = self._optimizers[-1].param_groups[0].get("lr")
        self._first_rates.append(float(rate or 0))
        if len(self._first_rates) < CHANGING_RATES:
            return
        self.may_be_local = False
        if len(set(self._first_rates)) == CHANGING_RATES:
            LOGGER.warning(
                "The learning rate schedule follows this worker's own step count, but workers take "
                "different numbers of steps, so the schedule will not end when the run does. Pass "
                "scheduler= to dpwa.join() or dpwa.Training(), or compute the learning rate from "
                "training.progress."
            )

    def move(self, ends_step: bool) -> None:
        """Moves to the position of the run, after a step or when the run begins or ends."""
        position = self._position
        if ends_step and self._watched:
            self._observe_watched()
        for schedule in self.all:
            schedule.clock = position.clock
            if ends_step:
                schedule.stepped()
            if schedule.follows_steps:
                schedule.move(position.clock, expects_call=ends_step)
        for function in self._functions:
            for group in groups_of(self._optimizers):
                group.setdefault("initial_lr", group["lr"])
                group["lr"] = group["initial_lr"] * function(position.progress)
        if not self._has_loop_epochs and position.epoch > self.epoch:
            self.move_epoch(position.epoch)

    def move_epoch(self, epoch: int, was_skipped: bool = False) -> None:
        """Ends an epoch, or skips to one that the run has reached without this worker."""
        self.epoch = epoch
        for schedule in self.all:
            if not schedule.follows_epochs:
                continue
            if was_skipped:
                schedule.skip_to(epoch)
            else:
                schedule.move(epoch)

    def release(self) -> None:
        """Gives the schedulers their own methods back."""
        for schedule in self.all:
            schedule.release()

    # State transfers.

    def changed_state(self) -> str | None:
        """Returns the state that a peer needs for :meth:`copy`, or ``None`` if it is unchanged."""
        follows_progress = bool(self._functions) or any(schedule.pace for schedule in self.all)
        return self._transferred.serialize_if_changed(follows_progress)

    def copy(self, text: str, catch_up: Callable[[], None] = lambda: None) -> None:
        """Loads the state of the peer whose model was copied. Parts that do not fit are ignored.

        Args:
            catch_up: A function that advances the schedulers to the position of the run.
        """
        self._transferred.load(text, catch_up)


def _require_members_of(*schedulers: object) -> None:
    """Checks that schedulers have the private members that Dpwa uses.

    A subclass that overrides ``step()`` lacks some of them in any version of PyTorch, so this
    checks only PyTorch's own classes, and a plain ``LambdaLR`` in place of the others.
    """
    optimizer = torch.optim.SGD([torch.zeros(1, device="cpu")], lr=1)
    plain = LambdaLR(optimizer, lambda _: 1)
    from_torch = [one for one in schedulers if type(one).__module__.startswith("torch.")]
    require_members(plain, *from_torch)
