"""What workers of all frameworks have in common."""
from __future__ import annotations

import ctypes
import json
import math
import os
import sys
import threading
import weakref
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Callable, NamedTuple, TypeVar

from ._native import engine, library, signals
from ._native.callback import Range, Request, StagingCallback
from ._native.engine import PIECE_MS, check, pass_messages, raise_if_failed
from ._native.library import COUNTED, DIVIDED, EPOCHS, OWN_DATA, STEPS, Memory, Plan
from .result import Merge, MergeResult

OUTCOMES = ("averaged", "skipped", "no_peer", "timed_out", "rejected", "in_progress", "unreachable")

# The workers of trainings that have ended. They stay open for the saving, until another worker needs the port.
_lingering: weakref.WeakSet[Worker] = weakref.WeakSet()

T = TypeVar("T", bound="Worker")


class UpdateResult(NamedTuple):
    """The result of ``update_wait``."""

    #: "averaged", or why not. These are normal: "in_progress" (the exchange is still running in the background), "skipped" (this step
    #: started none) and "no_peer" (all are busy, starting or shut down, or there are none; see ``reason``). These are failures, and have
    #: a ``reason`` too: "unreachable", "timed_out" and "rejected".
    outcome: str
    peer: str | None  #: the peer that was asked
    factor: float  #: the mixing factor: ``x = (1 - factor) * x + factor * peer``
    clock: float  #: the number of steps, averaged like the model
    peer_clock: float
    peer_loss: float
    waited: float  #: how long the training was blocked, in seconds
    bytes: int  #: the number of bytes received
    reason: str | None  #: why the exchange failed
    #: the model contained NaN or infinity and now is the shared state: create a new optimizer, unless the adapter has it
    model_was_replaced: bool


class Drawn(NamedTuple):
    """The samples that the engine has chosen for a batch."""

    positions: list[int]  #: numbered through all epochs
    seed: int  #: the seed of the plan, the same in all workers
    founder_batch: int  #: the samples in a step of the worker that has founded the plan
    samples: int = 0  #: the samples in an epoch


class ModelTensor(NamedTuple):
    """A tensor of a model."""

    name: str
    kind: int
    type: str
    shape: Sequence[int]
    strides: Sequence[int]
    address: int
    is_frozen: bool = False
    problem: str | None = None  #: why it cannot be averaged, such as "is sparse"
    optimizer: str | None = None  #: the name of the optimizer that trains it
    optimizer_options: Sequence[str] = ()  #: the options of that optimizer that are true or not 0


class StateKey(NamedTuple):
    """A value of the optimizer's state that is exchanged."""

    parameter: str
    key: str  #: such as "exp_avg"
    is_number: bool  #: True for one float32; False for the shape and the type of the parameter


