"""The result of the final merge: a summary of the run, and methods that save the model exactly once."""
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
    """The work that one worker did in a run, including any work before a restart.

    Attributes:
        name: The name of the worker, such as ``"w1"``.
        steps: The number of steps that the worker took.
        samples: The number of samples that it trained on, or 0 if the run had no planned length.
        contribution: ``"merged"`` if its last model is part of the final average. Otherwise, the reason why not:
            ``"gone"`` (it failed or left), ``"not_collected"`` (it was still training or was unreachable), ``"stale"``
            (it lagged far behind), ``"outlier"``, or ``"absent"`` (it never joined).
        bytes_sent: The number of bytes that it has sent since its last restart, as of its last heartbeat. Transfers
            through shared memory and the overhead of TCP and TLS are not included.
    """

    name: str
    steps: int
    samples: int
    contribution: str
    bytes_sent: int


@dataclass(frozen=True)
class RunSummary:
    """The outcome and statistics of a run. ``print(summary)`` shows a readable report.

    Sample counts are totals over all epochs. If Dpwa does not know the batch size, as with :meth:`dpwa.Worker.steps`,
    each step counts as one sample. The ``outcome`` is one of:

    - ``"completed"``: The model has trained on all planned samples.
    - ``"finished"``: The run had no planned length, and its workers have finished.
    - ``"stopped"``: A worker stopped the run for all workers.
    - ``"incomplete"``: All remaining workers finished early, or a worker with its own dataset failed.
    - ``"left"``: This worker left without the final model, and the others continue.
    - ``"already_ended"``: The others ended the run and saved the model while this worker was away.

    Attributes:
        outcome: How the run ended; see above.
        stopped_by: The name of the worker that stopped the run, if any.
        stop_reason: The reason that this worker gave, if any.
        planned_samples: The number of samples that the run was planned to train on.
        samples_read: The number of planned samples that the final model has trained on.
        samples_unread: The number of planned samples that it has not trained on.
        samples_read_twice: The number of samples that were read by two workers, or read again after work was lost.
        merge_time: The seconds that this worker has spent in the final merge after all workers had finished training.
        workers: The work of each worker, ordered by rank.
        saved_by: The name of the worker that saves the model, if known.
        saved_to: The path of the model on that worker's machine, once it is known.
        text: The report that ``str()`` returns.
    """

    outcome: str
    stopped_by: str | None
    stop_reason: str | None
    planned_samples: int
    samples_read: int
    samples_unread: int
    samples_read_twice: int
    merge_time: float
    workers: tuple[WorkerShare, ...]
    saved_by: str | None
    saved_to: str | None
    text: str = field(repr=False)

    def __str__(self) -> str:
        return self.text


class _Counts(NamedTuple):
    merged: int
    missing: list[str]


