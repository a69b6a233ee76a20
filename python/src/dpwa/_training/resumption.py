"""The state of a run in a checkpoint, and the plan with which a worker starts or resumes."""

from __future__ import annotations

import contextlib
import json
import weakref
from typing import Any, TypedDict

import torch

from .._data import Feed, StreamState, plan_for
from .._data.position import Position
from .._islands.group import current_island
from .._native.abi import Plan
from .._native.log import LOGGER
from .._schedules.schedules import Schedules
from ..worker import Worker
from .recipe import Recipe
from .rollback import LoadedCheckpoint

# The key in the optimizer's first parameter group. It survives load_state_dict(), even if that runs
# before dpwa.join().
KEY = "dpwa"

# The state that an ended Training has left in its optimizer. It is meant for checkpoints, and not
# for the next Training.
_left_behind: weakref.WeakKeyDictionary[torch.optim.Optimizer, str] = weakref.WeakKeyDictionary()


class SavedRun(TypedDict):
    """The state of a run in a checkpoint, where it is stored as JSON."""

    data: int | None  #: how the plan chooses samples, as a ``dpwa_data``; ``None`` without a plan
    length: float | None  #: the epochs or steps of the plan
    worker: str  #: the engine's state, with the ledger
    steps: int  #: the length of the run in global steps
    world_size: int
    progress: float  #: from 0 to 1
    epochs: float  #: the epoch of the script's loop
    schedules: list[Any]
    stream: StreamState | None
    is_finished: bool
    split: int  #: the parts into which the workers divide the gradient accumulation