class Worker:
    """A worker of a cluster. Use the adapter of your framework, in ``dpwa.adapters``.

    Use it from one thread at a time. It leaves the cluster with :meth:`close`, at the end of a ``with`` block, or when the
    program ends.
    """

    _ranks = 1  #: the processes that compute each step of this worker together

    def __init__(self, tensors: Sequence[ModelTensor], name: str | None, config_file: str | os.PathLike[str] | None,
                 include: Iterable[str] = (), exclude: Iterable[str] = (), include_frozen: bool = False, same_start: bool = False) -> None:
        self._loaded = engine.load()
        signals.reinstall()
        for finished in list(_lingering):
            finished.close()
        self._process, self._is_closing = os.getpid(), False
        described = (library.Tensor * len(tensors))(*(
            library.Tensor(ctypes.sizeof(library.Tensor), t.kind, t.name.encode(), t.type.encode(), _longs(t.shape), _longs(t.strides),
                           len(t.shape), t.is_frozen, t.address, t.problem and t.problem.encode(), t.optimizer and t.optimizer.encode(),
                           _lines(t.optimizer_options).encode())
            for t in tensors))
        options = library.options(name, config_file, engine.environment())
        options.include, options.exclude = _lines(include).encode(), _lines(exclude).encode()
        options.include_frozen, options.starts_from_first, options.ranks = include_frozen, same_start, self._ranks
        uses, number = (ctypes.c_uint8 * len(tensors))(), ctypes.c_int64()
        self._open(number, options, described, len(tensors), uses, number)
        self._number = number.value
        self._last_merge, self._state_buffer = ctypes.c_int64(), bytearray()
        self._merge_before: int | None = None  #: the number of the merge before the one that has begun
        self._finalizer = weakref.finalize(self, _close, self._engine, self._number, self._last_merge, self._process)
        _close_at_exit_of_child(self._finalizer)
        self._names = [t.name for t, use in zip(tensors, uses) if use == library.EXCHANGED]
        self._frozen_names = [t.name for t, use in zip(tensors, uses) if use == library.FROZEN]
        self._state_keys = self._read_state_keys(tensors)
        self._memory = (Memory * (len(self._names) + len(self._state_keys)))()
        self._result = library.Result(ctypes.sizeof(library.Result))
        self._step_state = library.Step(ctypes.sizeof(library.Step))
        self._callback = StagingCallback(self._memory, self._copy)
        check(self._engine.dpwa_set_staging(self._number, self._callback.request))

    @property
    def _engine(self) -> ctypes.CDLL:
        if os.getpid() != self._process:
            raise RuntimeError("This process was forked from the one that created the worker. Only that one can use it.")
        return self._loaded

    def update_send(self, loss: Any = 0.0) -> None:
        """Starts an exchange with a random peer in the background. Call it before each batch, with the last loss."""
        self._merge_before = None
        self._call(self._engine.dpwa_update_send, self._read_loss(loss, ends_step=False), PIECE_MS)

    def update_wait(self, loss: Any = None) -> UpdateResult:
        """Averages the model with the peer's, in place. Call it after the optimizer's step, with the loss of the batch."""
        number = self._read_loss(loss, ends_step=True)
        return self._call(self._engine.dpwa_update_wait, number, PIECE_MS, self._result, read=self._read_result)

    def step(self, loss: Any = None) -> UpdateResult:
        """Does both, after each batch and its optimizer step: ``update_wait``, and ``update_send`` for the next batch.

        :param loss: the loss of the batch, for ``dpwa status`` and the dashboard. Only ``interpolation: loss`` needs it.
        """
        result = self.update_wait(loss)
        self.update_send(loss)
        return result

    @property
    def clock(self) -> float:
        """The mean of the workers' steps: each ``update_send`` adds 1, and each exchange averages it with the peer's."""
        return self._position().clock

    @property
    def progress(self) -> float | None:
        """The part of the plan of :meth:`steps` or :meth:`batches` that the model has trained on, from 0 to 1; None without a plan.

        It never falls within a loop. Use it for the learning rate.
        """
        progress = self._position().progress
        return None if progress < 0 else progress

    @property
    def is_ending(self) -> bool:
        """Whether a worker has stopped the run or the others have completed it, until this worker's final merge."""
        return bool(self._position().is_ending)

    def end_training(self, reason: str | None = None) -> None:
        """Stops the run for all workers, for example to stop early.

        Their loops over :meth:`steps` or :meth:`batches` end within a few steps, and :attr:`is_ending` tells a loop of your own. Each
        worker then calls :meth:`final_merge` as usual.

        :param reason: the reason, for the summary of every worker
        """
        check(self._engine.dpwa_end_training(self._number, reason.encode() if reason else None))

    def steps(self, steps: int) -> Iterator[int]:
        """Runs a loop until the workers have taken so many steps on average, or one has stopped the run.

        A fast worker takes more steps than a slow one, survivors take those of a dead one, and all end together.

        :param steps: the number of steps of each worker on average, counted from the start of the training
        :return: the common step before each one: :attr:`progress` × ``steps``, rounded down. Use it for the learning rate.
        """
        self._begin_plan(Plan(COUNTED, STEPS, min(steps, 2 ** 53), 0, 1))
        while self._continues():
            self._count(1)
            position = self._position()
            yield min(int(position.step + 1e-6), position.steps - 1)

    def batches(self, samples: int, batch_size: int, *, epochs: float | None = None, steps: int | None = None,
                seed: int = 0) -> Iterator[list[int]]:
        """Runs a loop until the model has trained on every sample of every epoch, and yields the indices of a batch for each step.

        The samples are shuffled in each epoch and divided among the workers. Fast workers read what slow, late and dead ones leave.
        For a ``DataLoader``, see ``dpwa.join``.

        :param samples: the number of samples of all workers together
        :param batch_size: the number of samples in a step of this worker. Workers may differ in it.
        :param epochs: how often the workers together read all samples. Pass this or ``steps``.
        :param steps: the number of steps of each worker on average, at the batch size of the first one
        :param seed: the seed of the order. That of the first worker applies.
        """
        if (epochs is None) == (steps is None):
            raise ValueError("Pass either the number of epochs or the number of steps.")
        unit, length = (STEPS, steps or 0) if epochs is None else (EPOCHS, epochs)
        return self._batches(Plan(DIVIDED, unit, length, samples, batch_size, seed))

    def own_batches(self, samples: int, batch_size: int, *, epochs: float, seed: int = 0) -> Iterator[list[int]]:
        """Does the same as :meth:`batches` for workers that each have their own data, of any size.

        The loop ends when every live worker has read its data in all epochs. The faster ones repeat theirs meanwhile.

        :param samples: the number of samples of this worker
        """
        return self._batches(Plan(OWN_DATA, EPOCHS, epochs, samples, batch_size, seed))

    def weights_loaded(self) -> None:
        """Call it after you have set the weights yourself, as in a roll-back. Otherwise, the change counts as a step of the training.

        The PyTorch adapter notices ``load_state_dict`` without this call.
        """
        self._call(self._engine.dpwa_weights_loaded)

    def batch_size(self, usual: int) -> int:
        """Returns the number of samples for this worker's next batch: the usual one, or less in a slow worker.

        That is only if the workers' data differ. Its steps then take about as long as those of the others.
        """
        size = ctypes.c_int32()
        check(self._engine.dpwa_batch_size(self._number, usual, ctypes.byref(size)))
        return size.value

    def add_samples(self, count: int) -> None:
        """Counts training samples, such as the batch size at each step, so that ``dpwa status`` and the dashboard show their rate."""
        check(self._engine.dpwa_add_samples(self._number, count))

    def final_merge(self, *, loss: Any = 0.0, wait: float | None = None, leaving: bool = False) -> MergeResult:
        """Replaces the model with the mean of all workers' models. Call it in every worker, after the last batch.

        It waits for workers that still train, and averages with them meanwhile, so finishing early does not end the run. It does not
        wait for dead ones. Save the model before you close the worker.

        :param wait: how many seconds to wait at most. By default, ten minutes if the plan is complete or was stopped, without a limit
            if it is not, and without a plan as long as an exchange may take.
        :param leaving: True in a worker that was told to shut down. It leaves without the final model if others train on.
        """
        if wait is not None and not 0 <= wait < float("inf"):
            raise ValueError(f"wait must be a number of seconds from 0, but is {wait}")
        seconds = -1.0 if wait is None else float(wait)
        before = self._merge_before = self._last_merge.value if self._merge_before is None else self._merge_before

        # An interrupt may have hidden the end of this merge, or a signal handler may have completed it. Another call would begin a new run.
        def merge(*arguments: Any) -> int:
            return self._engine.dpwa_final_merge(*arguments) if self._last_merge.value == before else library.OK

        self._call(merge, _number(loss), seconds, leaving, PIECE_MS, self._last_merge)
        self._merge_before = None
        return Merge(self._last_merge.value, self).result()

    def bootstrap(self) -> UpdateResult:
        """Copies the model of a peer that already trains. Call it before the first step of a worker that joins late."""
        return self._call(self._engine.dpwa_bootstrap, PIECE_MS, self._result, read=self._read_result)

    @property
    def rank(self) -> int:
        """The rank of this worker, from 0 to ``world_size - 1``."""
        return self._rank_and_world_size()[0]

    @property
    def world_size(self) -> int:
        """The number of workers in the run."""
        return self._rank_and_world_size()[1]

    def samples(self, count: int, epoch: int = 0, seed: int = 0) -> list[int]:
        """Returns the indices of this worker's samples in an epoch, shuffled.

        :param count: the number of samples of all workers together
        """
        length = ctypes.c_int32()
        check(self._engine.dpwa_samples(self._number, count, seed, epoch, None, length))
        indices = (ctypes.c_int32 * length.value)()
        check(self._engine.dpwa_samples(self._number, count, seed, epoch, indices, length))
        return list(indices)

    def status(self) -> dict[str, Any]:
        """Returns the state of this worker and its view of its peers, as a dictionary."""
        text = ctypes.c_char_p()
        return check(self._engine.dpwa_status(self._number, text), lambda: json.loads(text.value or b"{}"))

    def close(self) -> None:
        """Leaves the cluster, and frees the worker's memory. The model keeps its parameters.

        In the worker that saves the final model, this tells the others that it is saved.
        """
        _lingering.discard(self)
        # A signal handler may run inside a call of the engine, which must end first.
        self._is_closing = self._callback.is_running
        if not self._is_closing:
            self._finalizer()
            self._free()

    def __enter__(self: T) -> T:
        return self

    def __exit__(self, _: object, exception: BaseException | None, __: object) -> None:
        if is_failure(exception):
            self._give_up_saving()
        self.close()

    def _give_up_saving(self) -> None:
        """Lets the next worker save the final model, because this program has failed."""
        if self._last_merge.value and os.getpid() == self._process:
            self._loaded.dpwa_end_saving(self._last_merge, False)

    def _linger(self) -> None:
        """Stays open for the saving, until the program exits or creates another worker."""
        _lingering.add(self)
        self._free()

    def _open(self, number: ctypes.c_int64, *arguments: Any) -> None:
        """Joins the cluster on another thread: with a slow name server it takes a minute, in which Ctrl-C and messages must work."""
        results: list[tuple[int, str]] = []
        is_interrupted = threading.Event()

        def open_worker() -> None:
            status = self._engine.dpwa_open(*arguments)
            results.append((status, self._engine.dpwa_error().decode()))
            if is_interrupted.is_set() and status == library.OK:
                self._engine.dpwa_close(number)

        thread = threading.Thread(target=open_worker, daemon=True)
        thread.start()
        try:
            while thread.is_alive():
                thread.join(PIECE_MS / 1000)
                pass_messages()
        except BaseException:
            is_interrupted.set()
            raise
        raise_if_failed(*results[0])

    def _read_state_keys(self, tensors: Sequence[ModelTensor]) -> list[StateKey]:
        keys: list[StateKey] = []
        parameter, key, is_number = ctypes.c_int32(), ctypes.c_char_p(), ctypes.c_int32()
        while name := check(self._engine.dpwa_optimizer_state(self._number, len(keys), parameter, key, is_number), lambda: key.value):
            keys.append(StateKey(tensors[parameter.value].name, name.decode(), bool(is_number.value)))
        return keys

    def _rank_and_world_size(self) -> tuple[int, int]:
        rank, world_size = ctypes.c_int32(), ctypes.c_int32()
        check(self._engine.dpwa_rank(self._number, rank, world_size))
        return rank.value, world_size.value

    def _position(self) -> library.Position:
        position = library.Position(ctypes.sizeof(library.Position))
        check(self._engine.dpwa_progress(self._number, position))
        return position

    def _begin_plan(self, plan: Plan) -> None:
        check(self._engine.dpwa_begin_plan(self._number, plan))

    def _continues(self) -> bool:
        """Whether the loop takes another step. The first call copies the model of a peer that is far ahead."""
        continues = ctypes.c_int32()
        self._call(self._engine.dpwa_continues, PIECE_MS, continues)
        return bool(continues.value)

    def _batches(self, plan: Plan) -> Iterator[list[int]]:
        self._begin_plan(plan)
        while self._continues():
            indices, length = (ctypes.c_int32 * plan.batch)(), ctypes.c_int32(plan.batch)
            check(self._engine.dpwa_next_batch(self._number, indices, length))
            yield indices[:length.value]

    def _draw(self, count: int) -> Drawn:
        positions = (ctypes.c_int64 * count)()
        batch = library.Batch(ctypes.sizeof(library.Batch), 0, positions)
        check(self._engine.dpwa_draw(self._number, count, batch))
        return Drawn(positions[:batch.count], batch.seed, batch.founder_batch)

    def _discard(self, consumed: int, including_consumed: bool) -> None:
        """Forgets drawn batches, after the present step has consumed the oldest ones."""
        for _ in range(consumed):
            check(self._engine.dpwa_consume(self._number))
        check(self._engine.dpwa_discard(self._number, including_consumed))

    def _count(self, samples: int) -> None:
        """Counts samples that the program has chosen itself towards the present step."""
        check(self._engine.dpwa_draw(self._number, samples, None))
        check(self._engine.dpwa_consume(self._number))

    def _step(self, loss: Any, consumed: int, counted: int) -> library.Step:
        """Ends a step of a plan and begins the next, in one call of the engine unless it has to wait or has something to say."""
        step = self._step_state
        step.loss, step.consumed, step.counted = self._read_loss(loss, ends_step=True), step.consumed + consumed, step.counted + counted
        self._call(self._engine.dpwa_step, PIECE_MS, step, is_quiet=lambda: not step.has_messages)
        return step

    def _describe_data(self, first_batches: int, order: int) -> None:
        check(self._engine.dpwa_describe_data(self._number, first_batches, order))

    def _accepts(self, name: str) -> bool:
        """Whether the include and exclude patterns accept the name of a tensor."""
        is_accepted = ctypes.c_int32()
        check(self._engine.dpwa_accepts(self._number, name.encode(), is_accepted))
        return bool(is_accepted.value)

    def _read_loss(self, loss: Any, ends_step: bool) -> float:
        return _number(loss)

    def _copy(self, request: Request) -> bool:
        if request.kind == library.QUEUE:
            return self._queue(request)
        if request.kind == library.SYNCHRONIZE:
            self._synchronize(request)
        else:
            (self._store if request.kind == library.STORE else self._load)(request.ranges)
        return True

    def _synchronize(self, request: Request) -> None:
        """Waits for the devices of the tensors, and offers buffers if they can be staged asynchronously."""

    def _queue(self, request: Request) -> bool:
        """Queues asynchronous transfers, or returns False."""
        return False

    def _load(self, ranges: Sequence[Range]) -> None:
        """Sets ``self._memory`` to the host memory of the tensors in the ranges: ``self._names``, and then ``self._state_keys``."""
        raise NotImplementedError

    def _store(self, ranges: Sequence[Range]) -> None:
        """Copies ranges of the host memory back, if the tensors are elsewhere."""

    def _free(self) -> None:
        """Frees what the adapter holds, after the engine has ended."""

    def _save_state(self) -> bytearray:
        while True:
            buffer = self._state_buffer
            length = ctypes.c_int64(len(buffer))
            check(self._engine.dpwa_save(self._number, (ctypes.c_char * len(buffer)).from_buffer(buffer), length))
            if length.value <= len(buffer):
                return buffer[:length.value]
            self._state_buffer = bytearray(2 * length.value)

    def _load_state(self, state: bytes) -> None:
        check(self._engine.dpwa_load(self._number, state, len(state)))

    def _call(self, function: Any, *arguments: Any, read: Callable[[], Any] = lambda: None,
              is_quiet: Callable[[], bool] = lambda: False) -> Any:
        """Calls a function that may ask for tensors until it has finished, and returns what `read` makes of its results."""
        try:
            status = library.PENDING
            while status == library.PENDING:
                status = self._callback.call(function, self._number, None, 0, *arguments)
                if status == library.PENDING:
                    pass_messages()  # such as the progress of a long merge
                    if self._is_closing:
                        self.close()
            return read() if status == library.OK and is_quiet() else check(status, read)
        finally:
            if self._is_closing:
                self.close()

    def _read_result(self) -> UpdateResult:
        r = self._result
        return UpdateResult(OUTCOMES[r.outcome], r.peer and r.peer.decode(), r.factor, r.clock, r.peer_clock, r.peer_loss, r.waited,
                            r.bytes, r.reason and r.reason.decode(), bool(r.model_was_replaced))