class MergeResult(_Counts):
    """The result of the final merge, after which the workers hold the same model.

    It is returned by :meth:`dpwa.Training.finish` and :meth:`dpwa.Worker.final_merge`. Use :meth:`save` to write the
    model exactly once, even if a worker fails while saving.

    Attributes:
        merged (int): The number of other workers whose models are in the average.
        missing (list[str]): The names of the workers whose models are not in the average.
    """

    _merge: Merge
    _collective: Merge  #: used with all_ranks=True in an island

    @property
    def summary(self) -> RunSummary:
        """The summary of the run. Its ``saved_by`` and ``saved_to`` are filled in as soon as they are known."""
        values = self._merge.read()["summary"]
        return RunSummary(**{**values, "workers": tuple(WorkerShare(**share) for share in values["workers"])})

    @property
    def saves(self) -> bool:
        """``True`` in the one worker that should save the model: the lowest live rank that has the merged model.

        In an island, it is ``True`` only in the island's rank 0. Reading it does not wait, so no other worker takes
        over if that worker fails. To write a file, prefer :meth:`save` or :meth:`save_path`.
        """
        return self._merge.read()["saves"]

    def save(self, path: str | os.PathLike[str], write: Callable[[str], object], *, all_ranks: bool = False) -> str | None:
        """Saves the final model from exactly one worker.

        Call it in every worker, before you close the worker. One worker calls ``write`` with a temporary path and then
        renames the result to ``path``, so a crash never leaves a partial file there. The other workers wait for up to
        ten minutes. If the saving worker fails or ``write`` raises an exception, the next worker takes over.

        Args:
            path: The file or directory for the model. Missing parent directories are created.
            write: A function that writes a file or directory to the path that it receives. If it appends a suffix, as
                ``numpy.save`` does, the suffix is also appended to ``path``.
            all_ranks: In an island, whether all ranks call ``write`` with the same path, as a sharded model requires.
                All ranks must then call this method. If ``False``, only the island's rank 0 writes, and the other ranks
                return ``None`` immediately.

        Returns:
            The path of the saved model in the worker that saved it, and ``None`` in the others. See :meth:`save_path`
                for the case in which it differs from ``path``.

        Raises:
            FileNotFoundError: If ``write`` did not create exactly one file or directory at the path that it received.

        Example::

            result = loader.finish()
            result.save("model.pt", lambda path: torch.save(model.state_dict(), path))

            # For a Hugging Face model, which is saved as a directory:
            # result.save("final-model", model.save_pretrained)
        """
        merge = self._await_saver(all_ranks)
        if (temporary := merge.temporary_for(path)) is None:
            return None
        with merge.saving():
            os.makedirs(os.path.dirname(temporary), exist_ok=True)
            write(temporary)
            return merge.move(temporary, path)

    def save_path(self, path: str | os.PathLike[str], *, all_ranks: bool = False) -> str | None:
        """Returns the path to which this worker should save the model, or ``None`` if another worker has saved it.

        Use it in place of :meth:`save` if you want to write the file yourself. The other workers wait in this call, for
        up to ten minutes, until the saving worker has written the file, closed its worker or exited. If it fails, the
        next worker takes over.

        Args:
            path: The file or directory for the model.
            all_ranks: In an island, whether to return the path in all ranks; see :meth:`save`.

        Returns:
            In the saving worker, normally ``path``. If ``path`` may already hold a better model from this run, a name
                next to it such as ``model.w2.pt``, with a warning. In the other workers, ``None``.

        Example::

            if path := result.save_path("model.pt"):
                torch.save(model.state_dict(), path)
        """
        merge = self._await_saver(all_ranks)
        if chosen := merge.path_for(path):
            merge.announce_when_written(chosen)
        return chosen

    def save_in_place(self, path: str | os.PathLike[str], write: Callable[[str], object], *, all_ranks: bool = False) -> None:
        """Like :meth:`save`, but writes directly to the final path instead of a temporary one.

        Use it with frameworks that record or upload the path that they write to. The arguments are the same as for
        :meth:`save`.
        """
        merge = self._await_saver(all_ranks)
        if chosen := merge.path_for(path):
            with merge.saving():
                write(chosen)

    def save_with(self, write: Callable[[], str | None], *, all_ranks: bool = False) -> bool:
        """Calls ``write`` in exactly one worker, while the others wait. The function chooses where to save.

        Args:
            write: A function without arguments that saves the model. It may return the path, which then appears in the
                summary.
            all_ranks: In an island, whether all ranks call ``write``; see :meth:`save`.

        Returns:
            ``True`` if this worker called ``write``.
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
    """A handle to a final merge in the engine. A pickled copy keeps only its description."""

    def __init__(self, number: int, worker: object) -> None:
        # Keep the worker alive: collecting it would close it, which tells its peers that the model has been saved.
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
        """At the end of the block, tells the peers that the model is saved, or that the next worker must take over."""
        has_saved = False
        try:
            yield
            has_saved = True
        finally:
            check(engine.load().dpwa_end_saving(self.number, has_saved))

    def announce_when_written(self, path: str) -> None:
        """Releases the waiting peers once the script has written ``path``. A notebook or a process pool may not exit for hours."""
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
    """Returns the suffix that the write function appended to the path, as ``numpy.save`` does."""
    if os.path.lexists(temporary):
        return ""
    written = sorted(glob.glob(glob.escape(temporary) + ".*"))
    if len(written) != 1:
        raise FileNotFoundError("The function passed to save() must write one file or directory to the path that it receives "
                                f"({temporary}), but it wrote {', '.join(written) or 'nothing there'}. To choose the file names "
                                "yourself, use save_path().")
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
