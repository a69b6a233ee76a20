"""Manages the checkpoints in a Trainer's ``output_dir``, which different workers may write in turn."""

from __future__ import annotations

import itertools
import json
import os
import re
import shutil
from pathlib import Path
from typing import Any, Callable

from ..._native.engine import LOGGER
from ..._patches.members import replaced
from ...adapters._rollback import Checkpoint, state_in
from .. import standby
from ..main_process import MainProcessRole, locate, stamp_of
from ..session import Session

# The Trainer writes this file last.
STATE = "trainer_state.json"

# The state of the run needs its own file, because loading a sharded optimizer drops unknown keys.
RUN = "dpwa_state.json"


def list_checkpoints(folder: str | Path) -> list[Path]:
    """Returns the checkpoints in a directory from oldest to newest, including incomplete ones."""
    found = [
        path
        for path in Path(folder).glob("checkpoint-*")
        if re.fullmatch(r"checkpoint-\d+", path.name) and path.is_dir()
    ]
    return sorted(found, key=step_of)


def step_of(checkpoint: Path) -> int:
    return int(checkpoint.name.partition("-")[2])


def read_state(checkpoint: Path) -> dict[str, Any] | None:
    """Returns the Trainer's state, or ``None`` if the checkpoint is incomplete."""
    try:
        return json.loads((checkpoint / STATE).read_text("utf-8"))
    except (OSError, ValueError):
        return None


def choose_checkpoint(wanted: Any, output_dir: str) -> str | None:
    """Resolves a value of ``resume_from_checkpoint``. Falls back to the previous checkpoint if one is incomplete."""
    if not wanted:
        return None
    found = list_checkpoints(output_dir if wanted is True else Path(wanted).parent)
    if wanted is not True:
        found = found[: found.index(Path(wanted)) + 1] if Path(wanted) in found else []
    for checkpoint in reversed(found):
        if read_state(checkpoint) is not None:
            return str(checkpoint)
        LOGGER.warning("The checkpoint %s is incomplete and will be skipped.", checkpoint)
    if wanted is not True:
        return wanted
    LOGGER.warning(
        "No checkpoint was found in %s. This worker will copy the model from a peer if the run is under way, and otherwise "
        "start from the beginning.",
        output_dir,
    )
    return None


def has_vanished(checkpoint: str) -> bool:
    """Returns whether a numbered checkpoint is gone. A subclass may resolve other names itself, such as a URL."""
    is_numbered = re.fullmatch(r"checkpoint-\d+", Path(checkpoint).name) is not None
    return is_numbered and "://" not in str(checkpoint) and not Path(checkpoint, STATE).exists()


def with_later_ones(checkpoint: str | None) -> list[tuple[Checkpoint, Checkpoint]]:
    """Pairs a checkpoint with each complete one of a later step in the same directory."""
    loaded = _describe(Path(checkpoint).absolute()) if checkpoint else None
    if loaded is None:
        return []
    later = [
        _describe(path)
        for path in list_checkpoints(loaded.path.parent)
        if step_of(path) > loaded.steps
    ]
    return [(loaded, other) for other in later if other]


def _describe(checkpoint: Path) -> Checkpoint | None:
    trainer_state = read_state(checkpoint)
    if trainer_state is None:
        return None
    try:
        state = json.loads((checkpoint / RUN).read_text("utf-8"))["worker"]
    except (OSError, ValueError):
        state = state_in(checkpoint / "optimizer.pt")
    return Checkpoint(checkpoint, state, int(trainer_state.get("global_step", 0)))


