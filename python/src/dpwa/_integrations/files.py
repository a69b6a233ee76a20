"""Finds and recognizes checkpoints in this worker's folders, which may be in a bucket.

Lightning expands a leading ``~`` only when it opens a file, so these functions expand it too.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import zlib
from pathlib import Path

from .._native import received

# A stamp covers the end of a file, where an archive has its checksums and a Trainer's state has its
# last log entries.
STAMPED_BYTES = 4096

# A Trainer's state without log entries can be guessed, so its stamp also covers this random file.
SALT_FILE = "dpwa_salt.txt"


def is_url(path: str) -> bool:
    return "://" in path


def name_in(folder: str, path: str) -> str:
    """Returns the name by which other workers know a checkpoint, or "" if it can have none."""
    prefix = os.path.join(folder, "")
    name = path.removeprefix(prefix) if path.startswith(prefix) else os.path.basename(path)
    name = name.replace(os.sep, "/")
    return name if received.is_name(name) else ""


def is_inside(folder: str, path: str) -> bool:
    """Returns false if a path within a folder leaves it through a symbolic link."""
    return is_url(folder) or _resolve(folder) in _resolve(path).parents


def _resolve(path: str) -> Path:
    return Path(os.path.realpath(os.path.expanduser(path)))


def exists(path: str) -> bool:
    if not is_url(path):
        return os.path.lexists(os.path.expanduser(path))
    import fsspec

    bucket, key = fsspec.core.url_to_fs(path)
    return bucket.exists(key)


def stamp_of(checkpoint: str) -> int | None:
    """Returns the checksum that identifies a checkpoint, or ``None`` if it cannot be read."""
    # A checkpoint is one file, a folder of the Trainer, or a folder of Lightning's shards.
    for suffix in ("", "/trainer_state.json", "/meta.pt") if checkpoint else ():
        with contextlib.suppress(OSError):
            return zlib.crc32(_read_end(checkpoint + suffix) + salt_of(checkpoint))
    return None


def add_salt(checkpoint: Path) -> None:
    """Makes the stamp of a checkpoint's folder unpredictable, unless that is done or it is gone."""
    with contextlib.suppress(OSError), open(checkpoint / SALT_FILE, "x", encoding="ascii") as file:
        file.write(secrets.token_hex(16))


def salt_of(checkpoint: str) -> bytes:
    """Returns what :func:`add_salt` has written, or nothing."""
    try:
        return Path(checkpoint, SALT_FILE).read_bytes()
    except OSError:
        return b""


def has_stamp(checkpoint: str, stamp: int | None) -> bool:
    """Returns whether a peer has shown that it knows a checkpoint's content, and not just its name.

    An empty file has the checksum 0, which therefore proves nothing.
    """
    return bool(stamp) and stamp_of(checkpoint) == stamp


def _read_end(path: str) -> bytes:
    if is_url(path):
        import fsspec

        bucket, key = fsspec.core.url_to_fs(path)
        if not bucket.isfile(key):
            raise FileNotFoundError(path)
        return bucket.cat_file(key, start=max(0, bucket.size(key) - STAMPED_BYTES))
    path = os.path.expanduser(path)
    with open(path, "rb") as file:
        file.seek(max(0, os.path.getsize(path) - STAMPED_BYTES))
        return file.read()
