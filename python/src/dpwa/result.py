"""The result of the final merge: a summary of the run, and the method that saves the model."""

from __future__ import annotations

import contextlib
import ctypes
import glob
import json
import os
import shutil
import weakref
from dataclasses import dataclass, field
from typing import Any, Callable, NamedTuple

from ._native import engine
from ._native.engine import check, read_text, repeat


@dataclass(frozen=True)
class WorkerShare:
    """The work that one worker did in a run, including any work before a restart.

    Attributes:
        name: The name of the worker, such as ``"w1"``.
        steps: The number of steps that the worker took.
        samples: The number of samples that it trained on, or 0 if the run had no planned length.
        contribution: ``"merged"`` if its last model is part of the final average, and ``"published"`` if the final
            model of a sparse run has all its updates but the last unsent ones. Otherwise, the reason why it is missing:
            ``"gone"`` (it failed or left), ``"not_collected"`` (it was still training or was unreachable), ``"stale"``
            (it lagged far behind), ``"outlier"``, ``"absent"`` (it never joined), or ``"silent"`` (it stopped responding
            without exiting, and may have finished the run alone).
        missing_steps: The approximate number of its steps whose updates the final model lacks, in whole or in part: with
            sparse gossip, ten or more for each time that its unsent updates were lost. Without a plan, it also counts the steps
            that were discarded or whose messages have not arrived.
        bytes_sent: The number of bytes that it has sent in this run, as of its last heartbeat. Transfers
            through shared memory and the overhead of TCP and TLS are not included.
        host: The name of its machine, or ``""`` if that is not known.
        idle_time: The seconds of the run that it has spent outside its training loop: its start, its end and any absence.
    """

    name: str
    steps: int
    samples: int
    contribution: str
    missing_steps: int
    bytes_sent: int
    host: str
    idle_time: float


