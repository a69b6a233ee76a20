"""File locks between the workers on one machine, which prepare their data before they are connected to each other."""
from __future__ import annotations

import functools
import hashlib
import os
import sys
import tempfile
from typing import Any, Callable

# One lock for each preparation that this process has completed. Holding it until exit marks the work as done.
_prepared: list[Any] = []
_calls = 0


def turn() -> Any:
    """Returns a reentrant lock that is shared by the workers that were started in this directory."""
    return _lock("turn", os.getcwd())


def run_once(prepare: Callable[[], object]) -> None:
    """Runs a function in one worker of this machine, while the others wait. If it fails, the next worker runs it."""
    from filelock import Timeout

    global _calls
    _calls += 1
    done = _lock("done", os.getcwd(), _calls, os.environ.get("DPWA_CONFIG"), *sys.argv)
    with turn():
        try:
            done.acquire(timeout=0)
        except Timeout:
            return
        try:
            prepare()
        except BaseException:
            done.release()
            raise
        _prepared.append(done)


@functools.cache
def _lock(*key: object) -> Any:
    from filelock import FileLock  # PyTorch depends on it

    digest = hashlib.sha256(repr((os.path.expanduser("~"), key)).encode()).hexdigest()[:16]
    return FileLock(os.path.join(tempfile.gettempdir(), f"dpwa-{digest}.lock"))
