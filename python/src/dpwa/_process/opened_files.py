"""Remembers the files that the program may have loaded as checkpoints.

Dpwa sees only the contents of a loop's checkpoint, which is usually loaded before ``dpwa.join()``.
An audit hook (PEP 578) learns its path without importing or patching PyTorch.
"""

from __future__ import annotations

import collections
import contextlib
import os
import re
import sys
from pathlib import Path

SUFFIXES = (".pt", ".pth", ".ckpt", ".bin", ".tar", ".pkl", ".torch")
WORDS = re.compile("checkpoint|ckpt|snapshot|step|epoch")

# It is bounded, because a dataset may consist of such files.
_paths: collections.deque[str] = collections.deque(maxlen=1000)


def newest_first() -> list[Path]:
    return [Path(path) for path in dict.fromkeys(reversed(_paths.copy()))]


def _note(event: str, arguments: tuple[object, ...]) -> None:
    if event != "open":
        return
    # An exception would fail the program's own call.
    with contextlib.suppress(Exception):
        file, mode, _ = arguments
        if mode != "r" or not isinstance(file, (str, os.PathLike)):
            return
        path = os.fspath(file)
        if path.endswith(SUFFIXES) or WORDS.search(os.path.basename(path)):
            _paths.append(os.path.abspath(path))


sys.addaudithook(_note)
