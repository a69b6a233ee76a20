"""The framework-independent base class of all adapters."""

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

from ._native import abi, engine, library, signals
from ._native.abi import COUNTED, DIVIDED, EPOCHS, STEPS, Memory, Plan
from ._native.engine import PIECE_MS, check, pass_messages, raise_if_failed, read_text, repeat
from ._native.library import ModelTensor, create_plan
from ._native.staging import Range, Request, StagingCallback
from ._process import common_seed
from ._worker.core import Drawn, WorkerCore
from .methods import MethodCallback, OneWayMethod
from .result import Merge, MergeResult

OUTCOMES = ("averaged", "skipped", "no_peer", "timed_out", "rejected", "in_progress", "unreachable")

# Workers whose run has ended. They stay open so that they can still save, until a new worker needs the port.
_lingering: weakref.WeakSet[Worker] = weakref.WeakSet()

# The workers that are open, including those above.
_opened: weakref.WeakSet[Worker] = weakref.WeakSet()

T = TypeVar("T", bound="Worker")


class UpdateResult(NamedTuple):
    """The outcome of the exchange in one step, as returned by :meth:`dpwa.Worker.step` and :meth:`dpwa.Worker.update_wait`.

    The ``outcome`` is one of the following. Only the last three are failures.

    - ``"averaged"``: The parameters were averaged with those of a peer.
    - ``"in_progress"``: The exchange is still running in the background, and a later step will apply it.
    - ``"skipped"``: This step did not request a peer's parameters.
    - ``"no_peer"``: There are no peers, or all of them are busy, starting or shut down.
    - ``"unreachable"``: No peer could be reached.
    - ``"timed_out"``: No peer answered before the timeout.
    - ``"rejected"``: The peer's parameters were corrupt, non-finite, too far from this worker's, or from a different
      model.

    Attributes:
        outcome: The outcome of the exchange; see above.
        peer: The name of the peer, or ``None`` if no peer was contacted.
        factor: The mixing factor in ``x = (1 - factor) * x + factor * peer``.
        bytes: The number of bytes received.
        reason: An explanation of a failure or of ``"no_peer"``.
        model_was_replaced: ``True`` if the model contained NaN or infinity and was replaced with the workers' shared
            state. Create a new optimizer in that case, unless you passed the optimizer to the adapter.
    """

    outcome: str
    peer: str | None
    factor: float
    bytes: int
    reason: str | None
    model_was_replaced: bool


