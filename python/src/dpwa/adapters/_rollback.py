"""Finds the complete checkpoints beside the one that the program has loaded. The engine decides whether the user wants a rollback."""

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
        worker._notify("compare_checkpoints", loaded.for_engine(), other.for_engine())


def compare_neighbors(worker: Worker, state: str) -> None:
    """Finds the file from which the program has loaded a state, and shows the engine the checkpoints beside it."""
    for file in opened_files.newest_first():
        if state_in(file) != state:
            continue
        with contextlib.suppress(OSError):
            for own, other in _neighbors(file):
                if other.state:
                    compare(worker, Checkpoint(own, state), other)
        return


def state_in(file: Path) -> str:
    """Returns the engine's state in a complete file of ``torch.save``, or an empty text. It reads no tensor, and unpickles nothing."""
    with contextlib.suppress(Exception):  # the file may be anything
        if not file.is_file():
            return ""
        # Reading it by its descriptor keeps it out of the program's opened files.
        with (
            open(os.open(file, os.O_RDONLY | getattr(os, "O_BINARY", 0)), "rb") as stream,
            zipfile.ZipFile(stream) as archive,
        ):
            entry = next(one for one in archive.infolist() if one.filename.endswith("/data.pkl"))
            if entry.file_size > MAX_PICKLE:
                return ""
            for _, value, _ in pickletools.genops(archive.read(entry)):
                if isinstance(value, str) and (found := re.search(ENGINE_STATE, value)):
                    return found[0]
    return ""


def _neighbors(file: Path) -> Iterator[tuple[Path, Checkpoint]]:
    """Yields the loaded file with each file beside it, and its folder with each complete folder beside that."""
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
