"""Manages the checkpoints in a Trainer's ``output_dir``, which different workers may write in turn."""
from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from .._native.engine import LOGGER

# The Trainer writes this file last.
STATE = "trainer_state.json"

# The state of the run needs its own file, because loading a sharded optimizer drops unknown keys.
RUN = "dpwa_state.json"

BEST = ("best_metric", "best_global_step", "best_model_checkpoint")


def list_checkpoints(folder: str | Path) -> list[Path]:
    """Returns the checkpoints in a directory from oldest to newest, including incomplete ones."""
    found = [path for path in Path(folder).glob("checkpoint-*") if re.fullmatch(r"checkpoint-\d+", path.name) and path.is_dir()]
    return sorted(found, key=step_of)


def step_of(checkpoint: Path) -> int:
    return int(checkpoint.name.partition("-")[2])


class EarlierRun:
    """The checkpoints that were in the directory before this run. A checkpoint that is overwritten no longer counts."""

    def __init__(self, checkpoints: Iterable[Path] = ()) -> None:
        self._stamps = {path: _stamp(path) for path in checkpoints}

    @property
    def checkpoints(self) -> list[Path]:
        return [path for path, stamp in self._stamps.items() if stamp and _stamp(path) == stamp]

    def joined_at(self, step: float) -> None:
        """Excludes checkpoints up to ``step``, which the other workers of this run wrote before this worker joined."""
        self._stamps = {path: stamp for path, stamp in self._stamps.items() if step_of(path) > step + 1}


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
        if Path(wanted) not in found:
            return wanted
        found = found[:found.index(Path(wanted)) + 1]
    for checkpoint in reversed(found):
        if read_state(checkpoint) is not None:
            return str(checkpoint)
        LOGGER.warning("The checkpoint %s is incomplete and will be skipped.", checkpoint)
    if wanted is not True:
        return wanted
    LOGGER.warning("No checkpoint was found in %s. This worker will copy the model from a peer if the run is under way, and otherwise "
                   "start from the beginning.", output_dir)
    return None


def best_so_far(output_dir: str, unrelated: list[Path]) -> dict[str, Any]:
    """Returns the Trainer state fields that identify the best checkpoint, as recorded in this run's latest checkpoint."""
    states = map(read_state, reversed(_of_this_run(output_dir, unrelated)))
    last: dict[str, Any] = next(filter(None, states), {})
    return {name: last.get(name) for name in BEST}


def next_step(output_dir: str, unrelated: list[Path], clock: int) -> int:
    """Returns the number of the next checkpoint. After resuming with more workers, the global step is below the existing numbers."""
    return max([clock, *(step_of(path) + 1 for path in _of_this_run(output_dir, unrelated) if (path / STATE).exists())])


def move_aside(checkpoints: list[Path]) -> None:
    """Keeps the checkpoints of an earlier run from being overwritten, deleted for ``save_total_limit``, or resumed by mistake."""
    if not checkpoints:
        return
    # The Trainer does not upload names that begin with an underscore.
    folder = next(path for number in itertools.count(1) if not (path := checkpoints[0].with_name(f"_earlier-run-{number}")).exists())
    folder.mkdir()
    for path in checkpoints:
        path.rename(folder / path.name)
    LOGGER.warning("The output directory contains checkpoints from a previous run (latest: %s). This run is not resuming from them, "
                   "so they have been moved to %s to avoid overwriting them.", checkpoints[-1], folder)


def _of_this_run(output_dir: str, unrelated: list[Path]) -> list[Path]:
    return [path for path in list_checkpoints(output_dir) if path.resolve() not in unrelated]


def _stamp(path: Path) -> int | None:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return None
