"""The calls to the engine that the package makes for a worker. dpwa.h has their full contracts."""

from __future__ import annotations

import ctypes
import math
import weakref
from collections.abc import Iterator, Sequence
from typing import Callable, NamedTuple, SupportsFloat, TypeVar

from .._native import abi, engine, signals
from .._native.library import ModelTensor
from .._native.merge import Merge, MergeCore
from .._native.staging import Range, Request
from .._process import common_seed
from ..result import OUTCOMES, UpdateResult
from .handle import Selection, WorkerHandle, WorkerOptions

T = TypeVar("T")

_opened: weakref.WeakSet[WorkerCore] = weakref.WeakSet()

# The open workers whose run has ended. They can still save, until a new worker needs the port.
_lingering: weakref.WeakSet[WorkerCore] = weakref.WeakSet()


class Drawn(NamedTuple):
    """The samples that the engine has chosen for a batch."""

    positions: list[int]  #: counted across all epochs
    seed: int  #: the seed of the plan, the same in all workers
    first_batch: int  #: the batch size of the worker that created the plan
    fresh: int  #: the number of leading positions that the model has not trained on
    shard: int  #: the part of a stream that the positions are in
    shards: int
    #: In a stream, the length of the shard, or -1 until a worker has reached its end. For divided
    #: data, the run's length of an epoch. Otherwise, 0.
    shard_length: int
    first_unread: int  #: the first position that the model lacks


