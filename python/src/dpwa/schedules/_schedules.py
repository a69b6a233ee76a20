"""All learning rate schedules of a training."""

from __future__ import annotations

import contextlib
import copy
import json
import math
from collections.abc import Iterable, Sequence
from typing import Any, Callable

import torch
from torch.optim.lr_scheduler import LRScheduler

from .._frameworks import require_members
from .._native.engine import LOGGER
from ..data import Feed, steps_per_epoch
from ..data._position import TOLERANCE, Position
from ..islands._group import current_island
from ._follow import INTERVALS, Pace, RunLength, Schedule

# This many different learning rates in consecutive steps indicate a schedule.
CHANGING_RATES = 4

# A scheduler that advances equally in this many first steps is stepped in every step.
WATCHED_STEPS = 3

# The counters of PyTorch's and ema-pytorch's moving averages. While they are 0, an update overwrites the average with the model.
COUNTERS = ("n_averaged", "initted", "step")

# The step sizes that Prodigy and D-Adaptation have found. Their other scalars belong to the state of each weight, which starts anew.
STEP_SIZES = ("d", "d_max")


class Schedules:
    """The schedulers and schedule functions of a training, and the learning rates that go with a copy of the model."""

    def __init__(
        self,
        optimizers: Sequence[torch.optim.Optimizer],
        feed: Feed,
        position: Position,
        world_size: int,
        averages: Sequence[Any],
    ) -> None:
        self.all: list[Schedule] = []
        self.epoch = 0  #: the epochs that have ended or were skipped
        #: whether the script may still turn out to compute a schedule from its own step count
        self.may_be_local = world_size > 1 and position.has_plan
        self._optimizers, self._feed, self._position, self._world_size = (
            optimizers,
            feed,
            position,
            world_size,
        )
        #: the loader of dpwa.join ends its epochs itself, within a step of the run's
        self._has_loop_epochs = feed.whole is not None and bool(feed.epochs)
        self._functions: list[Callable[[float], float]] = []
        self._first_rates: list[float] = []
        self._counters = [
            (one, name)
            for one in averages
            for name in COUNTERS
            if torch.is_tensor(getattr(one, name, None))
        ]
        self._counts: list[int] = []
        self._versions: list[
            tuple[int, int]
        ] = []  #: the identity and the version of each counter when it was read
        self._published: Any = None
        self._watched: list[
            tuple[Any, Any, list[int]]
        ] = []  #: each scheduler, its first state, and its count after each step

    def add_all(self, schedulers: list[Any], intervals: Any) -> None:
        intervals = (
            intervals if isinstance(intervals, (list, tuple)) else [intervals] * len(schedulers)
        )
        if len(intervals) != len(schedulers):
            raise ValueError(
                f"There are {len(schedulers)} schedulers, but scheduler_interval has {len(intervals)} entries."
            )
        for scheduler, interval in zip(schedulers, intervals):
            self.add(scheduler, interval)

    def add(self, scheduler: Any, interval: str | None = None, pace: Pace | None = None) -> None:
        """Adds a scheduler or a function of the progress. A framework that steps the scheduler itself passes the ``pace``.

        Raises:
            TypeError: If it is neither, or if its interval is unclear.
        """
        if interval not in (None, *INTERVALS):
            raise ValueError(
                f'The interval of a scheduler must be "step", "batch" or "epoch", but got {interval!r}.'
            )
        feed, stretch = self._feed, self.stretch()
        if type(scheduler).__name__ == "AcceleratedScheduler":
            if scheduler.step_with_optimizer:
                # It steps the scheduler once for each process that Accelerate shows.
                interval, stretch = (
                    interval or "step",
                    stretch * (1 if scheduler.split_batches else current_island().size),
                )
            scheduler = scheduler.scheduler
        steps, per_epoch = self._position.known_steps or 0, feed.steps_per_epoch
        length = RunLength(
            steps,
            feed.epochs or (steps / per_epoch if per_epoch else 0),
            stretch,
            feed.accumulation,
        )
        if interval == "epoch" and not length.epochs and not feed.is_common_stream:
            raise TypeError(
                "A scheduler that is stepped once per epoch needs a loader, so that Dpwa knows the run's epochs. Use "
                "dpwa.join(), or pass a function of the progress in place of the scheduler."
            )

        self.may_be_local = False
        if hasattr(scheduler, "step"):
            _require_members_of(scheduler)
            self.all.append(Schedule(scheduler, interval, length, pace))
            if self.all[-1].needs_metric and self._world_size > 1:
                LOGGER.warning(
                    "The scheduler %s depends on a metric that each worker computes separately, so the workers' learning "
                    "rates may diverge.",
                    type(scheduler).__name__,
                )
            return
        if not callable(scheduler):
            raise TypeError(
                f"The scheduler is a {type(scheduler).__name__}, which has no step() method. Pass a scheduler, or a "
                "function that maps the progress (0 to 1) to a multiplier of the initial learning rate."
            )
        if length.epochs and not length.steps:
            raise TypeError(
                "A function of the progress needs the length of the run, but the stream has none. Pass steps instead of "
                "epochs."
            )
        self._functions.append(scheduler)

    def watch(self, owners: Iterable[Any]) -> None:
        """Looks for schedulers among the attributes of objects. Those that the script turns out to step in every step are added."""
        found = {
            one
            for owner in owners
            for one in vars(owner).values()
            if isinstance(one, LRScheduler) and hasattr(one, "last_epoch")
        }
        _require_members_of(*found)
        parts = {part for one in found for part in getattr(one, "_schedulers", ())}
        self._watched = [(one, copy.deepcopy(one.state_dict()), []) for one in found - parts]

    def begin(self) -> None:
        """Enters the run, which may be ahead of the checkpoint."""
        self.epoch = max(
            self._position.epoch,
            int(self._position.loop_epoch + TOLERANCE) if self._has_loop_epochs else 0,
        )
        for schedule in self.all:
            schedule.begin(self._position.clock, self.epoch)

    def warn_if_local(self) -> None:
        """Warns if the script changes the learning rate in every step without reading the progress. Call it before each step."""
        if not self.may_be_local:
            return
        self._first_rates.append(float(self._optimizers[-1].param_groups[0].get("lr") or 0))
        self.may_be_local = len(self._first_rates) < CHANGING_RATES
        if len(set(self._first_rates)) == CHANGING_RATES:
            LOGGER.warning(
                "The learning rate schedule follows this worker's own step count, but workers take different numbers of "
                "steps, so the schedule will not end when the run does. Pass scheduler= to dpwa.join() or dpwa.Training(), "
                "or compute the learning rate from training.progress."
            )

    def move(self, ends_step: bool) -> None:
        """Moves to the position of the run, because a step has ended or the run has begun or ended."""
        position = self._position
        if ends_step and self._watched:
            self._add_watched()
        for schedule in self.all:
            schedule.clock = position.clock
            if schedule.pace and not schedule.pace.is_by_epoch:
                schedule.move(position.clock, ends_step)
        for function in self._functions:
            for group in self._groups():
                group["lr"] = group.setdefault("initial_lr", group["lr"]) * function(
                    position.progress
                )
        if not self._has_loop_epochs and position.epoch > self.epoch:
            self.move_epoch(position.epoch)

    def move_epoch(self, epoch: int, was_skipped: bool = False) -> None:
        """Ends an epoch, or skips to one that the run has reached without this worker."""
        self.epoch = epoch
        for schedule in self.all:
            if schedule.pace and schedule.pace.is_by_epoch:
                (schedule.skip_to if was_skipped else schedule.move)(epoch)

    def release(self) -> None:
        for schedule in self.all:
            schedule.release()

    def changed_state(self) -> str | None:
        """Returns what a peer cannot compute from the progress, or ``None`` if that has not changed since the last call."""
        by_metric = [one.scheduler for one in self.all if one.needs_metric]
        has_own_rates = by_metric or not (self._functions or any(one.pace for one in self.all))
        rates = [rate / base for rate, base in self._rates()] if has_own_rates else []
        states = [
            {key: value for key, value in vars(one).items() if isinstance(value, (int, float))}
            for one in by_metric
        ]
        state = {
            "rates": rates[:1] if len(set(rates)) == 1 else rates,
            "states": states,
            "idle": [one.idle for one in self.all],
            "counts": self._read_counts(),
            "sizes": [one[key] for one, key in self._sizes()],
        }
        if state == self._published:
            return None
        self._published = state
        return json.dumps(state)

    def copy(self, text: str, catch_up: Callable[[], None] = lambda: None) -> None:
        """Takes the state of the peer whose model was copied. That of another program or language is ignored."""
        state: Any = {}
        with contextlib.suppress(ValueError, TypeError, KeyError):
            read = json.loads(text)
            idle, rates = (
                [float(one) for one in read["idle"]],
                [float(one) for one in read["rates"]],
            )
            if len(idle) == len(self.all) and all(0 <= one < math.inf for one in (*idle, *rates)):
                state = {
                    "idle": idle,
                    "rates": rates,
                    "states": [dict(one) for one in read["states"]],
                }
            for counter, count in zip(self._counters, read["counts"]):
                getattr(*counter).fill_(count)
            for (group, key), size in zip(self._sizes(), read["sizes"]):
                group[key] = float(size)
        for schedule, idle in zip(self.all, state.get("idle", ())):
            schedule.idle = idle
        catch_up()
        for scheduler, values in zip(
            (one.scheduler for one in self.all if one.needs_metric), state.get("states", ())
        ):
            vars(scheduler).update(
                {
                    key: value
                    for key, value in values.items()
                    if isinstance(vars(scheduler).get(key), (int, float))
                }
            )
        rates = state.get("rates", [])
        groups = [group for group in self._groups() if _has_readable_rate(group)]
        for group, (_, base), rate in zip(
            groups, self._rates(), rates * len(groups) if len(rates) == 1 else rates
        ):
            if torch.is_tensor(group["lr"]):
                group["lr"] = torch.full_like(group["lr"], base * rate)
            else:
                group["lr"] = base * rate

    def _add_watched(self) -> None:
        for scheduler, state, counts in self._watched:
            counts.append(scheduler.last_epoch)
            calls = {later - earlier for earlier, later in zip(counts, counts[1:])}
            if len(counts) == WATCHED_STEPS and min(calls) == max(calls) > 0:
                # Start again, because most schedulers multiply the optimizer's rate, which a checkpoint may have decayed already.
                scheduler.load_state_dict(state)
                for group, rate in zip(scheduler.optimizer.param_groups, state.get("_last_lr", ())):
                    group["lr"] = rate
                self.add(scheduler, pace=Pace(False, calls.pop()))
                self.all[-1].begin(self._position.clock, self.epoch)
        self._watched = [one for one in self._watched if len(one[2]) < WATCHED_STEPS]

    def stretch(self) -> float:
        """Returns the steps of a single process for each global step. A script creates its scheduler for the whole dataset."""
        feed = self._feed
        if not self._has_loop_epochs:
            return 1
        if not feed.steps_per_epoch:
            return feed.workers_per_step or self._world_size
        return (
            steps_per_epoch(feed.whole, feed.accumulation) or feed.steps_per_epoch
        ) / feed.steps_per_epoch

    def _read_counts(self) -> list[int]:
        """Reads the counters only after an update of an average, because a read waits for the GPU."""
        counters = [getattr(*counter) for counter in self._counters]
        versions = [(id(one), int(one) if one.is_inference() else one._version) for one in counters]
        if versions != self._versions:
            self._counts, self._versions = [int(one) for one in counters], versions
        return self._counts

    def _groups(self) -> list[dict[str, Any]]:
        return [group for optimizer in self._optimizers for group in optimizer.param_groups]

    def _sizes(self) -> list[tuple[dict[str, Any], str]]:
        return [
            (group, key)
            for group in self._groups()
            for key in STEP_SIZES
            if isinstance(group.get(key), float)
        ]

    def _rates(self) -> list[tuple[float, float]]:
        """Returns each group's rate and its initial one, because workers may start from different rates."""
        return [
            (
                float(group["lr"]),
                float(group.get("initial_lr") or optimizer.defaults.get("lr") or 1),
            )
            for optimizer in self._optimizers
            for group in optimizer.param_groups
            if _has_readable_rate(group)
        ]


def _has_readable_rate(group: dict[str, Any]) -> bool:
    """torchao keeps its learning rate in a tensor on the CPU. Reading one on a GPU would wait for that in every step."""
    rate = group.get("lr")
    if isinstance(rate, torch.Tensor):
        return rate.device.type == "cpu"
    return isinstance(rate, (int, float))


def _require_members_of(*schedulers: object) -> None:
    """Checks only PyTorch's own classes, because a subclass that overrides ``step()`` lacks some members in any version."""
    plain = torch.optim.lr_scheduler.LambdaLR(
        torch.optim.SGD([torch.zeros(1, device="cpu")], lr=1), lambda _: 1
    )
    require_members(
        plain, *(one for one in schedulers if type(one).__module__.startswith("torch."))
    )
