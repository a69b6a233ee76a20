"""Orders the workers of one machine while they prepare their data.

Scripts download and cache data before they train, and with DDP, a barrier lets rank 0 go first.
Dpwa's workers are not connected yet at that point, so they use file locks. A lock that is held
serves as a flag, which the operating system clears if its process dies.
"""

from __future__ import annotations

import atexit
import contextlib
import enum
import functools
import hashlib
import itertools
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Callable

if TYPE_CHECKING:
    from filelock import BaseFileLock

# How long after its own start a worker expects the first one to appear on this machine, in seconds.
TIME_TO_START = 10


class _Role(enum.Enum):
    UNKNOWN = enum.auto()  #: this process has no peers, or has not called dpwa.init()
    FIRST = enum.auto()
    FOLLOWER = enum.auto()
    TRAINING = enum.auto()  #: the preparation is over


class Preparation:
    """The part of a script before its training, in which one worker of each machine goes first.

    That worker holds the flag "preparing" throughout, and a flag for each block that it has
    completed. All workers run the same script, so they identify a block by its number.
    """

    def __init__(self) -> None:
        self.folder = ""  #: the working directory at the start, which the script may change
        self._role = _Role.UNKNOWN
        self._blocks = 0
        self._began_at = 0.0
        self._has_seen_first = False

    def begin(self, is_first: bool) -> None:
        """Sets the role of this worker. Further calls do nothing."""
        if self._role is not _Role.UNKNOWN:
            return
        self.folder = os.getcwd()
        self._began_at = time.monotonic()
        if is_first:
            self._role = _Role.FIRST
            _try_hold(self._flag("preparing"))
        else:
            self._role = _Role.FOLLOWER

    def end(self) -> None:
        """Stops the others from waiting for blocks that this worker has not run."""
        if self._role is _Role.FIRST:
            self._flag("preparing").release(force=True)
        if self._role is not _Role.UNKNOWN:
            self._role = _Role.TRAINING

    @contextlib.contextmanager
    def after_first(self) -> Iterator[None]:
        """Runs a block after the first worker has run it, and in one worker at a time."""
        self._blocks += 1
        done = self._flag("done", self._blocks)
        role = self._role  # the block may start the training
        if role is _Role.FOLLOWER:
            self._wait_for(done)
        with turn():
            yield
        if role is _Role.FIRST:
            _try_hold(done)

    def _wait_for(self, done: BaseFileLock) -> None:
        while not _is_held(done):
            if _is_held(self._flag("preparing")):
                self._has_seen_first = True
            elif self._has_seen_first:
                return  # it has died, or already trains
            elif time.monotonic() >= self._began_at + TIME_TO_START:
                return  # it is on another machine, or was gone before this worker started
            time.sleep(0.05)

    def _flag(self, *key: object) -> BaseFileLock:
        run = (os.environ.get("DPWA_CONFIG"), os.environ.get("MASTER_PORT"))
        return _lock("first", *run, self.folder, *key)


preparation = Preparation()

# The numbers that identify the calls of run_once() across workers.
_call_numbers = itertools.count(1)


def turn() -> BaseFileLock:
    """Returns a reentrant lock that the workers in this working directory share."""
    return _lock("turn", os.getcwd())


def followers_turn() -> BaseFileLock:
    """Returns the lock under which workers repeat the code between two trainings in turn."""
    return _lock("follow", preparation.folder)


def run_once(prepare: Callable[[], object]) -> None:
    """Runs a function in one worker of this machine, while the others wait.

    If it fails, the next worker runs it.
    """
    from filelock import Timeout

    # The worker that succeeds holds this lock until it exits, which tells the others to skip it.
    number = next(_call_numbers)
    done = _lock("done", os.getcwd(), number, os.environ.get("DPWA_CONFIG"), *sys.argv)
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


def _try_hold(lock: BaseFileLock) -> None:
    """Takes a lock until exit, unless another run in the same directory has it."""
    with contextlib.suppress(TimeoutError):
        lock.acquire(timeout=1)


def _is_held(lock: BaseFileLock) -> bool:
    """Waits a moment for the lock, because other workers take it briefly for the same test."""
    try:
        with lock.acquire(timeout=0.2, poll_interval=0.01):
            return False
    except TimeoutError:
        return True


@functools.cache
def _lock(*key: object) -> BaseFileLock:
    """Returns the lock for a key. The cache keeps it alive, and so keeps it held."""
    from filelock import FileLock  # PyTorch depends on it

    digest = hashlib.sha256(repr((os.path.expanduser("~"), key)).encode()).hexdigest()[:16]
    return FileLock(os.path.join(tempfile.gettempdir(), f"dpwa-{digest}.lock"))


@atexit.register
def _forget_locks() -> None:
    """Finalizes the locks now. After Python has torn down their module, that prints a traceback."""
    _lock.cache_clear()
