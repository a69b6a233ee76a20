"""The result of a final merge: the summary of the run, and the means to save its model exactly once."""
from __future__ import annotations

import contextlib
import ctypes
import glob
import json
import os
import threading
import time
import weakref
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Callable, NamedTuple

from ._native import engine, library
from ._native.engine import PIECE_MS, check, pass_messages

# A file from save_path() counts as saved when it has not changed for this number of seconds.
QUIET_SECONDS = 2.0


@dataclass(frozen=True)
class WorkerShare:
    """The work of one worker in a run, including that before a restart."""

    name: str
    steps: int
    samples: int  #: 0 without a plan
    #: "merged" if its last model is in the final mean; otherwise "gone", "not_collected", "stale", "outlier" or "absent"
    contribution: str


@dataclass(frozen=True)
class RunSummary:
    """The account of a run. ``str()`` returns it as it is printed.

    Samples are counted through all epochs. If the batch size is unknown, as in ``steps()``, each step counts as one sample.
    """

    #: "completed" (the model has trained on the whole plan), "finished" (there was no plan), "stopped", "incomplete" (all live workers
    #: finished early, or one with its own data died), "left" (this worker has, and the others go on) or "already_ended"
    outcome: str
    stopped_by: str | None
    stop_reason: str | None
    planned_samples: int
    samples_read: int  #: the planned samples that the final model has trained on
    samples_unread: int
    samples_read_twice: int  #: by two workers, or again after work was lost
    workers: tuple[WorkerShare, ...]  #: by rank
    saved_by: str | None
    saved_to: str | None  #: the path on that worker's machine, once it is known
    text: str = field(repr=False)

    def __str__(self) -> str:
        return self.text


class _Counts(NamedTuple):
    merged: int
    missing: list[str]


class MergeResult(_Counts):
    """The result of ``final_merge``.

    ``merged`` is the number of workers in the mean, without this one. ``missing`` has the names of those that are not in it.
    """

    _merge: Merge
    _collective: Merge  #: the same for all ranks of an island

    @property
    def summary(self) -> RunSummary:
        """The summary of the run, with the saver and its path as far as they are known now."""
        values = self._merge.read()["summary"]
        return RunSummary(**{**values, "workers": tuple(WorkerShare(**share) for share in values["workers"])})

    @property
    def saves(self) -> bool:
        """True in the one worker that saves the model: the lowest rank that is alive and has it. In an island, only in its rank 0.

        This does not wait, so nobody steps in if that worker dies. To write a file, prefer :meth:`save` or :meth:`save_path`.
        """
        return self._merge.read()["saves"]

    def save(self, path: str | os.PathLike[str], write: Callable[[str], object], *, all_ranks: bool = False) -> str | None:
        """Saves the model in one worker, under a temporary name that is then renamed, so the file is always whole.

        Call it in every worker, before you close it. The others wait until the model is saved, for ten minutes at most, and the next
        one steps in if the saver dies or raises an exception.

        :param path: the file or folder of the final model. Missing parent folders are created.
        :param write: writes the file or folder with the given path. If it appends a suffix, as ``numpy.save`` does, ``path`` gets it too.
        :param all_ranks: lets all ranks of the saving island call ``write`` with the same path, as a sharded model needs. All ranks must
            then call this method. By default, only rank 0 writes, and the other ranks return None at once.
        :return: the path of the model if this worker has saved it; otherwise, None
        """
        merge = self._await_saver(all_ranks)
        if (temporary := merge.temporary_for(path)) is None:
            return None
        with merge.saving():
            os.makedirs(os.path.dirname(temporary), exist_ok=True)
            write(temporary)
            return merge.move(temporary, path)

    def save_path(self, path: str | os.PathLike[str], *, all_ranks: bool = False) -> str | None:
        """Returns the file or folder to which this worker saves the model, or None if another worker has saved it.

        The other workers wait here until the saver has written the file, closes its worker or exits, for ten minutes at most. The
        next one steps in if the saver dies.

        :param all_ranks: returns the path in all ranks of the saving island; see :meth:`save`
        :return: ``path``, unless that may hold a better model of this run. Then it is a name beside it, such as ``model.w2.pt``, and a
            warning says so.
        """
        merge = self._await_saver(all_ranks)
        if chosen := merge.path_for(path):
            merge.announce_when_written(chosen)
        return chosen

    def save_in_place(self, path: str | os.PathLike[str], write: Callable[[str], object], *, all_ranks: bool = False) -> None:
        """Does the same as :meth:`save` for frameworks, which remember or upload the path that they write to."""
        merge = self._await_saver(all_ranks)
        if chosen := merge.path_for(path):
            with merge.saving():
                write(chosen)

    def save_with(self, write: Callable[[], str | None], *, all_ranks: bool = False) -> bool:
        """Lets one worker save wherever it likes, while the others wait. Returns whether this worker was that one.

        :param write: saves, and may return a path for the summary
        :param all_ranks: see :meth:`save`
        """
        merge = self._await_saver(all_ranks)
        if not merge.read()["saves"]:
            return False
        with merge.saving():
            merge.path_for(write() or None)
        return True

    def _await_saver(self, all_ranks: bool) -> Merge:
        merge = self._collective if all_ranks else self._merge
        merge.await_saver()
        return merge