class Resumption:
    """Saves the state of the run with the optimizer, and continues from a state that it has loaded.

    Every script and framework already puts ``optimizer.state_dict()`` into its checkpoints. Dpwa
    adds a :class:`SavedRun` to that, so they resume without further code.

    Attributes:
        clock: The global step that the loaded checkpoint showed, or 0. It may be a little ahead of
            the checkpoint's ledger.
        loaded: Set by an integration: its checkpoint, so that the engine can detect a rollback.
    """

    def __init__(
        self,
        worker: Worker,
        recipe: Recipe,
        feed: Feed,
        position: Position,
        schedules: Schedules,
        world_size: int,
    ) -> None:
        self.clock = 0.0
        self.loaded: LoadedCheckpoint | None = None
        self._worker = worker
        self._optimizer = recipe.optimizers[-1]
        self._steps_done = recipe.steps_done
        self._feed = feed
        self._position = position
        self._schedules = schedules
        self._world_size = world_size

        self._has_resumed = False
        self._plan_data: int | None = None
        self._plan_length: float | None = None
        #: The progress at which this worker has joined the run; ``None`` until then.
        self._first_progress: float | None = None
        #: The engine's state at the end of this worker's training.
        self._last_state: str | None = None
        self._is_finished = False

        # torch.distributed.checkpoint loads only the keys that the optimizer already has.
        loaded = self._group.setdefault(KEY, "")
        left_behind = _left_behind.pop(self._optimizer, None)
        if loaded is left_behind:
            self._group[KEY] = ""
        self._hooks = [
            self._optimizer.register_state_dict_post_hook(lambda _, saved: self._add_to(saved)),
            self._optimizer.register_load_state_dict_post_hook(lambda _: self.check_load()),
        ]

    @property
    def _group(self) -> dict[str, Any]:
        """The parameter group with the state. Loading a checkpoint replaces the object."""
        return self._optimizer.param_groups[0]

    # Saving.

    def state(self) -> str:
        """Returns a :class:`SavedRun` as JSON. Before the run, that is the loaded one, or ""."""
        if self._first_progress is None:
            return self._group.get(KEY, "")
        saved = SavedRun(
            data=self._plan_data,
            length=self._plan_length,
            worker=self._last_state or self._worker.core.save_state(),
            steps=self._position.steps,
            world_size=self._world_size,
            progress=self._position.progress,
            epochs=self._position.loop_epoch,
            schedules=[schedule.state() for schedule in self._schedules.all],
            stream=self._feed.stream_state(),
            is_finished=self._is_finished,
            split=self._feed.split,
        )
        return json.dumps(saved)

    def _add_to(self, state_dict: dict[str, Any]) -> None:
        state_dict["param_groups"][0][KEY] = self.state()

    def begin(self) -> None:
        """Replaces the loaded state with that of the running worker."""
        self._group.pop(KEY, None)
        self._first_progress = self._position.progress

    def end(self, outcome: str) -> None:
        """Keeps the engine's state, so that :meth:`state` works after the worker has closed."""
        self._is_finished = outcome in ("completed", "finished", "stopped")
        with contextlib.suppress(RuntimeError):  # the script has closed the adapter
            self._last_state = self._worker.core.save_state()

    def release(self) -> None:
        """Removes the hooks, and leaves the last state for a checkpoint after ``finish()``."""
        for hook in self._hooks:
            hook.remove()
        if self._last_state:
            state = self.state()
            self._group[KEY] = state
            _left_behind[self._optimizer] = state
        elif self._group.get(KEY) == "":
            del self._group[KEY]

    # Resuming.

    def check_load(self) -> None:
        """Refuses a checkpoint that was meant to resume the run, but is loaded after its start.

        Once the run has advanced, a load is a rollback of the weights, which keeps the progress.
        """
        if self._first_progress is None:
            return
        saved = _parse(self._group.pop(KEY, None))
        if saved is None or saved["is_finished"]:
            return
        progress = self._position.progress
        if progress == self._first_progress and saved["progress"] > progress:
            raise RuntimeError(
                "Cannot resume from this checkpoint, because the run has already started. Load "
                "it before the first batch, and before you read training.epoch, clock or "
                "progress."
            )

    def resume(self, purpose: str, will_train: bool) -> None:
        """Gives the engine the plan, and restores the ledger and the schedules, once.

        Args:
            purpose: The text on which the ranks of an island must agree.
            will_train: See :meth:`TrainingCore.begin`.
        """
        if self._has_resumed:
            return
        # The loaders of sharded checkpoints may give the state to rank 0 only.
        saved = current_island().lead(purpose, lambda: self._choose(will_train))
        if saved is None:
            self._start_without_state()
        else:
            self._continue_from(saved)
        if self.loaded and self._world_size > 1:
            self.loaded.report_to(self._worker)
        self._has_resumed = True

    def _choose(self, will_train: bool) -> SavedRun | None:
        """Returns the state to resume from, or ``None`` for a new run."""
        saved = _parse(self.state())
        restored = [one.scheduler.last_epoch for one in self._schedules.all if one.is_restored]
        if saved is None:
            self._warn_of_earlier_steps(restored)
            return None

        # A script may load a finished run's optimizer as the start of its next training. If it also
        # restores its step or its scheduler, it means the same run.
        means_same_run = self._steps_done or restored or not will_train
        if saved["is_finished"] and not means_same_run:
            LOGGER.info(
                "The optimizer state comes from a finished run, so this worker starts a new run.",
            )
            return None
        LOGGER.info(
            "This worker resumes the run from its checkpoint, at %.0f%%.",
            100 * saved["progress"],
        )
        return saved

    def _warn_of_earlier_steps(self, scheduler_steps: list[int]) -> None:
        if self._steps_done:
            return
        state = _first_state(self._optimizer)
        steps = max([int(state.get("step", 0)), *scheduler_steps])
        # SGD counts no steps, but creates its momentum in the first one.
        if steps or state.get("momentum_buffer") is not None:
            LOGGER.warning(
                "The optimizer or its scheduler has already taken %s steps, but no Dpwa state "
                "was loaded, so the run starts at step 0. To resume from a checkpoint that was "
                "written without Dpwa, pass steps_done= to dpwa.join() or dpwa.Training(). With "
                "torch.distributed.checkpoint, load the checkpoint after that call.",
                steps or "some",
            )

    def _start_without_state(self) -> None:
        """Starts at step 0, or at ``steps_done`` if a checkpoint was written without Dpwa."""
        steps_done = self._steps_done
        plan = self._create_plan(saved_data=None, is_resumed=bool(steps_done))
        for schedule in self._schedules.all:
            schedule.require_pace()
            if steps_done:
                schedule.resume_without_state(steps_done)
        self._begin_plan(plan, steps_done, stream_state=None, loop_epoch=0)

    def _continue_from(self, saved: SavedRun) -> None:
        plan = self._create_plan(saved["data"], is_resumed=True)
        steps_done: float = self._steps_done
        if plan and saved["data"] and saved["data"] != plan.data:
            # A single worker's checkpoint has only a count of samples, and no ledger that fits the
            # new plan. That plan starts at the same fraction instead.
            steps_done = saved["progress"] * self._steps_of(saved)
        else:
            self._worker.core.load_state(saved["worker"])
            self._warn_of_other_world_size(saved["world_size"])

        # If the user has changed the length of the run, the saved positions no longer apply.
        if saved["length"] == self._plan_length:
            for schedule, state in zip(self._schedules.all, saved["schedules"]):
                schedule.resume(state)
            self.clock = saved["progress"] * (self._position.known_steps or 0)
        for schedule in self._schedules.all:
            schedule.require_pace()
        self._begin_plan(plan, steps_done, saved["stream"], saved["epochs"])

    def _create_plan(self, saved_data: int | None, is_resumed: bool) -> Plan | None:
        if not self._position.has_plan:
            return None
        steps = self._position.known_steps
        self._feed.prepare_plan(steps, self._world_size, saved_data, is_resumed)
        plan = plan_for(self._feed, steps or 0)
        plan.program_steps = steps or 0
        self._plan_data = plan.data
        self._plan_length = plan.length
        return plan

    def _steps_of(self, saved: SavedRun) -> float:
        """Returns the length of a single worker's saved run in the global steps of this one."""
        if saved["length"] == self._plan_length:
            return self._position.steps
        if self._feed.workers_per_step:
            return saved["steps"]
        return saved["steps"] / self._world_size

    def _warn_of_other_world_size(self, saved_size: int) -> None:
        if saved_size == self._world_size or not self._position.has_plan:
            return
        counts_steps_per_worker = self._feed.epochs is None and not self._feed.workers_per_step
        if counts_steps_per_worker:
            LOGGER.warning(
                "The checkpoint was saved with a world size of %d, and the run keeps its total "
                "number of samples. With a world size of %d, each worker therefore takes %.2g "
                "times as many of the remaining steps.",
                saved_size,
                self._world_size,
                saved_size / self._world_size,
            )

    def _begin_plan(
        self,
        plan: Plan | None,
        steps_done: float,
        stream_state: StreamState | None,
        loop_epoch: float,
    ) -> None:
        feed = self._feed
        if plan:
            plan.steps_done = steps_done
            feed.begin(self._worker, plan, stream_state)
        if feed.whole is not None:
            epochs_done = steps_done * (feed.epochs or 0) // self._position.steps
            self._position.loop_epoch = loop_epoch or epochs_done


def saved_split(optimizer: torch.optim.Optimizer) -> int:
    """Returns the split of the accumulation in a checkpoint that the optimizer has loaded."""
    saved = _parse(optimizer.param_groups[0].get(KEY))
    return saved.get("split", 1) if saved else 1


def saved_data(optimizer: torch.optim.Optimizer) -> int | None:
    """Returns the ``dpwa_data`` value in a checkpoint that the optimizer has loaded."""
    saved = _parse(optimizer.param_groups[0].get(KEY))
    return saved["data"] if saved else None


def _parse(entry: object) -> SavedRun | None:
    if entry and isinstance(entry, str):
        return json.loads(entry)
    return None


def _first_state(optimizer: torch.optim.Optimizer) -> dict[str, Any]:
    """Returns the state of the first weight. Some optimizers keep other objects in ``state``."""
    state: object = next(iter(optimizer.state.values()), {})
    return state if isinstance(state, dict) else {}
