"""Finds, moves and deletes the ``checkpoint-N`` folders in a Trainer's ``output_dir``.

Different workers may write there in turn, and any of them may be killed while it does. Unlike the
Trainer, these functions therefore expect checkpoints that are incomplete or that vanish.
"""

from __future__ import annotations

import itertools
import json
import re
import shutil
import time
from pathlib import Path
from typing import Any

from ..._native.log import LOGGER
from ..._training.rollback import Checkpoint, LoadedCheckpoint, state_in
from ..files import is_url

# The Trainer writes this file last, so a checkpoint that has it is complete.
TRAINER_STATE_FILE = "trainer_state.json"

# The state of the run is usually stored with the optimizer's. With FSDP it needs this file, because
# loading a sharded optimizer drops unknown keys.
RUN_STATE_FILE = "dpwa_state.json"

# An incomplete checkpoint that has got no new file for this long is no longer being written.
MAX_WRITE_SECONDS = 3600


def name_of(step: int) -> str:
    return f"checkpoint-{step}"


def step_of(checkpoint: Path) -> int:
    return int(checkpoint.name.partition("-")[2])


def is_numbered(path: Path) -> bool:
    return re.fullmatch(r"checkpoint-\d+", path.name) is not None


def is_complete(checkpoint: Path) -> bool:
    return (checkpoint / TRAINER_STATE_FILE).exists()


def is_being_written(checkpoint: Path) -> bool:
    try:
        is_recent = time.time() - checkpoint.stat().st_mtime < MAX_WRITE_SECONDS
    except OSError:
        return False
    return is_recent and not is_complete(checkpoint)


def list_checkpoints(folder: str | Path) -> list[Path]:
    """Returns the checkpoints in a directory from oldest to newest, including incomplete ones."""
    paths = Path(folder).glob("checkpoint-*")
    return sorted((path for path in paths if is_numbered(path) and path.is_dir()), key=step_of)


def read_state(checkpoint: Path) -> dict[str, Any] | None:
    """Returns the Trainer's state, or ``None`` if the checkpoint is incomplete."""
    try:
        return json.loads((checkpoint / TRAINER_STATE_FILE).read_text("utf-8"))
    except (OSError, ValueError):
        return None


# Resuming.


def choose_checkpoint(requested: str | bool | None, output_dir: str) -> str | None:
    """Resolves ``resume_from_checkpoint``. An incomplete checkpoint gives way to an earlier one."""
    if not requested:
        return None
    if requested is True:
        return _choose_latest(output_dir)

    path = Path(requested)
    siblings = list_checkpoints(path.parent)
    if path not in siblings:
        return requested
    return _last_readable(siblings[: siblings.index(path) + 1]) or requested


def _choose_latest(output_dir: str) -> str | None:
    latest = _last_readable(list_checkpoints(output_dir))
    if latest is None:
        LOGGER.warning(
            "No checkpoint was found in %s. This worker will copy the model from a peer if the run "
            "is under way, and otherwise start from the beginning.",
            output_dir,
        )
    return latest


def _last_readable(checkpoints: list[Path]) -> str | None:
    for checkpoint in reversed(checkpoints):
        if read_state(checkpoint) is not None:
            return str(checkpoint)
        LOGGER.warning("The checkpoint %s is incomplete and will be skipped.", checkpoint)
    return None


def has_vanished(checkpoint: str) -> bool:
    """Returns whether a numbered checkpoint is gone or incomplete."""
    path = Path(checkpoint)
    if not is_numbered(path) or is_url(str(checkpoint)):
        return False  # a subclass of the Trainer may resolve such names itself
    return not is_complete(path)


def with_later_ones(checkpoint: str | None) -> LoadedCheckpoint | None:
    """Describes a checkpoint and the later ones beside it, so that a rollback can be detected."""
    if not checkpoint:
        return None
    loaded = _describe(Path(checkpoint).absolute())
    if loaded is None:
        return None
    siblings = list_checkpoints(loaded.path.parent)
    later = [_describe(path) for path in siblings if step_of(path) > loaded.steps]
    return LoadedCheckpoint(loaded, [other for other in later if other])


def _describe(checkpoint: Path) -> Checkpoint | None:
    trainer_state = read_state(checkpoint)
    if trainer_state is None:
        return None
    try:
        state = json.loads((checkpoint / RUN_STATE_FILE).read_text("utf-8"))["worker"]
    except (OSError, ValueError):
        state = state_in(checkpoint / "optimizer.pt")
    return Checkpoint(checkpoint, state, int(trainer_state.get("global_step", 0)))


# Cleaning up.


def rotate(checkpoints: list[Path], limit: int, latest_step: int, best_name: str) -> None:
    """Deletes the oldest checkpoints beyond a limit, but never the latest or the best one.

    Unlike the Trainer, it goes by their numbers instead of their modification times.
    """
    complete = [path for path in checkpoints if is_complete(path)]
    older = [path for path in complete if path.name != best_name and step_of(path) < latest_step]
    excess = max(0, len(complete) - limit)

    # A slow worker may still be writing an incomplete checkpoint. It counts as left by a crash only
    # once the rotation has passed its step.
    passed_step = max(map(step_of, older[: excess + 1]), default=0)
    crashed = [path for path in checkpoints if path not in complete and step_of(path) < passed_step]
    for path in older[:excess] + crashed:
        shutil.rmtree(path, ignore_errors=True)


def move_up(checkpoint: Path) -> None:
    """Replaces a folder with its entries."""
    for entry in list(checkpoint.iterdir()):
        entry.rename(checkpoint.parent / entry.name)
    checkpoint.rmdir()


def move_aside(checkpoints: list[Path], output_dir: Path) -> None:
    """Moves the checkpoints of an earlier run into a new folder within the output directory."""
    # The Trainer does not upload names that begin with an underscore.
    candidates = (output_dir / f"_earlier-run-{number}" for number in itertools.count(1))
    folder = next(path for path in candidates if not path.exists())
    folder.mkdir()
    for path in checkpoints:
        path.rename(folder / path.name)
    LOGGER.warning(
        "The output directory contains checkpoints from a previous run (latest: %s). This run is "
        "not resuming from them, so they have been moved to %s to avoid overwriting them.",
        checkpoints[-1],
        folder,
    )
