"""Finds the complete checkpoints beside the one that the program has loaded.

A user who loads a checkpoint although a newer one lies beside it may want a rollback, which taking
the relay's model would undo. This module only reports the checkpoints, and the engine decides.
"""

from __future__ import annotations

import contextlib
import os
import pickletools
import re
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .._native import abi
from .._process import opened_files
from ..worker import Worker

# The text of dpwa_save: a version, the clock, the step, and the run in Base64.
ENGINE_STATE = r"\d [\d.E+-]+ \d+ [A-Za-z0-9+/=]{40,}"

# A file with more bytes besides its tensors is a dataset.
MAX_PICKLE = 64 << 20

# The parts of a checkpoint that is a folder.
PARTS = (*opened_files.SUFFIXES, ".safetensors")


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


def compare(worker: Worker, loaded: Checkpoint, other: Checkpoint) -> None:
    # The main process may be deleting it, or another version of Dpwa may have written it.
    with contextlib.suppress(OSError, ValueError):
        worker.core.compare_checkpoints(loaded.for_engine(), other.for_engine())


def compare_neighbors(worker: Worker, state: str) -> None:
    """Finds the file that a loaded state came from, and reports the checkpoints beside it."""
    for file in opened_files.newest_first():
        if state_in(file) != state:
            continue
        with contextlib.suppress(OSError):
            for own, other in _neighbors(file):
                if other.state:
                    compare(worker, Checkpoint(own, state), other)
        return


def state_in(file: Path) -> str:
    """Returns the engine's state in a complete file of ``torch.save``, or an empty text.

    It reads no tensor, and unpickles nothing.
    """
    with contextlib.suppress(Exception):  # the file may be anything
        for text in _strings_in(file):
            found = re.search(ENGINE_STATE, text)
            if found:
                return found[0]
    return ""


def _strings_in(file: Path) -> Iterator[str]:
    """Yields the strings in the pickle that ``torch.save`` stores beside the tensors."""
    if not file.is_file():
        return
    # Reading the file by its descriptor keeps it out of the list of files that the program opened.
    descriptor = os.open(file, os.O_RDONLY | getattr(os, "O_BINARY", 0))
    with open(descriptor, "rb") as stream, zipfile.ZipFile(stream) as archive:
        entry = next(one for one in archive.infolist() if one.filename.endswith("/data.pkl"))
        if entry.file_size > MAX_PICKLE:
            return
        pickled = archive.read(entry)
    for _, value, _ in pickletools.genops(pickled):
        if isinstance(value, str):
            yield value


def _neighbors(file: Path) -> Iterator[tuple[Path, Checkpoint]]:
    """Yields each neighboring checkpoint, with the path of the loaded one to compare it to.

    The loaded file may be a checkpoint of its own, such as ``step-100.pt``, or a part of a folder,
    such as ``checkpoint-100/optimizer.pt``. So this looks beside both the file and its folder.
    """
    folder = file.parent
    for other in folder.iterdir():
        if _kind_of(other.suffix) == _kind_of(file.suffix):
            yield file, Checkpoint(other, state_in(other))

    is_part = file.name.startswith("optimizer") or re.search(r"\d", folder.name)
    if not is_part or folder.samefile(Path.cwd()):
        return
    for other in folder.parent.iterdir():
        state = state_in(other / file.name)
        if state and _is_complete(other, like=folder):
            yield folder, Checkpoint(other, state)


def _is_complete(folder: Path, like: Path) -> bool:
    try:
        return _parts_of(folder) >= _parts_of(like)
    except OSError:
        return False


def _parts_of(folder: Path) -> set[str]:
    return {
        _kind_of(file.name)
        for file in folder.iterdir()
        if file.suffix in PARTS and file.stat().st_size
    }


def _kind_of(name: str) -> str:
    """Removes steps and ranks from a name."""
    return re.sub(r"\d+", "", name)