@dataclass(frozen=True)
class RunSummary:
    """The outcome and statistics of a run. ``print(summary)`` shows a readable report.

    Sample counts are totals over all epochs. The ``outcome`` is one of:

    - ``"completed"``: The workers have trained on all planned samples, except those that the script has skipped.
    - ``"finished"``: The run had no planned length, and its workers have finished.
    - ``"stopped"``: A worker stopped the run for all workers.
    - ``"incomplete"``: All remaining workers finished early, or a worker with its own dataset failed.
    - ``"left"``: This worker left without the final model, and the others continue.
    - ``"already_ended"``: The others ended the run while this worker was away.

    Attributes:
        outcome: How the run ended; see above.
        stopped_by: The name of the worker that stopped the run, if any.
        stop_reason: The reason that this worker gave, if any.
        unit: The unit of all sample counts: ``"samples"``; ``"batches"`` with a custom sampler or ready-made batches, whose
            sizes Dpwa does not know; or ``"steps"`` if it sees no data.
        planned_samples: The number of samples that the run was planned to train on.
        samples_read: The number of planned samples that a worker has trained on; see also ``missing_share``.
        samples_unread: The number of planned samples that remain to be trained on, or ``None`` if Dpwa could not check which
            samples were read.
        why_coverage_is_unknown: The reason why ``samples_read`` is only a count, which may include some samples several
            times and others never. It is ``None`` if Dpwa chose the samples and found no difference between the
            workers' data.
        samples_read_twice: The number of samples that were read by two workers, or read again after work was lost.
        missing_share: The estimated share of the training, from 0 to 1, that counts as done although the model lacks its updates.
        merge_time: The seconds that this worker has spent in the final merge after all workers had finished training.
        duration: The seconds from the start of the first worker to the final model. Under ``dpwa run``, they include the
            start of the program. After a resume, they include the time up to the checkpoint.
        loss: The mean training loss of the last 32 or more steps of all workers, if they report one.
        lr_factor: The factor of the learning rate near the end of the run, or ``None`` if Dpwa has not scaled the optimizer.
        workers: The work of each worker, ordered by rank.
        saved_by: The name of the worker that saves the model, if known.
        saved_to: The first path to which that worker has written the model, once a write has returned.
        text: The report that ``str()`` returns.
    """

    outcome: str
    stopped_by: str | None
    stop_reason: str | None
    unit: str
    planned_samples: int
    samples_read: int
    samples_unread: int | None
    why_coverage_is_unknown: str | None
    samples_read_twice: int
    missing_share: float
    merge_time: float
    duration: float
    loss: float | None
    lr_factor: float | None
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
    """The result of the final merge.

    It is returned by :meth:`dpwa.Training.finish` and :meth:`dpwa.Worker.final_merge`. Use :meth:`save` to write the
    model in one worker, or in the next one if that fails while saving.

    Attributes:
        merged (int): The number of other workers whose work is in the final model.
        missing (list[str]): The names of the workers whose models are not in the average.
    """

    _core: MergeCore

    @property
    def core(self) -> MergeCore:
        """The interface for the rest of the package. It is not part of the public API.

        :meta private:
        """
        return self._core

    @property
    def has_final_model(self) -> bool:
        """Whether this worker's weights are the final model.

        With sparse gossip and shared data, that is ``True`` only in the worker that saves, and the others keep their
        own, nearly equal weights. To change that, set ``final_model: all`` in the configuration.
        """
        return self.core.local.read().has_final_model

    @property
    def summary(self) -> RunSummary:
        """The summary of the run. Its ``saved_by`` and ``saved_to`` are filled in as soon as they are known."""
        return self.core.local.read().summary

    def save(
        self,
        path: str | os.PathLike[str],
        write: Callable[[str], object],
        *,
        all_ranks: bool = False,
    ) -> str | None:
        """Saves the final model from exactly one worker.

        Call it in every worker, before you close the worker. One worker calls ``write`` with a temporary path and then
        renames the result to ``path``, so a crash never leaves a partial file there. The other workers wait until ``write``
        has returned. If it raises an exception, or the saving worker fails, exits or takes more than ten minutes, the
        next worker takes over. You can call this method several times, and each call fails over separately. Workers
        recognize a save by the last part of its path, so that part must be the same in all of them.

        Args:
            path: The file or directory for the model. Missing parent directories are created. A URL such as
                ``s3://bucket/model.pt`` is passed to ``write`` as it is.
            write: A function that writes a file or directory to the path that it receives. If it appends a suffix, as
                ``numpy.save`` does, the suffix is also appended to ``path``.
            all_ranks: In an island, whether all ranks call ``write`` with the same path, as a sharded model requires.
                All ranks must then call this method. If ``False``, only the island's rank 0 writes, and the other ranks
                return ``None`` immediately.

        Returns:
            The path of the saved model in the worker that saved it, and ``None`` in the others. If ``path`` may
                already hold a better model from this run, it is a name next to it such as ``model.w2.pt``, with a
                warning.

        Raises:
            FileNotFoundError: If ``write`` did not create exactly one file or directory at the path that it received.

        Example::

            result = loader.finish()
            result.save("model.pt", lambda path: torch.save(model.state_dict(), path))

            # For a Hugging Face model, which is saved as a directory:
            # result.save("final-model", model.save_pretrained)
        """
        merge, text = self.core.collective if all_ranks else self.core.local, os.fspath(path)
        if "://" in text:
            return self.core.save_in_place(text, lambda: (write(text), text)[1], all_ranks)
        if not merge.await_turn(text):
            return None
        temporary = None
        try:
            merge.take_final_model()
            temporary = merge.temporary_for(text)
            os.makedirs(os.path.dirname(temporary), exist_ok=True)
            write(temporary)
            return merge.confirm(text, temporary)
        except BaseException:
            merge.fail()
            _remove(temporary)
            raise


class MergeState(NamedTuple):
    """What the engine currently knows about a final merge."""

    merged: int
    missing: list[str]
    saves: bool  #: whether this worker is the saver
    has_final_model: bool
    has_stale_averages: bool  #: whether its moving averages must make up for a pause
    summary: RunSummary