class Worker:
    """The base class of the adapters, which connects one model to the other workers of a run.

    Do not create it directly. Use :class:`~dpwa.adapters.pytorch.DpwaPyTorchAdapter` or
    :class:`~dpwa.adapters.numpy.DpwaNumpyAdapter`. A typical loop iterates over :meth:`batches`, calls :meth:`step`
    after each optimizer step, and ends with :meth:`final_merge`.

    A worker is not thread-safe. It disconnects when you call :meth:`close`, at the end of a ``with`` block, or when the
    process exits.
    """

    _ranks = 1  #: the number of processes that compute each step of this worker together
    _method: MethodCallback | None = None
    _termination: signals.TerminationWatch | None = None  #: set by dpwa.Training
    _caller: int | None = None  #: the thread that is in the engine, and may be running the method

    def __init__(
        self,
        tensors: Sequence[ModelTensor],
        name: str | None,
        config_file: str | os.PathLike[str] | None,
        include: Iterable[str] = (),
        exclude: Iterable[str] = (),
        include_frozen: bool = False,
        same_start: bool = False,
        method: str | OneWayMethod | None = None,
    ) -> None:
        self._loaded = engine.load()
        signals.reinstall()
        common_seed.diverge()
        close_finished()
        self._process, self._is_closing = os.getpid(), False
        options = library.options(name, config_file, engine.environment())
        options.include, options.exclude = _lines(include).encode(), _lines(exclude).encode()
        options.include_frozen, options.starts_from_first, options.ranks = (
            include_frozen,
            same_start,
            self._ranks,
        )
        if isinstance(method, str):
            options.method = method.encode()
        elif method is not None:
            self._method = MethodCallback(method)
            options.custom_method = ctypes.pointer(self._method.request)
        self._memory = (Memory * len(tensors))()  #: the exchanged tensors come first
        self._callback = StagingCallback(self._memory, self._copy)
        options.staging = ctypes.pointer(self._callback.request)
        uses, number = (ctypes.c_uint8 * len(tensors))(), ctypes.c_int64()
        self._open(number, options, library.describe(tensors), len(tensors), uses, number)
        self._number = number.value
        self._last_merge = ctypes.c_int64()
        self._merge_before: int | None = (
            None  #: the id of the previous merge, while a merge is in progress
        )
        self._finalizer = weakref.finalize(
            self, _close, self._engine, self._number, self._process, self._method
        )
        close_at_exit_of_child(self._finalizer)
        self._names = [t.name for t, use in zip(tensors, uses) if use == abi.EXCHANGED]
        self._frozen_names = [t.name for t, use in zip(tensors, uses) if use == abi.FROZEN]
        self._result = abi.Result()
        self._step_state = abi.StepState()
        _opened.add(self)

    @property
    def _engine(self) -> ctypes.CDLL:
        if os.getpid() != self._process:
            raise RuntimeError(
                "Cannot use this worker in a forked process. Only the process that created the worker can use it."
            )
        return self._loaded

    @property
    def core(self) -> WorkerCore:
        """The interface for the rest of the package. It is not part of the public API.

        :meta private:
        """
        return WorkerCore(self)

    def update_send(self, loss: Any = 0.0) -> None:
        """Starts an exchange with a random peer in the background.

        Call it before each batch, and call :meth:`update_wait` after the optimizer step. Most loops call :meth:`step`
        instead of both.

        Args:
            loss (Tensor | float): The loss of the previous batch, as a number or a scalar tensor.
        """
        self._merge_before = None
        self._call(self._engine.dpwa_update_send, self._read_loss(loss, ends_step=False))

    def update_wait(self, loss: Any = None) -> UpdateResult:
        """Ends a step, and averages the model in place with the parameters received from a peer.

        Call it after ``optimizer.step()``.

        Args:
            loss (Tensor | float): The loss of the batch, as a number or a scalar tensor.

        Returns:
            The outcome of the exchange. A failed exchange is reported here and does not raise an exception.
        """
        return self._update_wait(self._read_loss(loss, ends_step=True))

    def step(self, loss: Any = None) -> UpdateResult:
        """Averages the model with a peer and starts the next exchange. Call it after each ``optimizer.step()``.

        It is equivalent to :meth:`update_wait` followed by :meth:`update_send`.

        Args:
            loss (Tensor | float): The loss of the batch, as a number or a scalar tensor. It is shown by ``dpwa status``
                and the dashboard, and is required only with ``interpolation: loss``.

        Returns:
            The outcome of the exchange. A failed exchange is reported here and does not raise an exception.
        """
        number = self._read_loss(
            loss, ends_step=True
        )  # only once, because reading a tensor on a GPU waits for the device
        result = self._update_wait(number)
        self.update_send(number)
        return result

    @property
    def rank(self) -> int:
        """The rank of this worker, from 0 to ``world_size - 1``."""
        return self._position().rank

    @property
    def world_size(self) -> int:
        """The number of workers in the run."""
        return self._position().world_size

    @property
    def progress(self) -> float | None:
        """The fraction of the run that is complete, from 0 to 1. Use it to compute the learning rate.

        It never decreases within a loop. It is ``None`` unless the loop uses :meth:`steps` or :meth:`batches`,
        which tell Dpwa the length of the run.
        """
        progress = self._position().progress
        return None if progress < 0 else progress

    @property
    def is_ending(self) -> bool:
        """``True`` if a worker has stopped the run or the others have completed it. It is reset by :meth:`final_merge`."""
        return bool(self._position().is_ending)

    def stop(self, reason: str | None = None) -> None:
        """Stops the run for all workers, for example for early stopping.

        Loops over :meth:`steps` or :meth:`batches` end within a few steps. Any other loop should check :attr:`is_ending`.
        Each worker then calls :meth:`final_merge` as usual.

        Args:
            reason: A reason to show in every worker's summary.
        """
        if not self._is_terminated:
            self._notify("stop", reason.encode() if reason else None)

    def steps(self, steps: int) -> Iterator[int]:
        """Iterates until the workers have taken ``steps`` steps on average, or until a worker stops the run.

        All workers finish at about the same time: a fast worker takes more steps than a slow one, and the remaining
        workers make up for one that fails.

        Args:
            steps: The average number of steps per worker, counted from the start of the run.

        Yields:
            The global step, which is ``progress * steps`` rounded down. Use it to compute the learning rate.
        """
        for _ in self._batches(create_plan(COUNTED, STEPS, min(steps, 2**53), 0, 1)):
            position = self._position()
            yield min(int(position.step + 1e-6), position.steps - 1)

    def batches(
        self,
        samples: int,
        batch_size: int,
        *,
        epochs: float | None = None,
        steps: int | None = None,
        seed: int = 0,
    ) -> Iterator[list[int]]:
        """Yields the sample indices for each step, until the workers together have trained on all epochs.

        The dataset is reshuffled in each epoch and sharded among the workers. Fast workers take over the samples of
        workers that are slow, start late or fail. If you have a ``DataLoader``, use :func:`dpwa.join` instead.

        Args:
            samples: The size of the whole dataset.
            batch_size: The batch size of this worker. Workers can use different batch sizes.
            epochs: The number of epochs. Pass either this or ``steps``.
            steps: The average number of steps per worker, at the first worker's batch size.
            seed: The seed for shuffling. All workers use the first worker's seed.

        Raises:
            ValueError: If you pass both ``epochs`` and ``steps``, or neither.
        """
        if (epochs is None) == (steps is None):
            raise ValueError("Pass exactly one of epochs and steps.")
        unit, length = (STEPS, steps or 0) if epochs is None else (EPOCHS, epochs)
        return self._batches(create_plan(DIVIDED, unit, length, samples, batch_size, seed))

    def weights_loaded(self) -> None:
        """Tells Dpwa that you have overwritten the weights, for example to roll back to a checkpoint.

        Without this call, the change is treated as a training step. The PyTorch adapter detects ``load_state_dict()``
        automatically, so you need it there only if you modify the tensors directly.
        """
        self._call(self._engine.dpwa_weights_loaded)

    def final_merge(self, *, wait: float | None = None, leaving: bool = False) -> MergeResult:
        """Averages the workers' models into the final model. Call it in every worker after the last batch.

        With sparse gossip, only the worker that saves may get that model; see :attr:`dpwa.MergeResult.has_final_model`.

        It waits for workers that are still training and keeps averaging with them, so a worker that finishes early does
        not end the run. It does not wait for workers that have exited. For one that is silent, as in a network outage, it
        waits up to ``outage_timeout_ms``. Save the model before you close the worker.

        Args:
            wait: The maximum time to wait for other workers, in seconds. Default: ten minutes if the run is complete or
                was stopped, and no limit if it is incomplete. If the run has no planned length, the default is the time
                that one exchange may take.
            leaving: Pass ``True`` if this worker must shut down, for example on preemption. If other workers are still
                training, it then returns without the final model.

        Returns:
            The result of the merge. Call its :meth:`~dpwa.MergeResult.save` method to save the model.

        Raises:
            ValueError: If ``wait`` is negative or not finite.
            RuntimeError: If this worker has lost its only route to peers that may still be running. The message names
                the checkpoint with its model.
        """
        if wait is not None and not 0 <= wait < float("inf"):
            raise ValueError(
                f"wait must be a finite, non-negative number of seconds, but got {wait}."
            )
        seconds = -1.0 if wait is None else float(wait)
        before = self._merge_before = (
            self._last_merge.value if self._merge_before is None else self._merge_before
        )

        # The merge may have completed just before an interrupt, or in a signal handler. Calling the engine again would
        # then start a new run.
        def merge(worker: int) -> int:
            if self._last_merge.value != before:
                return abi.OK
            return self._engine.dpwa_final_merge(
                worker, seconds, leaving or self._is_terminated, self._last_merge
            )

        self._call(merge)
        self._merge_before = None
        if self._method:
            self._method.log_error()
        return Merge(self._last_merge.value, self).result()

    def status(self) -> dict[str, Any]:
        """Returns the status of this worker and of its peers as seen from here, as a JSON-compatible dictionary."""
        return json.loads(read_text(self._engine.dpwa_status, self._number))

    def close(self) -> None:
        """Disconnects from the other workers and frees this worker's memory. The model keeps its parameters.

        The worker that has saved first waits until its peers have the result of the run.
        """
        _lingering.discard(self)
        _opened.discard(self)
        # A signal handler may call this during a call to the engine, which must return first.
        self._is_closing = self._callback.is_running or (
            self._method is not None and self._caller == threading.get_ident()
        )
        if not self._is_closing:
            self._finalizer()
            self._free()
            if self._method:
                self._method.log_error()

    def __enter__(self: T) -> T:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def _is_terminated(self) -> bool:
        return self._termination is not None and self._termination.has_come

    def _linger(self) -> None:
        """Keeps the worker open for saving, until the process exits or creates another worker."""
        _lingering.add(self)
        self._free()

    def _open(self, number: ctypes.c_int64, *arguments: Any) -> None:
        """Opens the worker on another thread, so that Ctrl-C and logging still work while a slow DNS lookup takes a minute."""
        results: list[tuple[int, str]] = []
        is_interrupted = threading.Event()

        def open_worker() -> None:
            status = self._engine.dpwa_open(*arguments)
            results.append((status, self._engine.dpwa_error().decode()))
            if is_interrupted.is_set() and status == abi.OK:
                self._engine.dpwa_close(number)

        thread = threading.Thread(target=open_worker, daemon=True)
        thread.start()
        try:
            while thread.is_alive():
                thread.join(PIECE_MS / 1000)
                pass_messages()
        except BaseException:
            is_interrupted.set()
            if results and results[0][0] == abi.OK:
                self._engine.dpwa_close(
                    number
                )  # the thread may have missed the flag; a second close does nothing
            raise
        raise_if_failed(*results[0])

    def _after_merge(self, function: str) -> None:
        """Calls ``dpwa_<function>`` of dpwa.h, which uses the model after the final merge."""
        self._call(getattr(self._engine, f"dpwa_{function}"))

    def _update_wait(self, loss: float) -> UpdateResult:
        return self._call(self._engine.dpwa_update_wait, loss, self._result, read=self._read_result)

    def _position(self) -> abi.Position:
        position = abi.Position()
        check(self._engine.dpwa_progress(self._number, position))
        return position

    def _begin_plan(self, plan: Plan) -> None:
        check(self._engine.dpwa_begin_plan(self._number, plan))

    def _batches(self, plan: Plan) -> Iterator[list[int]]:
        self._begin_plan(plan)
        indices, count = (ctypes.c_int64 * plan.batch)(), ctypes.c_int32()
        while batch := self._call(
            self._engine.dpwa_next_batch, indices, count, read=lambda: indices[: count.value]
        ):
            yield batch

    def _draw(self, count: int) -> Drawn:
        return self._draw_alone(count)

    def _draw_alone(self, count: int) -> Drawn:
        positions, batch = (ctypes.c_int64 * count)(), abi.Batch()
        check(self._engine.dpwa_draw(self._number, positions, count, batch))
        return Drawn(
            positions[: batch.count], *(getattr(batch, name) for name in Drawn._fields[1:])
        )

    def _step(self, loss: Any, consumed: int, counted: int, tokens: int) -> abi.StepState:
        """Ends a step and starts the next. This takes one call to the engine, unless it has to wait or has log messages."""
        step = self._step_state
        step.loss, step.consumed, step.counted = (
            self._read_loss(loss, ends_step=True),
            step.consumed + consumed,
            step.counted + counted,
        )
        step.tokens += tokens
        self._call(self._engine.dpwa_step, step, is_quiet=lambda: not step.has_messages)
        return step

    def _notify(self, function: str, *arguments: Any) -> None:
        """Calls ``dpwa_<function>`` of dpwa.h. It must be one that neither waits nor uses the model."""
        check(getattr(self._engine, f"dpwa_{function}")(self._number, *arguments))

    def _ask(self, function: str) -> int:
        """Calls a ``dpwa_<function>`` that may wait and use the model, and returns its number."""
        answer = ctypes.c_int32()
        self._call(getattr(self._engine, f"dpwa_{function}"), answer)
        return answer.value

    def _take_state(self, part: int) -> str:
        return read_text(self._engine.dpwa_take_state, self._number, part).decode()

    def _read_writer(self) -> bytes:
        return read_text(self._engine.dpwa_read_writer, self._number)

    def _accepts(self, name: str) -> bool:
        """Whether the include and exclude patterns accept the name of a tensor."""
        is_accepted = ctypes.c_int32()
        self._notify("accepts", name.encode(), is_accepted)
        return bool(is_accepted.value)

    def _read_loss(self, loss: Any, ends_step: bool) -> float:
        return _number(loss)

    def _copy(self, request: Request) -> bool:
        if request.kind == abi.QUEUE:
            return self._queue(request)
        if request.kind == abi.SYNCHRONIZE:
            self._synchronize(request)
        elif request.kind == abi.REPAIR:
            self._repair_optimizers()
        else:
            (self._store if request.kind == abi.STORE else self._load)(request.ranges)
        return True

    def _synchronize(self, request: Request) -> None:
        """Waits for the devices of the tensors, and offers buffers if they can be staged asynchronously."""

    def _queue(self, request: Request) -> bool:
        """Queues asynchronous transfers, or returns False."""
        return False

    def _load(self, ranges: Sequence[Range]) -> None:
        """Sets ``self._memory`` to the host memory of the tensors in the ranges, in the order of ``self._names``."""
        raise NotImplementedError

    def _store(self, ranges: Sequence[Range]) -> None:
        """Copies ranges of the host memory back, if the tensors are elsewhere."""

    def _repair_optimizers(self) -> None:
        """Resets optimizer state that is not finite, after the engine has restored the model."""

    def _free(self) -> None:
        """Frees the adapter's resources after the engine has stopped using them."""

    def _save_state(self) -> str:
        return read_text(self._engine.dpwa_save, self._number).decode()

    def _load_state(self, state: str) -> None:
        check(self._engine.dpwa_load(self._number, str(state).encode()))

    def _call(
        self,
        function: Any,
        *arguments: Any,
        read: Callable[[], Any] = lambda: None,
        is_quiet: Callable[[], bool] = lambda: False,
    ) -> Any:
        """Calls an engine function that may request tensors, repeats it while it is pending, and returns the result of ``read``."""
        try:
            status = abi.PENDING
            while status == abi.PENDING:
                caller, self._caller = self._caller, threading.get_ident()
                try:
                    status = self._callback.call(function, self._number, *arguments)
                finally:
                    self._caller = caller
                if status == abi.PENDING:
                    pass_messages()  # such as the progress of a long merge
                    if self._is_closing:
                        self.close()
            result = read() if status == abi.OK and is_quiet() else check(status, read)
            if (
                self._method and self._merge_before is None
            ):  # in the final merge, an exception would cost the script its model
                self._method.raise_error()
            return result
        finally:
            if self._is_closing:
                self.close()

    def _read_result(self) -> UpdateResult:
        r = self._result
        return UpdateResult(
            OUTCOMES[r.outcome],
            r.peer and r.peer.decode(),
            r.factor,
            r.bytes,
            r.reason and r.reason.decode(),
            bool(r.model_was_replaced),
        )


