"""Describes the checkpoint that a framework has loaded, and the complete ones beside it.

A user who loads a checkpoint although a newer one lies beside it may want a rollback, which taking
the relay's model would undo. This module only reports the checkpoints, and the engine decides.
Only the integrations know the path of their checkpoint. In any other program, the engine warns
when it replaces the loaded weights.
"""

from __future__ import annotations

import contextlib
import pickletools
import re
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .._native import abi
from ..worker import Worker

# Finds the engine's state in the JSON of a SavedRun. Its format is the engine's business.
ENGINE_STATE = r'"worker": "([^"]+)", "steps": '

# A file with more bytes besides its tensors is a dataset.
MAX_PICKLE = 64 << 20


class Checkpoint(NamedTuple):
    path: Path  #: the file or folder
    state: str  #: the engine's state; empty if it has none
    steps: int = 0  #: orders those without a state

    def for_engine(self) -> abi.Checkpoint:
        files = list(self.path.iterdir()) if self.path.is_dir() else [self.path]
        written_at = max((file.stat().st_mtime for file in files), default=0)
        return abi.Checkpoint(
            self.path.name.encode(errors="replace"), self.state.encode(), self.steps, written_at
        )


class LoadedCheckpoint(NamedTuple):
    """The checkpoint that a framework resumes from, and those that the user could have chosen."""

    checkpoint: Checkpoint
    others: list[Checkpoint]

    def report_to(self, worker: Worker) -> None:
        # The checkpoint itself is reported too, which tells the engine that the search was made.
        for other in (self.checkpoint, *self.others):
            # The main process may be deleting it, or another version of Dpwa may have written it.
            with contextlib.suppress(OSError, ValueError):
                worker.core.compare_checkpoints(self.checkpoint.for_engine(), other.for_engine())


def state_in(file: Path) -> str:
    """Returns the engine's state in a complete file of ``torch.save``, or an empty text.

    It reads no tensor, and unpickles nothing.
    """
    with contextlib.suppress(Exception):  # the file may be anything
        for text in _strings_in(file):
            found = re.search(ENGINE_STATE, text)
            if found:
                return found[1]
    return ""


def _strings_in(file: Path) -> Iterator[str]:
    """Yields the strings in the pickle that ``torch.save`` stores beside the tensors."""
    if not file.is_file():
        return
    with zipfile.ZipFile(file) as archive:
        entry = next(one for one in archive.infolist() if one.filename.endswith("/data.pkl"))
        if entry.file_size > MAX_PICKLE:
            return
        pickled = archive.read(entry)
    for _, value, _ in pickletools.genops(pickled):
        if isinstance(value, str):
            yield value