class MergeCore(NamedTuple):
    """The two views of a final merge, which differ only in an island."""

    local: Merge  #: for calls that one rank makes alone
    collective: Merge  #: for calls that all ranks make

    def save_in_place(
        self, name: str, write: Callable[[], str | None], all_ranks: bool
    ) -> str | None:
        """Like :meth:`save`, for files that a framework names and rotates itself. ``write`` may return their path."""
        merge = self.collective if all_ranks else self.local
        if not merge.await_turn(name):
            return None
        try:
            merge.take_final_model()
            return merge.confirm(write() or "", None)
        except BaseException:
            merge.fail()
            raise


class Merge:
    """A handle to a final merge in the engine. A pickled copy keeps only its description."""

    def __init__(self, number: int, worker: Any) -> None:
        # Keep the worker alive: collecting it would close it, and its peers would save the model instead.
        self.number, self._worker = number, worker
        self._description: MergeState | None = None
        weakref.finalize(self, _free, engine.load(), number, os.getpid()).atexit = False  # type: ignore[misc]

    def __getstate__(self) -> dict[str, Any]:
        return {"number": 0, "_description": self.read()}

    def result(self, collective: Merge | None = None) -> MergeResult:
        values = self.read()
        result = MergeResult(values.merged, values.missing)
        result._core = MergeCore(self, collective or self)
        return result

    def read(self) -> MergeState:
        if self._description:
            return self._description
        values = json.loads(read_text(engine.load().dpwa_merge_result, self.number))
        summary = values.pop("summary")
        workers = tuple(WorkerShare(**share) for share in summary.pop("workers"))
        return MergeState(**values, summary=RunSummary(**summary, workers=workers))

    def await_turn(self, path: str) -> bool:
        """Begins a save. Returns ``True`` if this worker must write it, and ``False`` once another worker has."""
        check(engine.load().dpwa_begin_save(self.number, os.fsencode(path)))
        return bool(self._wait(engine.load().dpwa_await_saver))

    def stand_by(self) -> int:
        """Waits while another worker runs the rest of the script. Returns the exit code, or -1 if this one must go on."""
        return self._wait(engine.load().dpwa_stand_by)

    def take_final_model(self) -> None:
        """Computes the final model if this worker has kept its own weights. In an island, that needs all ranks."""
        if not self.read().has_final_model and self._worker._ranks == 1:
            self._worker._after_merge("take_final_model")

    def temporary_for(self, path: str) -> str:
        return self._path(engine.load().dpwa_temporary_path, os.fsencode(path))

    def confirm(self, path: str, temporary: str | None) -> str:
        """Moves what has been written to its path, tells the peers, and returns where it is."""
        suffix = "" if temporary is None else _appended_suffix(temporary)
        return self._path(
            engine.load().dpwa_confirm_save,
            os.fsencode(path + suffix),
            temporary and os.fsencode(temporary + suffix),
        )

    def fail(self) -> None:
        """Tells the peers that the next worker must take over."""
        engine.load().dpwa_fail_save(self.number)

    def _wait(self, function: Any) -> int:
        answer = ctypes.c_int32()
        return check(repeat(function, self.number, answer), lambda: answer.value)

    def _path(self, function: Any, *arguments: Any) -> str:
        return os.fsdecode(read_text(function, self.number, *arguments))


def _appended_suffix(temporary: str) -> str:
    """Returns the suffix that the write function appended to the path, as ``numpy.save`` does."""
    if os.path.lexists(temporary):
        return ""
    written = sorted(glob.glob(glob.escape(temporary) + ".*"))
    if len(written) != 1:
        raise FileNotFoundError(
            "The function passed to save() must write one file or directory to the path that it receives "
            f"({temporary}), but it wrote {', '.join(written) or 'nothing there'}. To write several files, create "
            "a directory at that path."
        )
    return written[0][len(temporary) :]


def _remove(path: str | None) -> None:
    if path and os.path.isdir(path):
        shutil.rmtree(path, ignore_errors=True)
    elif path:
        with contextlib.suppress(OSError):
            os.remove(path)


def _free(loaded: ctypes.CDLL, number: int, process: int) -> None:
    if os.getpid() == process:
        loaded.dpwa_free_merge(number)
