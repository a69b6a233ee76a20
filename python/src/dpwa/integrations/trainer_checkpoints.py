"""The checkpoints in a Trainer's ``output_dir``, which one worker after another may write."""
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

# The state of the run, because the loader of a sharded optimizer drops keys that it does not know.
RUN = "dpwa_state.json"

BEST = ("best_metric", "best_global_step", "best_model_checkpoint")


def list_checkpoints(folder: str | Path) -> list[Path]:
    """Returns the checkpoints in a folder, from the oldest to the newest, also those that are incomplete."""
    found = [path for path in Path(folder).glob("checkpoint-*") if re.fullmatch(r"checkpoint-\d+", path.name) and path.is_dir()]
    return sorted(found, key=step_of)


def step_of(checkpoint: Path) -> int:
    return int(checkpoint.name.partition("-")[2])


class EarlierRun:
    """The checkpoints that a folder had before this run. One that is written again under the same name no longer counts."""

    def __init__(self, checkpoints: Iterable[Path] = ()) -> None:
        self._stamps = {path: _stamp(path) for path in checkpoints}

    @property
    def checkpoints(self) -> list[Path]:
        return [path for path, stamp in self._stamps.items() if stamp and _stamp(path) == stamp]

    def joined_at(self, step: float) -> None:
        """A worker that joins a run finds the checkpoints that the others have written so far."""
        self._stamps = {path: stamp for path, stamp in self._stamps.items() if step_of(path) > step + 1}


def read_state(checkpoint: Path) -> dict[str, Any] | None:
    """Returns the Trainer's state; None if the checkpoint is incomplete."""
    try:
        return json.loads((checkpoint / STATE).read_text("utf-8"))
    except (OSError, ValueError):
        return None


def choose_checkpoint(wanted: Any, output_dir: str) -> str | None:
    """Returns the checkpoint to resume from, for a value of ``resume_from_checkpoint``. An incomplete one gives way to the one before."""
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
        LOGGER.warning("The checkpoint %s is incomplete, so it is skipped.", checkpoint)
    if wanted is not True:
        return wanted
    LOGGER.warning("There is no checkpoint in %s, so this worker continues from the model of a peer, or the run begins anew.", output_dir)
    return None


def best_so_far(output_dir: str, unrelated: list[Path]) -> dict[str, Any]:
    """Returns the fields of the Trainer's state that name the best checkpoint, from the worker that has written the last one."""
    states = map(read_state, reversed(_of_this_run(output_dir, unrelated)))
    last: dict[str, Any] = next(filter(None, states), {})
    return {name: last.get(name) for name in BEST}


def next_step(output_dir: str, unrelated: list[Path], clock: int) -> int:
    """Returns the number of the next checkpoint. After a resume with more workers, the common step is below those that are there."""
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
    LOGGER.warning("This run has not resumed from %s, so the earlier checkpoints have been moved to %s.", checkpoints[-1], folder)


def _of_this_run(output_dir: str, unrelated: list[Path]) -> list[Path]:
    return [path for path in list_checkpoints(output_dir) if path.resolve() not in unrelated]


def _stamp(path: Path) -> int | None:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return None
