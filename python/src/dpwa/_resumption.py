"""The state of a run in a checkpoint, and the plan with which a worker starts or resumes."""
from __future__ import annotations

import base64
import json
import logging
from typing import Any

import torch

from ._native.engine import LOGGER, tell
from ._position import Position
from .data import Feed
from .schedules._follow import Schedules
from .worker import Worker


class Resumption:
    """Writes the state of the run for checkpoints, and continues from one.

    Args:
        steps_done: The steps per worker in a checkpoint that was written without Dpwa.
    """

    def __init__(self, worker: Worker, feed: Feed, position: Position, schedules: Schedules, world_size: int, steps_done: float) -> None:
        self.loaded: dict[str, Any] | None = None  #: the state that the script has passed explicitly
        self.clock = 0.0  #: the global step that the checkpoint showed, which may be a little ahead of its ledger
        self._worker, self._feed, self._position, self._schedules = worker, feed, position, schedules
        self._world_size, self._steps_done = world_size, steps_done
        self._terms: dict[str, Any] = {}

    def read_worker(self) -> None:
        """Keeps the engine's state for :meth:`write`, which also works after the worker has been closed."""
        self._terms["worker"] = base64.b64encode(self._worker._save_state()).decode()

    def write(self, loop_epochs: float | None, is_finished: bool) -> str:
        return json.dumps({
            **self._terms, "steps": self._position.steps, "world_size": self._world_size, "progress": self._position.progress,
            "epochs": loop_epochs, "schedules": [schedule.state() for schedule in self._schedules.all],
            "stream": self._feed._stream_state(), "is_finished": is_finished})

    def choose(self, in_optimizer: object, optimizer: torch.optim.Optimizer, will_train: bool) -> dict[str, Any]:
        """Returns the state to resume from, which is empty for a new run."""
        saved = self.loaded or (json.loads(in_optimizer) if isinstance(in_optimizer, str) else None)
        restored = [one.scheduler.last_epoch for one in self._schedules.all if one.is_restored]
        if saved is None:
            steps = max([_steps_of(optimizer), *restored])
            if steps and not self._steps_done:
                LOGGER.warning("The optimizer or its scheduler has already taken %d steps, but no Dpwa state was loaded, so the run "
                               "starts at step 0. To resume from a checkpoint that was written without Dpwa, pass steps_done= to "
                               "dpwa.join() or dpwa.Training(). If you saved training.state_dict() separately, call "
                               "training.load_state_dict().", steps)
            return {}
        if saved["is_finished"] and not (self.loaded or self._steps_done or not will_train or restored):
            tell(logging.INFO, "The optimizer state comes from a finished run, so this worker starts a new run.")
            return {}
        tell(logging.INFO, "This worker resumes the run from its checkpoint, at %.0f%%.", 100 * saved["progress"])
        return saved

    def declare_plan(self, saved: dict[str, Any]) -> float:
        """Tells the engine the plan, and restores the ledger and the schedules. Returns the epoch at which the loop continues."""
        position, feed, steps_done = self._position, self._feed, self._steps_done
        is_resumed = bool(saved or steps_done)
        plan = feed._create_plan(position.known_steps, self._world_size, saved.get("data"), is_resumed) if position.has_plan else None
        self._terms = {"data": plan and plan.data, "length": plan and plan.length}
        is_same_length = saved.get("length") == self._terms["length"]

        if saved.get("data") and plan and saved["data"] != plan.data:
            # A single worker's checkpoint has only a sample count, so the new plan starts at the same fraction.
            steps_done = saved["progress"] * (position.steps if is_same_length else saved["steps"] / self._world_size)
        elif saved:
            self._worker._load_state(base64.b64decode(saved["worker"]))
            if saved["world_size"] != self._world_size and feed.epochs is None and plan:
                LOGGER.warning("The checkpoint was saved with a world size of %d, and the run keeps its total number of samples. With "
                               "a world size of %d, each worker therefore takes %.2g times as many of the remaining steps.",
                               saved["world_size"], self._world_size, saved["world_size"] / self._world_size)

        for schedule, state in zip(self._schedules.all, saved.get("schedules", ()) if is_same_length else ()):
            schedule.resume(state)
        for schedule in self._schedules.all:
            schedule.require_pace()
            if steps_done and not saved:
                schedule.resume_without_state(steps_done)

        self.clock = saved["progress"] * position.steps if saved and is_same_length and position.known_steps else 0
        if plan:
            plan.steps_done = steps_done
            feed._begin(self._worker, plan, saved.get("stream"))
        return saved.get("epochs") or steps_done * (feed.epochs or 0) // position.steps


def _steps_of(optimizer: torch.optim.Optimizer) -> int:
    state: Any = next(iter(optimizer.state.values()), {})
    return int(state.get("step", 0)) if isinstance(state, dict) else 0
