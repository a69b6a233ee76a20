"""Writes files so that neither a reader nor a successor ever sees a partial one.

The engine's atomic save cannot do that here, because it exists only after the final merge.
"""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path


@contextlib.contextmanager
def writing_to(folder: Path) -> Iterator[Path]:
    """Yields a temporary folder, whose files replace those of ``folder`` if the block succeeds."""
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".saving-", dir=folder) as name:
        temporary = Path(name)
        yield temporary
        for file in names_in(temporary):
            (folder / file).parent.mkdir(parents=True, exist_ok=True)
            (temporary / file).replace(folder / file)


def write_text(file: Path, text: str) -> None:
    with writing_to(file.parent) as temporary:
        (temporary / file.name).write_text(text, encoding="utf-8")


def copy_files(source: Path, target: Path, names: Iterable[str]) -> None:
    """Copies those of the files that exist."""
    for name in names:
        if (source / name).exists():
            with writing_to((target / name).parent) as temporary:
                shutil.copyfile(source / name, temporary / Path(name).name)


def names_in(folder: Path) -> set[str]:
    """Returns the relative paths of all files below a folder."""
    files = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix() for path in files}