class TrainerWriter(MainProcessRole[Any]):
    """The number of the last checkpoint, the best one, and the log up to there."""

    def __init__(self, trainer: Any, session: Session) -> None:
        self._folder = Path(trainer.args.output_dir)
        self._number, self._found = int(trainer.state.global_step), list_checkpoints(self._folder)
        self._trainer = trainer
        super().__init__(session)

    def claim(self) -> bool:
        """Checks the role, and keeps the step from falling below the last checkpoint's, as it does in a worker with larger batches."""
        state = self._trainer.state
        if not self.update_role():
            return False
        step = int(state.global_step)
        if step < self._number or step == self._number == state.best_global_step:
            state.global_step = self._number + 1
        return True

    def write(self, save: Callable[[], None]) -> None:
        """Writes a checkpoint. It deletes old ones only if it still has the role then, because another may have become the best."""
        trainer = self._trainer
        self._lead("write a checkpoint", self._move_earlier_run)
        self._number = int(trainer.state.global_step)
        self.publish()
        with replaced(trainer.args, "save_total_limit", None):
            save()
        self.publish(os.path.join(trainer.args.output_dir, f"checkpoint-{self._number}"))
        if self.update_role() and (trainer.args.save_total_limit or 0) > 0:
            self._lead("delete old checkpoints", self._rotate)

    def end(self) -> None:
        """Makes the final model the last checkpoint, and keeps the Trainer from loading a wrong best one."""
        trainer, session = self._trainer, self._session
        saves = trainer.args.save_strategy in ("steps", "epoch") and not self._lead(
            "find the last checkpoint", self._was_saved
        )
        session.end(lambda: saves and trainer._save_checkpoint(trainer.model, None))
        if self.report_absent_best():
            trainer.state.best_model_checkpoint = None
            if session.is_main:
                self.publish()
            elif session.is_unchanged_program and trainer.args.load_best_model_at_end:
                standby.fail(
                    self._training.core,
                    "Without that checkpoint, this worker cannot follow the others into the next training.",
                )

    def _was_saved(self) -> bool:
        """Returns whether the program only runs again, and the last checkpoint exists. This worker has no optimizer state for it."""
        is_last = not self._training.steps_taken and self._number >= self._session.shown_step
        return (
            is_last
            and stamp_of(str(self._folder / f"checkpoint-{self._number}"))
            == self._inherited.last
        )

    def _rotate(self) -> None:
        """Keeps the newest and the best, like the Trainer, but by their numbers instead of their times."""
        best = Path(self._trainer.state.best_model_checkpoint or "").name
        # After a rollback, replacements run the same command, which names that checkpoint.
        chosen = {loaded.path.resolve() for loaded, _ in self._training.core.resumption.neighbors}
        found = [path for path in list_checkpoints(self._folder) if path.resolve() not in chosen]
        complete = [path for path in found if (path / STATE).exists()]
        older = [path for path in complete if path.name != best and step_of(path) < self._number]
        excess = max(0, len(complete) - self._trainer.args.save_total_limit)
        # An incomplete one is left from a crash if the rotation has passed it. Otherwise, a slow worker may be writing it.
        passed = max(map(step_of, older[: excess + 1]), default=0)
        for path in older[:excess] + [
            path for path in found if path not in complete and step_of(path) < passed
        ]:
            shutil.rmtree(path, ignore_errors=True)

    def _move_earlier_run(self) -> None:
        """Keeps the checkpoints of an earlier run from being overwritten, deleted for ``save_total_limit``, or resumed by mistake."""
        earlier, self._found = (
            [path for path in self._found if step_of(path) > self._number and path.exists()],
            [],
        )
        if not earlier:
            return
        # The Trainer does not upload names that begin with an underscore.
        folder = next(
            path
            for number in itertools.count(1)
            if not (path := self._folder / f"_earlier-run-{number}").exists()
        )
        folder.mkdir()
        for path in earlier:
            path.rename(folder / path.name)
        LOGGER.warning(
            "The output directory contains checkpoints from a previous run (latest: %s). This run is not resuming from them, "
            "so they have been moved to %s to avoid overwriting them.",
            earlier[-1],
            folder,
        )

    def export_state(self) -> Any:
        own = self._trainer.state
        return [
            self._folder.name,
            self._number,
            own.best_metric,
            own.best_global_step,
            *os.path.split(own.best_model_checkpoint or ""),
        ]

    def import_state(self, state: Any) -> None:
        own = self._trainer.state
        folder, self._number, own.best_metric, own.best_global_step, earlier, best = state
        if folder != self._folder.name and self._has_role:
            LOGGER.warning(
                "The checkpoints up to step %d are in a folder named %s, but this worker's output_dir is %s. To keep them in "
                "one place, give all workers the same name, without the time.",
                self._number,
                folder,
                self._folder,
            )
        # The writer may have been lost after a checkpoint, but before it could tell. The Trainer also forgets a path that has moved.
        if own.best_global_step and (own.best_global_step == self._number or not best):
            found = read_state(self._folder / (name := f"checkpoint-{own.best_global_step}"))
            best = name if found and found.get("best_metric") == own.best_metric else best
        own.best_model_checkpoint = locate(best, self._trainer.args.output_dir, earlier) or None
        if last := read_state(self._folder / f"checkpoint-{self._number}"):
            own.log_history = last["log_history"] + [
                entry for entry in own.log_history if entry["step"] > self._number
            ]

    def best_paths(self) -> list[str]:
        return [self._trainer.state.best_model_checkpoint or ""]
