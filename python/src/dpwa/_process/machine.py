"""File locks between the workers on one machine, which prepare their data before they are connected to each other."""

from __future__ import annotations

import atexit
import contextlib
import functools
import hashlib
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any, Callable

# One lock for each preparation that this process has completed. Holding it until exit marks the work as done.
_prepared: list[Any] = []
_calls = _blocks = 0

# How long after its own start a worker expects the first one to appear on this machine, in seconds.
TIME_TO_START = 10

# The time until which this worker expects it, or None if this worker does not prepare.
_expects_until: float | None = None
_is_first = _has_begun = False
_folder = ""  #: the working directory at the start


def begin_preparation(is_first: bool) -> None:
    """Starts the part of a script before the training, in which one worker goes first. It holds a lock to show that it is there."""
    global _expects_until, _is_first, _has_begun, _folder
    if _has_begun:
        return
    _expects_until, _is_first, _has_begun, _folder = (
        time.monotonic() + TIME_TO_START,
        is_first,
        True,
        os.getcwd(),
    )
    if _is_first:
        _try_hold(_mark("preparing"))


def end_preparation() -> None:
    global _expects_until
    if _is_first and _expects_until is not None:
        _mark("preparing").release(force=True)
    _expects_until = None


@contextlib.contextmanager
def after_first() -> Iterator[None]:
    """Runs a block after the first worker has run its own, unless that worker is on another machine, has died or already trains."""
    global _blocks, _expects_until
    _blocks += 1
    done, expects_until = _mark("done", _blocks), _expects_until
    while expects_until is not None and not _is_first and not _is_held(done):
        is_there = _is_held(_mark("preparing"))
        expects_until = _expects_until = 0 if is_there else expects_until
        if not is_there and time.monotonic() >= expects_until:
            break
        time.sleep(0.05)
    with turn():
        yield
    if _is_first and expects_until is not None:
        _try_hold(done)


def turn() -> Any:
    """Returns a reentrant lock that is shared by the workers that were started in this directory."""
    return _lock("turn", os.getcwd())


def followers_turn() -> Any:
    """Returns the lock under which workers repeat the code between two trainings, so that its plain writes do not collide."""
    return _lock("follow", _folder)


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


def _mark(*key: object) -> Any:
    return _lock(
        "first", os.environ.get("DPWA_CONFIG"), os.environ.get("MASTER_PORT"), _folder, *key
    )


def _try_hold(lock: Any) -> None:
    """Takes a lock until exit. Another run in the same directory may have it, and is not waited for."""
    with contextlib.suppress(TimeoutError):
        lock.acquire(timeout=1)


def _is_held(lock: Any) -> bool:
    """Waits a moment for the lock, because other workers take it briefly for the same test."""
    try:
        with lock.acquire(timeout=0.2, poll_interval=0.01):
            return False
    except TimeoutError:
        return True


@functools.cache
def _lock(*key: object) -> Any:
    from filelock import FileLock  # PyTorch depends on it

    digest = hashlib.sha256(repr((os.path.expanduser("~"), key)).encode()).hexdigest()[:16]
    return FileLock(os.path.join(tempfile.gettempdir(), f"dpwa-{digest}.lock"))


@atexit.register
def _forget_locks() -> None:
    """The finalizer of a lock prints a traceback if it runs after Python has torn down its module."""
    _prepared.clear()
    _lock.cache_clear()
