"""The calls to the engine that the rest of the package makes for a worker. See dpwa.h."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, SupportsFloat

from .._native import abi
from .._native.signals import TerminationWatch


class Drawn(NamedTuple):
    """The samples that the engine has chosen for a batch."""

    positions: list[int]  #: counted across all epochs
    seed: int  #: the seed of the plan, the same in all workers
    first_batch: int  #: the batch size of the worker that created the plan
    fresh: int  #: the number of leading positions that the model has not trained on
    shard: int  #: the part of a stream that the positions are in
    shards: int
    shard_length: int  #: -1 until a worker has reached its end; for divided data, the run's length of an epoch; otherwise, 0
    first_unread: int  #: the first position that the model lacks


class WorkerCore:
    """The internal interface of a worker, which is reached as ``worker.core``."""

    def __init__(self, worker: Any) -> None:
        self._worker = worker

    @property
    def step_state(self) -> abi.StepState:
        """The arguments and results of :meth:`step`. In an island, only rank 0 has the results."""
        return self._worker._step_state

    @property
    def is_terminated(self) -> bool:
        """Whether the worker has received SIGTERM; in an island, any rank as of the last step."""
        return self._worker._is_terminated

    @property
    def termination(self) -> TerminationWatch | None:
        """The watch for SIGTERM in this process, once the training has set one."""
        return self._worker._termination

    @termination.setter
    def termination(self, watch: TerminationWatch | None) -> None:
        self._worker._termination = watch

    def find_run(self) -> bool:
        """Returns whether a run is under way that would admit this worker."""
        return bool(self._worker._ask("find_run"))

    def enter(self) -> int:
        """Enters the run. Returns ``abi.NO_MODEL``, ``WHOLE_MODEL`` or ``STALE_AVERAGES``."""
        return self._worker._ask("enter")

    def set_fingerprints(self, fingerprints: Sequence[abi.Fingerprint]) -> None:
        """Sets the values that must match those of the run. Call it before :meth:`enter`."""
        self._worker._notify(
            "set_fingerprints",
            (abi.Fingerprint * len(fingerprints))(*fingerprints),
            len(fingerprints),
        )

    def describe_data(self, hashes: abi.Hashes) -> None:
        """Sets the hashes with which the workers compare their data and frozen tensors."""
        self._worker._notify("describe_data", hashes)

    def compare_checkpoints(self, loaded: abi.Checkpoint, other: abi.Checkpoint) -> None:
        """Reports a checkpoint beside the loaded one, so that the engine can detect a rollback."""
        self._worker._notify("compare_checkpoints", loaded, other)

    def save_state(self) -> str:
        """Returns the engine's state, for a checkpoint."""
        return self._worker._save_state()

    def load_state(self, state: str) -> None:
        """Restores a state from :meth:`save_state`."""
        self._worker._load_state(state)

    def begin_plan(self, plan: abi.Plan) -> None:
        """Tells the engine the length of the run and how its data is divided."""
        self._worker._begin_plan(plan)

    def draw(self, count: int) -> Drawn:
        """Chooses the next samples. In an island, all ranks must call it."""
        return self._worker._draw(count)

    def draw_alone(self, count: int) -> Drawn:
        """Like :meth:`draw`, for an island in which only rank 0 reads the data."""
        return self._worker._draw_alone(count)

    def discard(self, consumed: int, *, including_consumed: bool) -> None:
        """Gives back the drawn batches after the oldest ``consumed`` ones, or those too."""
        self._worker._notify("discard", consumed, including_consumed)

    def skip(self, samples: int, is_held: bool) -> None:
        """Records that this step does not train on some samples. A negative number undoes that."""
        self._worker._notify("skip", samples, is_held)

    def shard_ended(self, length: int) -> None:
        """Reports where the shard of the last batch has ended, and gives that batch back."""
        self._worker._notify("shard_ended", length)

    def step(
        self, loss: SupportsFloat | None, consumed: int, counted: int, tokens: int
    ) -> abi.StepState:
        """Ends a step and starts the next."""
        return self._worker._step(loss, consumed, counted, tokens)

    def position(self) -> abi.Position:
        """Returns the progress of the run. In an island, only rank 0 can call it."""
        return self._worker._position()

    def publish_state(self, part: int, state: bytes) -> None:
        """Sets a part of the program's state, such as ``abi.SCHEDULES``, for joining workers."""
        self._worker._notify("publish_state", part, state)

    def take_state(self, part: int) -> str:
        """Returns, once, the part that has arrived with a model; otherwise, an empty string."""
        return self._worker._take_state(part)

    def publish_main_state(self, progress: float, text: bytes) -> None:
        """Gossips what the next main process must know about the checkpoints."""
        self._worker._notify("publish_writer", progress, text)

    def read_main_state(self) -> bytes:
        """Returns what the main process has published. In an island, only rank 0 can call it."""
        return self._worker._read_writer()

    def take_final_model(self) -> None:
        """Computes the final model in place of a saver that has failed."""
        self._worker._after_merge("take_final_model")

    def keep_final_model(self) -> None:
        """Makes the saver's current weights the final model for the relay and the rescue file."""
        self._worker._after_merge("keep_final_model")

    def release_standbys(self, *, trains_again: bool) -> None:
        """Tells the workers that stand by that the saver's program has ended or trains again."""
        self._worker._notify("release_standbys", trains_again)

    def linger(self) -> None:
        """Keeps the worker open for saving, until the process exits or creates another worker."""
        self._worker._linger()

    def release_model(self) -> None:
        """Frees the hooks, buffers and references to tensors that exchanges need."""
        self._worker._free()