def _number(loss: Any) -> float:
    if loss is None:
        return math.nan
    # PyTorch warns if a loss that still belongs to the graph is converted.
    return float(loss.detach() if hasattr(loss, "detach") else loss)


def has_training_worker() -> bool:
    return bool(_opened - _lingering)


def close_finished() -> None:
    for finished in list(_lingering):
        finished.close()


def _lines(patterns: str | Iterable[str]) -> str:
    return patterns if isinstance(patterns, str) else "\n".join(patterns)


def _close(loaded: ctypes.CDLL, number: int, process: int, method: MethodCallback | None) -> None:
    if os.getpid() != process:
        return  # a forked child, such as a worker of a DataLoader, has none of the engine's threads
    try:
        repeat(loaded.dpwa_linger, number)
        pass_messages()
    finally:
        if loaded.dpwa_close(number) == abi.STATE and method is not None:
            # The garbage collector runs inside the method. Another thread can wait for that, and keeps the callback alive.
            threading.Thread(target=lambda _: loaded.dpwa_close(number), args=[method]).start()


def close_at_exit_of_child(close: weakref.finalize) -> None:
    """Closes the worker in a multiprocessing child, which skips atexit. Otherwise, its peers would assume a crash."""
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is not None and multiprocessing.parent_process() is not None:
        from multiprocessing.util import Finalize

        Finalize(None, close, exitpriority=0)