class Merge:
    """A final merge in the engine. A pickled copy only has its description."""

    def __init__(self, number: int, worker: object) -> None:
        # A worker that is garbage-collected closes, which would tell its peers too early that the model is saved.
        self.number, self._worker = number, worker
        self._description: dict[str, Any] | None = None
        weakref.finalize(self, _free, engine.load(), number, os.getpid()).atexit = False  # type: ignore[misc]

    def __getstate__(self) -> dict[str, Any]:
        return {"number": 0, "_description": self.read()}

    def result(self, collective: Merge | None = None) -> MergeResult:
        values = self.read()
        result = MergeResult(values["merged"], values["missing"])
        result._merge, result._collective = self, collective or self
        return result

    def read(self) -> dict[str, Any]:
        text = ctypes.c_char_p()
        return self._description or check(engine.load().dpwa_merge_result(self.number, text), lambda: json.loads(text.value or b"{}"))

    def await_saver(self) -> None:
        while (status := engine.load().dpwa_await_saver(self.number, PIECE_MS)) == library.PENDING:
            pass_messages()
        check(status)

    def temporary_for(self, path: str | os.PathLike[str]) -> str | None:
        return self._path(engine.load().dpwa_temporary_path, os.fsencode(path))

    def path_for(self, path: str | os.PathLike[str] | None, written: str | None = None) -> str | None:
        return None if path is None else self._path(engine.load().dpwa_save_path, os.fsencode(path), written and os.fsencode(written))

    def move(self, temporary: str, path: str | os.PathLike[str]) -> str | None:
        suffix = _appended_suffix(temporary)
        return self.path_for(os.fspath(path) + suffix, temporary + suffix)

    @contextlib.contextmanager
    def saving(self) -> Iterator[None]:
        """Tells the peers at the end of the block that the model is saved, or that the next one must step in."""
        has_saved = False
        try:
            yield
            has_saved = True
        finally:
            check(engine.load().dpwa_end_saving(self.number, has_saved))

    def announce_when_written(self, path: str) -> None:
        """Frees the waiting peers once the program has written a path. It may not exit for hours, as in a notebook or a pool."""
        path, merge = os.path.abspath(path), weakref.ref(self)
        before = _stamps(path)

        def watch() -> None:
            last = before
            while merge() is not None:
                time.sleep(QUIET_SECONDS)
                if (now := _stamps(path)) == last != before:
                    engine.load().dpwa_end_saving(number, True)
                    return
                last = now

        number = self.number
        if len(self.read()["summary"]["workers"]) > 1:
            threading.Thread(target=watch, name="dpwa-saving", daemon=True).start()

    def _path(self, function: Any, *arguments: Any) -> str | None:
        path = ctypes.c_char_p()
        return check(function(self.number, *arguments, path), lambda: path.value and os.fsdecode(path.value))


def _appended_suffix(temporary: str) -> str:
    """Returns what a function has appended to the path that it should write, as ``numpy.save`` does."""
    if os.path.lexists(temporary):
        return ""
    written = sorted(glob.glob(glob.escape(temporary) + ".*"))
    if len(written) != 1:
        raise FileNotFoundError(f"The function passed to save() must write one file or folder at the path that it gets, {temporary}, but "
                                f"has written {', '.join(written) or 'nothing there'}. To choose the names yourself, use save_path().")
    return written[0][len(temporary):]


def _stamps(path: str) -> set[tuple[str, int, int]]:
    """Returns the name, size and modification time of a file, or of the files in a folder."""
    stamps = set()
    with contextlib.suppress(OSError):
        for file in [os.path.join(path, name) for name in os.listdir(path)] if os.path.isdir(path) else [path]:
            status = os.stat(file)
            stamps.add((file, status.st_size, status.st_mtime_ns))
    return stamps


def _free(loaded: ctypes.CDLL, number: int, process: int) -> None:
    if os.getpid() == process:
        loaded.dpwa_free_merge(number)
