"""A final merge in the engine, and the saves that follow it.

All workers begin each save, and the engine gives one of them the turn. That one writes the model,
and then either confirms the save, or fails it so that the next worker gets the turn.
"""

from __future__ import annotations

import contextlib
import ctypes
import glob
import json
import os
import shutil
import weakref
from typing import Any, Callable, NamedTuple, Protocol

from . import engine

# The number of a merge that the engine in this process does not have.
NO_MERGE = 0


class MergedWorker(Protocol):
    """The worker that has taken part in a merge."""

    ranks: int  #: the number of processes in its island

    def take_final_model(self) -> None:
        """Computes the final model in place of a saver that has failed."""

    def keep_final_model(self) -> None:
        """Makes the saver's current weights the final model for the relay and the rescue file."""


class MergeState(NamedTuple):
    """What the engine currently knows about a final merge."""

    merged: int
    missing: list[str]
    saves: bool  #: whether this worker is the saver
    follows: bool  #: whether it has stood by, and now follows the saver into another training
    model_id: int  #: the random number by which all workers know the final model
    has_final_model: bool
    has_stale_averages: bool  #: whether its moving averages must make up for a pause
    needs_live_model: bool  #: whether the relay or the rescue file needs its current weights
    summary: dict[str, Any]  #: the fields of ``RunSummary``
    has_missed_end: bool = False  #: whether the run has ended without this worker


class MergeCore(NamedTuple):
    """The internal interface of a ``MergeResult``. Its two merges differ only in an island."""

    local: Merge  #: for calls that one rank makes alone
    collective: Merge  #: for calls that all ranks make

    def save_atomically(
        self, path: str, write: Callable[[str], object], all_ranks: bool
    ) -> str | None:
        """Has one worker write to a temporary path and rename it; see ``MergeResult.save``."""
        if not self._merge_for(all_ranks).await_turn(path):
            return None
        return self.write_atomically(path, write, all_ranks)

    def write_atomically(self, path: str, write: Callable[[str], object], all_ranks: bool) -> str:
        """Writes in this worker, which has the turn or follows the saver."""
        merge = self._merge_for(all_ranks)
        temporary = None
        try:
            merge.take_final_model()
            merge.keep_final_model()
            temporary = merge.temporary_for(path)
            os.makedirs(os.path.dirname(temporary), exist_ok=True)
            write(temporary)
            return merge.confirm(path, temporary)
        except BaseException:
            merge.fail()
            if temporary:
                _remove(temporary)
            raise

    def save_in_place(
        self, name: str, write: Callable[[], str | None], all_ranks: bool
    ) -> str | None:
        """Has one worker write files that Dpwa cannot rename, such as a framework's checkpoints.

        Args:
            name: Identifies the save among the workers.
            write: Writes the files, and may return their path.
        """
        merge = self._merge_for(all_ranks)
        if not merge.await_turn(name):
            return None
        try:
            merge.take_final_model()
            merge.keep_final_model()
            return merge.confirm(write() or "", None)
        except BaseException:
            merge.fail()
            raise

    def _merge_for(self, all_ranks: bool) -> Merge:
        return self.collective if all_ranks else self.local


class Merge:
    """A handle to a final merge in the engine. A pickled copy keeps only its state."""

    def __init__(self, worker: MergedWorker, number: int) -> None:
        # The program may keep only the result. If the worker were collected, it would close, and
        # its peers would save the model instead.
        self._worker = worker
        self._number = number
        self._state: MergeState | None = None  #: set if the engine cannot be asked
        if number != NO_MERGE:
            finalizer = weakref.finalize(self, _free, engine.load(), number, os.getpid())
            finalizer.atexit = False  # type: ignore[misc]

    def __getstate__(self) -> dict[str, object]:
        return {"_number": NO_MERGE, "_state": self.read()}

    def read(self) -> MergeState:
        if self._state is not None:
            return self._state
        text = engine.read_text(engine.load().dpwa_merge_result, self._number)
        return MergeState(**json.loads(text))

    def await_turn(self, path: str) -> bool:
        """Begins a save.

        Returns ``True`` if this worker must write it, and ``False`` once another worker has.
        """
        engine.check(engine.load().dpwa_begin_save(self._number, os.fsencode(path)))
        return bool(self._wait(engine.load().dpwa_await_saver))

    def stand_by(self) -> int:
        """Waits while another worker runs the rest of the script.

        Returns the exit code, or -1 if this one must go on.
        """
        return self._wait(engine.load().dpwa_stand_by)

    def take_final_model(self) -> None:
        """Computes the final model if this worker has kept its own weights.

        In an island, that needs all ranks, so only the collective merge does it.
        """
        if not self.read().has_final_model and self._worker.ranks == 1:
            self._worker.take_final_model()

    def keep_final_model(self) -> None:
        """Shows the engine the weights, which the program may have changed since the merge.

        In an island, only the collective merge does that.
        """
        if self.read().needs_live_model and self._worker.ranks == 1:
            self._worker.keep_final_model()

    def temporary_for(self, path: str) -> str:
        return self._path(engine.load().dpwa_temporary_path, os.fsencode(path))

    def confirm(self, path: str, temporary: str | None) -> str:
        """Moves what has been written to its path, tells the peers, and returns where it is."""
        confirm_save = engine.load().dpwa_confirm_save
        if temporary is None:
            return self._path(confirm_save, os.fsencode(path), None)
        suffix = _appended_suffix(temporary)
        return self._path(confirm_save, os.fsencode(path + suffix), os.fsencode(temporary + suffix))

    def fail(self) -> None:
        """Tells the peers that the next worker must take over."""
        engine.load().dpwa_fail_save(self._number)

    def _wait(self, function: Callable[..., int]) -> int:
        answer = ctypes.c_int32()
        engine.check(engine.repeat(function, self._number, answer))
        return answer.value

    def _path(self, function: Callable[..., int], *arguments: object) -> str:
        return os.fsdecode(engine.read_text(function, self._number, *arguments))


def _appended_suffix(temporary: str) -> str:
    """Returns the suffix that the write function appended to the path, as ``numpy.save`` does."""
    if os.path.lexists(temporary):
        return ""
    written = sorted(glob.glob(glob.escape(temporary) + ".*"))
    if len(written) != 1:
        raise FileNotFoundError(
            "The function passed to save() must write one file or directory to the path that it "
            f"receives ({temporary}), but it wrote {', '.join(written) or 'nothing there'}. To "
            "write several files, create a directory at that path."
        )
    return written[0][len(temporary) :]


def _remove(path: str) -> None:
    if os.path.isdir(path):
        shutil.rmtree(path, ignore_errors=True)
        return
    with contextlib.suppress(OSError):
        os.remove(path)


def _free(loaded: ctypes.CDLL, number: int, process: int) -> None:
    if os.getpid() == process:
        loaded.dpwa_free_merge(number)