class WorkerCore:
    """The internal interface of a worker, which is reached as ``worker.core``.

    The engine does not know where the tensors are. Whenever a call needs some of them, the engine
    calls :meth:`serve`, so each adapter has a subclass that implements at least ``_load``.

    In an island, many of these methods are collectives; see ``IslandCore``.
    """

    def __init__(self, tensors: Sequence[ModelTensor], options: WorkerOptions) -> None:
        self.ranks = options.ranks
        #: the arguments and results of :meth:`step`; in an island, only rank 0 has the results
        self.step_state = abi.StepState()
        #: the watch for SIGTERM in this process, once the training has set one
        self.termination: signals.TerminationWatch | None = None
        self._update = abi.Result()
        self._last_merge = ctypes.c_int64()
        #: the number of the previous merge, while a merge is in progress
        self._merge_before: int | None = None
        self._selection = self._open(tensors, options)
        self._engine = engine.load()

    @property
    def is_terminated(self) -> bool:
        """Whether the worker has received SIGTERM."""
        return self.termination is not None and self.termination.has_come

    # Entering a run

    def set_fingerprints(self, fingerprints: Sequence[abi.Fingerprint]) -> None:
        """Sets the values that must match those of the run. Call it before :meth:`enter`."""
        array = (abi.Fingerprint * len(fingerprints))(*fingerprints)
        self._handle.notify(self._engine.dpwa_set_fingerprints, array, len(array))

    def set_samples(self, fields: Sequence[abi.Field]) -> None:
        """Sets the data that must match those of the run. Call it before :meth:`enter`."""
        array = (abi.Field * len(fields))(*fields)
        self._handle.notify(self._engine.dpwa_set_samples, array, len(array))

    def describe_data(self, hashes: abi.Hashes) -> None:
        """Sets the hashes with which the workers compare their batches and frozen tensors."""
        self._handle.notify(self._engine.dpwa_describe_data, hashes)

    def find_run(self) -> bool:
        """Returns whether a run is under way that would admit this worker."""
        return bool(self._ask_run(self._engine.dpwa_find_run))

    def enter(self) -> int:
        """Enters the run. Returns ``abi.NO_MODEL``, ``WHOLE_MODEL`` or ``STALE_AVERAGES``."""
        return self._ask_run(self._engine.dpwa_enter)

    # Samples

    def begin_plan(self, plan: abi.Plan) -> None:
        """Tells the engine the length of the run and how its data is divided."""
        self._handle.notify(self._engine.dpwa_begin_plan, plan)

    def batches(self, plan: abi.Plan) -> Iterator[list[int]]:
        """Begins a plan and yields the indices for each step, for a loop that does not prefetch."""
        self.begin_plan(plan)
        indices = (ctypes.c_int64 * plan.batch)()
        count = ctypes.c_int32()
        while True:
            self._call(self._engine.dpwa_next_batch, indices, count)
            if count.value == 0:
                return
            yield indices[: count.value]

    def draw(self, count: int) -> Drawn:
        """Chooses the next samples. In an island, all ranks must call it."""
        return self.draw_alone(count)

    def draw_alone(self, count: int) -> Drawn:
        """Like :meth:`draw`, for an island in which only rank 0 reads the data."""
        positions = (ctypes.c_int64 * count)()
        batch = abi.Batch()
        engine.check(self._engine.dpwa_draw(self._handle.number, positions, count, batch))
        return Drawn(
            positions[: batch.count],
            batch.seed,
            batch.first_batch,
            batch.fresh,
            batch.shard,
            batch.shards,
            batch.shard_length,
            batch.first_unread,
        )

    def discard(self, consumed: int, *, including_consumed: bool) -> None:
        """Gives back the drawn batches after the oldest ``consumed`` ones, or those too."""
        self._handle.notify(self._engine.dpwa_discard, consumed, including_consumed)

    def skip(self, samples: int, is_held: bool) -> None:
        """Records that this step does not train on some samples. A negative number undoes that."""
        self._handle.notify(self._engine.dpwa_skip, samples, is_held)

    def shard_ended(self, length: int) -> None:
        """Reports where the shard of the last batch has ended, and gives that batch back."""
        self._handle.notify(self._engine.dpwa_shard_ended, length)

    # Steps

    def step(
        self, loss: SupportsFloat | None, consumed: int, counted: int, tokens: int
    ) -> abi.StepState:
        """Ends a step and starts the next, usually in a single call to the engine."""
        return self._exchange("take a step", self._step, loss, consumed, counted, tokens)

    def update_send(self, loss: SupportsFloat | None) -> None:
        """Starts a step of a loop that uses an adapter directly."""
        self._merge_before = None
        self._call(self._engine.dpwa_update_send, self.read_loss(loss, ends_step=False))

    def update_wait(self, loss: float) -> UpdateResult:
        """Ends a step of a loop that uses an adapter directly."""
        return self._call_and_read(
            self._read_update, self._engine.dpwa_update_wait, loss, self._update
        )

    def read_loss(self, loss: SupportsFloat | None, ends_step: bool) -> float:
        """Returns the number to report for a loss. Pass ``ends_step=True`` once in each step."""
        return as_number(loss)

    def weights_loaded(self) -> None:
        """Reports that the program has overwritten the weights."""
        self._send_weights_loaded()

    def position(self) -> abi.Position:
        """Returns the progress of the run. In an island, only rank 0 can call it."""
        position = abi.Position()
        engine.check(self._engine.dpwa_progress(self._handle.number, position))
        return position

    def status(self) -> bytes:
        """Returns the status of this worker and its peers, as JSON."""
        return engine.read_text(self._engine.dpwa_status, self._handle.number)

    # Evaluations. A program may also evaluate after its worker has closed.

    def set_evaluating(self, is_evaluating: bool) -> None:
        """Sets whether the status shows that the program is evaluating, until its next step."""
        if self._handle.is_open:
            self._handle.notify(self._engine.dpwa_set_evaluating, is_evaluating)

    def report_evaluation(self, step: int, metrics: Sequence[abi.Metric]) -> None:
        """Sets the evaluation that the status shows."""
        if self._handle.is_open:
            array = (abi.Metric * len(metrics))(*metrics)
            self._handle.notify(self._engine.dpwa_report_evaluation, step, array, len(array))

    # State besides the weights

    def save_state(self) -> str:
        """Returns the engine's state, for a checkpoint."""
        return engine.read_text(self._engine.dpwa_save, self._handle.number).decode()

    def load_state(self, state: str) -> None:
        """Restores a state from :meth:`save_state`."""
        self._handle.notify(self._engine.dpwa_load, str(state).encode())

    def compare_checkpoints(self, loaded: abi.Checkpoint, other: abi.Checkpoint) -> None:
        """Reports a checkpoint beside the loaded one, so that the engine can detect a rollback."""
        self._handle.notify(self._engine.dpwa_compare_checkpoints, loaded, other)

    def publish_state(self, part: int, state: bytes) -> None:
        """Sets a part of the program's state, such as ``abi.SCHEDULES``, for joining workers."""
        self._handle.notify(self._engine.dpwa_publish_state, part, state)

    def take_state(self, part: int) -> str:
        """Returns, once, the part that has arrived with a model; otherwise, an empty string."""
        return engine.read_text(self._engine.dpwa_take_state, self._handle.number, part).decode()

    def publish_main_state(self, progress: float, text: bytes) -> None:
        """Gossips what the next main process must know about the checkpoints."""
        self._handle.notify(self._engine.dpwa_publish_main_state, progress, text)

    def read_main_state(self) -> bytes:
        """Returns what the main process has published. In an island, only rank 0 can call it."""
        return engine.read_text(self._engine.dpwa_read_main_state, self._handle.number)

    # The end of a run

    def stop(self, reason: str | None, suspends: bool = False) -> None:
        """Stops the run for all workers, unless this one is only being preempted.

        Args:
            suspends: Whether a later job may continue the run. If not, the run is complete.
        """
        if self.is_terminated:
            return
        function = self._engine.dpwa_suspend if suspends else self._engine.dpwa_stop
        self._handle.notify(function, reason.encode() if reason else None)

    def try_undo_changes(self) -> bool:
        """Restores the model if the script has swapped other weights in since the last step.

        Returns:
            ``False`` if the method cannot do that now.
        """
        is_safe = ctypes.c_int32()
        self._call(self._engine.dpwa_undo_changes, is_safe)
        return bool(is_safe.value)

    def final_merge(self, wait: float | None, leaving: bool) -> MergeCore:
        """See :meth:`dpwa.Worker.final_merge`."""
        merge = self._merge(wait, leaving)
        return MergeCore(local=merge, collective=merge)

    def take_final_model(self) -> None:
        """Computes the final model in place of a saver that has failed."""
        self._use_final_model(self._engine.dpwa_take_final_model)

    def keep_final_model(self) -> None:
        """Makes the saver's current weights the final model for the relay and the rescue file."""
        self._use_final_model(self._engine.dpwa_keep_final_model)

    def release_standbys(self, *, trains_again: bool) -> None:
        """Tells the workers that stand by that the saver's program has ended or trains again."""
        self._handle.notify(self._engine.dpwa_release_standbys, trains_again)

    def linger(self) -> None:
        """Keeps the worker open for saving, until the process exits or creates another worker."""
        _lingering.add(self)
        self.release_model()

    def close(self) -> None:
        _lingering.discard(self)
        _opened.discard(self)
        self._handle.close()

    # Access to the model, which the adapters provide

    def serve(self, request: Request) -> bool:
        """Handles a request of the engine, or returns ``False`` to refuse it.

        This version is for a model in host memory, which the engine changes in place.
        """
        if request.kind == abi.LOAD:
            self._load(request.ranges)
        return request.kind != abi.QUEUE

    def release_model(self) -> None:
        """Frees the hooks, buffers and references to tensors that exchanges need."""

    def _load(self, ranges: Sequence[Range]) -> None:
        """Points the handle's ``memory`` to the host memory of the tensors in the ranges."""
        raise NotImplementedError

    # Implementation

    def _open(self, tensors: Sequence[ModelTensor], options: WorkerOptions) -> Selection:
        engine.load()
        signals.reinstall()
        common_seed.diverge()
        close_finished()
        self._handle = WorkerHandle(self, len(tensors))
        selection = self._handle.open(tensors, options)
        _opened.add(self)
        return selection

    def _exchange(self, purpose: str, action: Callable[..., T], *arguments: object) -> T:
        """Runs an action that may transfer the model. An island makes a collective of it."""
        return action(*arguments)

    def _ask_run(self, function: Callable[..., int]) -> int:
        def ask() -> int:
            answer = ctypes.c_int32()
            self._call(function, answer)
            return answer.value

        return self._exchange("join the run", ask)

    def _step(
        self, loss: SupportsFloat | None, consumed: int, counted: int, tokens: int
    ) -> abi.StepState:
        step = self.step_state
        step.loss = self.read_loss(loss, ends_step=True)
        step.consumed += consumed
        step.counted += counted
        step.tokens += tokens
        return self._call_and_read(self._read_step, self._engine.dpwa_step, step)

    def _send_weights_loaded(self) -> None:
        self._call(self._engine.dpwa_weights_loaded)

    def _merge(self, wait: float | None, leaving: bool) -> Merge:
        if wait is not None and not 0 <= wait < math.inf:
            raise ValueError(
                f"wait must be a finite, non-negative number of seconds, but got {wait}."
            )
        seconds = -1.0 if wait is None else float(wait)
        if self._merge_before is None:
            self._merge_before = self._last_merge.value
        before = self._merge_before

        def merge(worker: int) -> int:
            # The merge may have completed just before an interrupt, or in a signal handler.
            # Calling the engine again would then start a new run.
            if self._last_merge.value != before:
                return abi.OK
            is_leaving = leaving or self.is_terminated
            return self._engine.dpwa_final_merge(worker, seconds, is_leaving, self._last_merge)

        self._call(merge)
        self._merge_before = None
        if self._handle.method:
            self._handle.method.log_error()
        return Merge(self, self._last_merge.value)

    def _use_final_model(self, function: Callable[..., int]) -> None:
        self._exchange("use the final model", self._call, function)

    def _call(self, function: Callable[..., int], *arguments: object) -> None:
        self._call_and_read(engine.check, function, *arguments)

    def _call_and_read(
        self, read: Callable[[int], T], function: Callable[..., int], *arguments: object
    ) -> T:
        """Calls an engine function that may use the model, and passes its status to ``read``."""
        try:
            result = read(self._handle.call(function, *arguments))
            # If the user's gossip method has failed, the training loop gets its exception. During
            # the final merge, that would cost the script its model, so _merge only logs it.
            if self._handle.method and self._merge_before is None:
                self._handle.method.raise_error()
            return result
        finally:
            self._handle.finish_postponed_close()

    def _read_step(self, status: int) -> abi.StepState:
        # Fetching log messages takes another call to the engine, which most steps can do without.
        if status != abi.OK or self.step_state.has_messages:
            engine.check(status)
        return self.step_state

    def _read_update(self, status: int) -> UpdateResult:
        return engine.check(status, lambda: _as_update_result(self._update))


def has_training_worker() -> bool:
    """Returns whether this process has an open worker whose run has not ended."""
    return bool(_opened - _lingering)


def close_finished() -> None:
    """Closes the workers that are open only for saving."""
    for finished in list(_lingering):
        finished.close()


def as_number(loss: SupportsFloat | None) -> float:
    if loss is None:
        return math.nan
    # PyTorch warns if a loss that still belongs to the graph is converted.
    return float(loss.detach() if hasattr(loss, "detach") else loss)


def _as_update_result(update: abi.Result) -> UpdateResult:
    return UpdateResult(
        OUTCOMES[update.outcome],
        update.peer and update.peer.decode(),
        update.factor,
        update.bytes,
        update.reason and update.reason.decode(),
        bool(update.model_was_replaced),
    )