def _number(loss: Any) -> float:
    if loss is None:
        return math.nan
    # PyTorch warns if a loss that still belongs to the graph is converted.
    return float(loss.detach() if hasattr(loss, "detach") else loss)


def _longs(numbers: Sequence[int]) -> ctypes.Array[ctypes.c_int64]:
    return (ctypes.c_int64 * len(numbers))(*numbers)


def _lines(patterns: str | Iterable[str]) -> str:
    return patterns if isinstance(patterns, str) else "\n".join(patterns)


def is_failure(exception: BaseException | None) -> bool:
    return exception is not None and not (isinstance(exception, SystemExit) and not exception.code)


def _close(loaded: ctypes.CDLL, number: int, last_merge: ctypes.c_int64, process: int) -> None:
    # A forked child, such as a worker of a DataLoader, has none of the engine's threads.
    if os.getpid() != process:
        return
    # Python keeps the exception that has ended the program here.
    if last_merge.value and not hasattr(sys, "ps1") and is_failure(getattr(sys, "last_value", None)):
        loaded.dpwa_end_saving(last_merge, False)
    loaded.dpwa_close(number)


def _close_at_exit_of_child(close: weakref.finalize) -> None:
    """A process of multiprocessing skips atexit. Its peers would take it for dead, and save the final model again."""
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is None or multiprocessing.parent_process() is None:
        return

    def close_worker() -> None:
        if (alive := close.peek()) and is_failure(sys.exc_info()[1]):
            alive[0]._give_up_saving()
        close()

    from multiprocessing.util import Finalize
    Finalize(None, close_worker, exitpriority=0)
