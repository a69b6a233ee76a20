"""The results of an exchange and of the final merge, including the method that saves the model."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from typing import Callable, NamedTuple

from ._native.merge import MergeCore

__all__ = ["MergeResult", "RunSummary", "UpdateResult", "WorkerShare"]

# The values of ``UpdateResult.outcome``, in the order of their numbers in dpwa.h.
OUTCOMES = ("averaged", "skipped", "no_peer", "timed_out", "rejected", "in_progress", "unreachable")


class UpdateResult(NamedTuple):
    """The outcome of the exchange in one step.

    It is returned by :meth:`dpwa.Worker.step` and :meth:`dpwa.Worker.update_wait`.

    The ``outcome`` is one of the following. Only the last three are failures.

    - ``"averaged"``: The parameters were averaged with those of a peer.
    - ``"in_progress"``: The exchange is still running in the background, and a later step will
      apply it.
    - ``"skipped"``: This step did not request a peer's parameters.
    - ``"no_peer"``: There are no peers, or all of them are busy, starting or shut down.
    - ``"unreachable"``: No peer could be reached.
    - ``"timed_out"``: No peer answered before the timeout.
    - ``"rejected"``: The peer's parameters were corrupt, non-finite, too far from this worker's, or
      from a different model.

    Attributes:
        outcome: The outcome of the exchange; see above.
        peer: The name of the peer, or ``None`` if no peer was contacted.
        factor: The mixing factor in ``x = (1 - factor) * x + factor * peer``.
        bytes: The number of bytes received.
        reason: An explanation of a failure or of ``"no_peer"``.
        model_was_replaced: ``True`` if the model contained NaN or infinity and was replaced with
            the workers' shared state. Create a new optimizer in that case, unless you passed the
            optimizer to the adapter.
    """

    outcome: str
    peer: str | None
    factor: float
    bytes: int
    reason: str | None
    model_was_replaced: bool


@dataclass(frozen=True)
class WorkerShare:
    """The work that one worker did in a run, including any work before a restart.

    Attributes:
        name: The name of the worker, such as ``"w1"``.
        steps: The number of steps that the worker took.
        samples: The number of samples that it trained on, or 0 if the run had no planned length.
        contribution: ``"merged"`` if its last model is part of the final average, and
            ``"published"`` if the final model of a sparse run has all its updates but the last
            unsent ones. Otherwise, the reason why it is missing: ``"gone"`` (it failed or left),
            ``"not_collected"`` (it was still training or was unreachable), ``"stale"`` (it lagged
            far behind), ``"outlier"``, ``"absent"`` (it never joined), or ``"silent"`` (it stopped
            responding without exiting, and may have finished the run alone).
        missing_steps: The approximate number of its steps whose updates the final model lacks, in
            whole or in part: with sparse gossip, ten or more for each time that its unsent updates
            were lost. Without a plan, it also counts the steps that were discarded or whose
            messages have not arrived.
        bytes_sent: The number of bytes that it has sent in this run, as of its last heartbeat.
            Transfers through shared memory and the overhead of TCP and TLS are not included.
        host: The name of its machine, or ``""`` if that is not known.
        idle_time: The seconds between the run's first step and its final model that it has spent
            outside its training loop: a late start, any absence, and the end.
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

    - ``"completed"``: The workers have trained on all planned samples, except those that the script
      has skipped.
    - ``"finished"``: The run had no planned length, and its workers have finished.
    - ``"stopped"``: A worker stopped the run for all workers.
    - ``"incomplete"``: All remaining workers finished early, or a worker with its own dataset
      failed.
    - ``"left"``: This worker left without the final model, and the others continue.
    - ``"already_ended"``: The others ended the run while this worker was away. Only a worker
      that is leaving gets this result, and any other exits.

    Attributes:
        outcome: How the run ended; see above.
        stopped_by: The name of the worker that stopped the run, if any.
        stop_reason: The reason that this worker gave, if any.
        unit: The unit of all sample counts: ``"samples"``; ``"batches"`` with a custom sampler or
            ready-made batches, whose sizes Dpwa does not know; or ``"steps"`` if it sees no data.
        planned_samples: The number of samples that the run was planned to train on.
        samples_read: The number of planned samples that a worker has trained on; see also
            ``missing_share``.
        samples_unread: The number of planned samples that remain to be trained on, or ``None`` if
            Dpwa could not check which samples were read.
        why_coverage_is_unknown: The reason why ``samples_read`` is only a count, which may include
            some samples several times and others never. It is ``None`` if Dpwa chose the samples
            and found no difference between the workers' data.
        samples_read_twice: The number of samples that were read by two workers, or read again after
            work was lost.
        missing_share: The estimated share of the training, from 0 to 1, that counts as done
            although the model lacks its updates.
        merge_time: The seconds that this worker has spent in the final merge after all workers had
            finished training.
        duration: The seconds from the start of the first worker to the final model. Under
            ``dpwa run``, they include the start of the program. After a resume, they include the
            time up to the checkpoint.
        startup_time: The seconds of ``duration`` before the first step of any worker.
        throughput_ratio: The samples per second of the run, from its first step to the final model,
            divided by those that its fastest worker would reach alone. Each sample counts once. It
            is no speed-up to the same loss. It is ``None`` if workers have competed for a GPU or
            for cores, or if the run was too short to measure.
        loss: The mean training loss of the last 32 or more steps of all workers, if they report
            one.
        lr_factor: The factor of the learning rate near the end of the run, or ``None`` if Dpwa has
            not scaled the optimizer.
        workers: The work of each worker, ordered by rank.
        saved_by: The name of the worker that saves the model, if known.
        saved_to: The first path to which that worker has written the model, once a write has
            returned.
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
    startup_time: float
    throughput_ratio: float | None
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

    It is returned by :meth:`dpwa.Training.finish` and :meth:`dpwa.Worker.final_merge`. Use
    :meth:`save` to write the model in one worker, or in the next one if that fails while saving.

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

    @core.setter
    def core(self, core: MergeCore) -> None:
        self._core = core

    @property
    def has_final_model(self) -> bool:
        """Whether this worker's weights are the final model.

        With sparse gossip and shared data, that is ``True`` only in the worker that saves, and the
        others keep their own, nearly equal weights. To change that, set ``final_model: all`` in the
        configuration.
        """
        return self.core.local.read().has_final_model

    @property
    def summary(self) -> RunSummary:
        """The summary of the run.

        Its ``saved_by`` and ``saved_to`` are filled in as soon as they are known.
        """
        fields = dict(self.core.local.read().summary)
        fields["workers"] = tuple(WorkerShare(**share) for share in fields["workers"])
        return RunSummary(**fields)

    def save(
        self,
        path: str | os.PathLike[str],
        write: Callable[[str], object],
        *,
        all_ranks: bool = False,
    ) -> str | None:
        """Saves the final model from exactly one worker.

        Call it in every worker, before you close the worker. One worker calls ``write`` with a
        temporary path and then renames the result to ``path``, so a crash never leaves a partial
        file there. The other workers wait until ``write`` has returned. If it raises an exception,
        or the saving worker fails, exits or takes more than ten minutes, the next worker takes
        over. You can call this method several times, and each call fails over separately. Workers
        recognize a save by the last part of its path, so that part must be the same in all of them.

        Args:
            path: The file or directory for the model. Missing parent directories are created. A URL
                such as ``s3://bucket/model.pt`` is passed to ``write`` as it is.
            write: A function that writes a file or directory to the path that it receives. If it
                appends a suffix, as ``numpy.save`` does, the suffix is also appended to ``path``.
            all_ranks: In an island, whether all ranks call ``write`` with the same path, as a
                sharded model requires. All ranks must then call this method. If ``False``, only the
                island's rank 0 writes, and the other ranks return ``None`` immediately.

        Returns:
            The path of the saved model in the worker that saved it, and ``None`` in the others. If
                ``path`` may already hold a better model from this run, it is a name next to it such
                as ``model.w2.pt``, with a warning.

        Raises:
            FileNotFoundError: If ``write`` did not create exactly one file or directory at the path
                that it received.

        Example::

            result = loader.finish()
            result.save("model.pt", lambda path: torch.save(model.state_dict(), path))

            # For a Hugging Face model, which is saved as a directory:
            # result.save("final-model", model.save_pretrained)
        """
        target = os.fspath(path)
        if "://" not in target:
            return self.core.save_atomically(target, write, all_ranks)

        def write_to_url() -> str:
            write(target)
            return target

        return self.core.save_in_place(target, write_to_url, all_ranks)
