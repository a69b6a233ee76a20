"""The state of a run in a checkpoint, and the plan with which a worker starts or resumes."""

from __future__ import annotations

import contextlib
import json
import logging
import weakref
from typing import Any

import torch

from .._native.engine import LOGGER, tell
from ..adapters._rollback import Checkpoint, compare, compare_neighbors
from ..data import Feed
from ..data._position import Position
from ..islands._group import current_island
from ..schedules._schedules import Schedules
from ..worker import Worker

# The key in the optimizer's first parameter group. It survives load_state_dict(), even if that runs before dpwa.join().
KEY = "dpwa"

# The state that an ended Training has left in its optimizer. It is meant for checkpoints, and not for the next Training.
_left_behind: weakref.WeakKeyDictionary[torch.optim.Optimizer, str] = weakref.WeakKeyDictionary()


class Resumption:
    """Adds the state of the run to the optimizer's ``state_dict()``, and continues from a state that the optimizer has loaded.

    Args:
        steps_done: The steps per worker in a checkpoint that was written without Dpwa.
    """

    def __init__(
        self,
        worker: Worker,
        optimizer: torch.optim.Optimizer,
        feed: Feed,
        position: Position,
        schedules: Schedules,
        world_size: int,
        steps_done: float,
    ) -> None:
        self.clock = 0.0  #: the global step that the checkpoint showed, which may be a little ahead of its ledger
        #: the loaded checkpoint with each later one, if the framework knows them; otherwise, they are searched for
        self.neighbors: list[tuple[Checkpoint, Checkpoint]] | None = None
        self._worker, self._optimizer, self._feed, self._position, self._schedules = (
            worker,
            optimizer,
            feed,
            position,
            schedules,
        )
        self._world_size, self._steps_done = world_size, steps_done
        self._terms: dict[str, Any] = {}  #: empty until the engine has the plan
        self._last_state: str | None = (
            None  #: the engine's state at the end of this worker's training
        )
        self._has_begun = self._is_finished = False
        self._first_progress = 0.0
        # torch.distributed.checkpoint loads only the keys that the optimizer already has.
        if optimizer.param_groups[0].setdefault(KEY, "") is _left_behind.pop(optimizer, None):
            optimizer.param_groups[0][KEY] = ""
        self._hooks = [
            optimizer.register_state_dict_post_hook(
                lambda _, saved: saved["param_groups"][0].update({KEY: self.state()})
            ),
            optimizer.register_load_state_dict_post_hook(lambda _: self.check_load()),
        ]

    def resume(self, purpose: str, will_train: bool) -> None:
        """Tells the engine the plan, and restores the ledger and the schedules. A retry after an interrupted start does nothing."""
        if not self._terms:
            # The loaders of sharded checkpoints may give the state to rank 0 only.
            self._declare_plan(current_island().lead(purpose, lambda: self._choose(will_train)))

    def begin(self) -> None:
        """Replaces the loaded state with that of the running worker."""
        self._optimizer.param_groups[0].pop(KEY, None)
        self._has_begun = True
        self._first_progress = self._position.progress

    def state(self) -> str:
        if not self._has_begun:
            return self._optimizer.param_groups[0].get(KEY, "")
        position = self._position
        return json.dumps(
            {
                **self._terms,
                "worker": self._last_state or self._worker.core.save_state(),
                "steps": position.steps,
                "world_size": self._world_size,
                "progress": position.progress,
                "epochs": position.loop_epoch,
                "schedules": [schedule.state() for schedule in self._schedules.all],
                "stream": self._feed.stream_state(),
                "is_finished": self._is_finished,
                "split": self._feed.split,
            }
        )

    def end(self, outcome: str) -> None:
        """Keeps the engine's state, so that :meth:`state` also works after the worker has been closed."""
        self._is_finished = outcome in ("completed", "finished", "stopped")
        with contextlib.suppress(RuntimeError):  # the script has closed the adapter
            self._last_state = self._worker.core.save_state()

    def release(self) -> None:
        """Leaves the last state in the optimizer, so that a checkpoint after ``finish()`` resumes the run too."""
        for hook in self._hooks:
            hook.remove()
        if self._last_state:
            self._optimizer.param_groups[0][KEY] = _left_behind[self._optimizer] = self.state()
        elif self._optimizer.param_groups[0].get(KEY) == "":
            del self._optimizer.param_groups[0][KEY]

    def check_load(self) -> None:
        """Refuses a resume that comes too late. Once the run has advanced, a load is a roll-back, which keeps the run's progress."""
        saved = _parse(self._optimizer.param_groups[0].pop(KEY, None)) if self._has_begun else None
        if (
            saved
            and not saved["is_finished"]
            and saved["progress"] > self._position.progress == self._first_progress
        ):
            raise RuntimeError(
                "Cannot resume from this checkpoint, because the run has already started. Load it before the first batch, "
                "and before you read training.epoch, clock or progress."
            )

    def _choose(self, will_train: bool) -> dict[str, Any]:
        """Returns the state to resume from, which is empty for a new run."""
        saved = _parse(self.state())
        restored = [one.scheduler.last_epoch for one in self._schedules.all if one.is_restored]
        if saved is None:
            state = _first_state(self._optimizer)
            steps = max([int(state.get("step", 0)), *restored])
            # SGD counts no steps, but creates its momentum in the first one.
            if (steps or state.get("momentum_buffer") is not None) and not self._steps_done:
                LOGGER.warning(
                    "The optimizer or its scheduler has already taken %s steps, but no Dpwa state was loaded, so the run "
                    "starts at step 0. To resume from a checkpoint that was written without Dpwa, pass steps_done= to "
                    "dpwa.join() or dpwa.Training(). With torch.distributed.checkpoint, load the checkpoint after that call.",
                    steps or "some",
                )
            return {}
        if saved["is_finished"] and not (self._steps_done or not will_train or restored):
            tell(
                logging.INFO,
                "The optimizer state comes from a finished run, so this worker starts a new run.",
            )
            return {}
        tell(
            logging.INFO,
            "This worker resumes the run from its checkpoint, at %.0f%%.",
            100 * saved["progress"],
        )
        return saved

    def _declare_plan(self, saved: dict[str, Any]) -> None:
        position, feed, steps_done = self._position, self._feed, self._steps_done
        is_resumed = bool(saved or steps_done)
        plan = (
            feed.create_plan(position.known_steps, self._world_size, saved.get("data"), is_resumed)
            if position.has_plan
            else None
        )
        terms = {"data": plan and plan.data, "length": plan and plan.length}
        is_same_length = saved.get("length") == terms["length"]

        if saved.get("data") and plan and saved["data"] != plan.data:
            # A single worker's checkpoint has only a sample count, so the new plan starts at the same fraction.
            divisor = 1 if feed.workers_per_step else self._world_size
            steps_done = saved["progress"] * (
                position.steps if is_same_length else saved["steps"] / divisor
            )
        elif saved:
            self._worker.core.load_state(saved["worker"])
            if (
                saved["world_size"] != self._world_size
                and feed.epochs is None
                and plan
                and not feed.workers_per_step
            ):
                LOGGER.warning(
                    "The checkpoint was saved with a world size of %d, and the run keeps its total number of samples. With "
                    "a world size of %d, each worker therefore takes %.2g times as many of the remaining steps.",
                    saved["world_size"],
                    self._world_size,
                    saved["world_size"] / self._world_size,
                )
        if self._world_size > 1:
            self._compare_checkpoints(saved.get("worker"))

        for schedule, state in zip(
            self._schedules.all, saved.get("schedules", ()) if is_same_length else ()
        ):
            schedule.resume(state)
        for schedule in self._schedules.all:
            schedule.require_pace()
            if steps_done and not saved:
                schedule.resume_without_state(steps_done)

        self.clock = (
            saved["progress"] * position.steps
            if saved and is_same_length and position.known_steps
            else 0
        )
        if plan:
            plan.steps_done = steps_done
            feed.begin(self._worker, plan, saved.get("stream"))
        if feed.whole is not None:
            position.loop_epoch = (
                saved.get("epochs") or steps_done * (feed.epochs or 0) // position.steps
            )
        self._terms = terms

    def _compare_checkpoints(self, state: str | None) -> None:
        """Lets the engine recognize a rollback."""
        if self.neighbors is not None:
            for loaded, other in self.neighbors:
                compare(self._worker, loaded, other)
        elif state:
            compare_neighbors(self._worker, state)


def saved_split(optimizer: torch.optim.Optimizer) -> int:
    """Returns the split of the accumulation in a checkpoint that the optimizer has loaded."""
    return (_parse(optimizer.param_groups[0].get(KEY)) or {}).get("split", 1)


def saved_data(optimizer: torch.optim.Optimizer) -> int | None:
    """Returns the ``dpwa_data`` value in a checkpoint that the optimizer has loaded."""
    return (_parse(optimizer.param_groups[0].get(KEY)) or {}).get("data")


def _parse(entry: object) -> dict[str, Any] | None:
    return json.loads(entry) if entry and isinstance(entry, str) else None


def _first_state(optimizer: torch.optim.Optimizer) -> dict[str, Any]:
    state: Any = next(iter(optimizer.state.values()), {})
    return state if isinstance(state, dict) else {}
