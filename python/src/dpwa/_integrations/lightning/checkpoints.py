"""Finds the checkpoints beside a Trainer's ``ckpt_path``, so that a rollback can be detected."""

from __future__ import annotations

import glob
import re
from pathlib import Path

from ..._training.rollback import Checkpoint, LoadedCheckpoint, state_in

# A sharded checkpoint is a folder. This file in it has the state of the run, and is written last.
SHARDED_STATE_FILE = "meta.pt"


def with_neighbors(ckpt_path: str | Path) -> LoadedCheckpoint | None:
    """Describes a checkpoint and those beside it. Returns ``None`` if it has no state of Dpwa."""
    path = Path(ckpt_path).absolute()
    loaded = _describe(path)
    if not loaded.state:
        return None  # it may also be a URL

    paths = [other for other in path.parent.glob("*") if other.suffix == path.suffix]
    # The step may be in the name of the folder instead, as in step=100/model.ckpt.
    if re.search(r"\d", path.parent.name) and not path.parent.samefile(Path.cwd()):
        paths += path.parent.parent.glob(f"*/{glob.escape(path.name)}")
    others = [_describe(other) for other in paths if other != path]
    return LoadedCheckpoint(loaded, [other for other in others if other.state])


def _describe(path: Path) -> Checkpoint:
    file = path / SHARDED_STATE_FILE if path.is_dir() else path
    return Checkpoint(path, state_in(file))
