"""Opens, calls and closes a worker in the engine."""

from __future__ import annotations

import ctypes
import os
import sys
import threading
import weakref
from collections.abc import Iterable, Sequence
from typing import Callable, NamedTuple, Protocol

from .._native import abi, engine, library
from .._native.library import ModelTensor
from .._native.staging import Request, StagingCallback
from ..methods import MethodCallback, OneWayMethod


class ModelOwner(Protocol):
    """Gives the engine access to the tensors of a model."""

    def serve(self, request: Request) -> bool:
        """Handles a request of the engine, or returns ``False`` to refuse it."""

    def release_model(self) -> None:
        """Frees the hooks, buffers and references to tensors that exchanges need."""


class WorkerOptions(NamedTuple):
    """The arguments of an adapter that go to the engine; see ``DpwaPyTorchAdapter``."""

    name: str | None
    config_file: str | os.PathLike[str] | None
    include: Iterable[str] = ()
    exclude: Iterable[str] = ()
    include_frozen: bool = False
    same_start: bool = False
    method: str | OneWayMethod | None = None
    ranks: int = 1  #: the number of processes that compute each step of the worker together


class Selection(NamedTuple):
    """The names of the tensors that the engine has selected from a model."""

    exchanged: list[str]  #: in the order in which ``Range.tensor`` counts them
    frozen: list[str]  #: left out because they are frozen
    own_buffers: list[str]  #: left out because they are buffers


class WorkerHandle:
    """Owns a worker in the engine, and the callbacks through which the engine calls Python.

    A signal handler may run inside such a callback and close the worker, which the engine is still
    using. The handle then postpones the close until the engine has returned.

    Args:
        owner: Serves the engine's requests for tensors. The handle refers to it weakly, so that a
            worker is closed as soon as the program drops it.
    """

    _finalizer: weakref.finalize

    def __init__(self, owner: ModelOwner, tensor_count: int) -> None:
        #: the host memory of each tensor, beginning with the exchanged ones
        self.memory = (abi.Memory * tensor_count)()
        self.staging = StagingCallback(self.memory, owner.serve)
        self.method: MethodCallback | None = None  #: set if the user has written the gossip method
        self._owner = weakref.ref(owner)
        self._number = ctypes.c_int64()
        self._process = os.getpid()
        self._thread_in_engine: int | None = None
        self._is_close_postponed = False

    @property
    def number(self) -> int:
        """The number that identifies the worker in calls to the engine."""
        if os.getpid() != self._process:
            raise RuntimeError(
                "Cannot use this worker in a forked process. Only the process that created the "
                "worker can use it."
            )
        return self._number.value

    @property
    def is_open(self) -> bool:
        return self._finalizer.alive

    def open(self, tensors: Sequence[ModelTensor], options: WorkerOptions) -> Selection:
        """Creates the worker in the engine."""
        uses = (ctypes.c_uint8 * len(tensors))()
        _open_interruptibly(
            self._for_engine(options), library.describe(tensors), uses, self._number
        )

        # The engine may use the owner's memory until it is closed. A finalizer of the owner runs
        # before that memory is freed, which one of the handle might not.
        self._finalizer = weakref.finalize(
            self._owner(), _close, engine.load(), self.number, self._process, self.method
        )
        close_at_exit_of_child(self._finalizer)
        return Selection(
            exchanged=[one.name for one, use in zip(tensors, uses) if use == abi.EXCHANGED],
            frozen=[one.name for one, use in zip(tensors, uses) if use == abi.FROZEN],
            own_buffers=[one.name for one, use in zip(tensors, uses) if use == abi.OWN_BUFFER],
        )

    def notify(self, function: Callable[..., int], *arguments: object) -> None:
        """Calls an engine function that neither waits nor uses the model."""
        engine.check(function(self.number, *arguments))

    def call(self, function: Callable[..., int], *arguments: object) -> int:
        """Calls an engine function that may wait and use the model, and returns its final status.

        Call :meth:`finish_postponed_close` once you have read the results.
        """
        number = self.number
        while True:
            outer_thread = self._thread_in_engine
            self._thread_in_engine = threading.get_ident()
            try:
                status = self.staging.call(function, number, *arguments)
            finally:
                self._thread_in_engine = outer_thread
            if status != abi.PENDING:
                return status
            engine.pass_messages()  # such as the progress of a long merge
            self.finish_postponed_close()

    def accepts(self, name: str) -> bool:
        """Returns whether the include and exclude patterns accept the name of a tensor."""
        is_accepted = ctypes.c_int32()
        self.notify(engine.load().dpwa_accepts, name.encode(), is_accepted)
        return bool(is_accepted.value)

    def report_arrival(self, ticket: int) -> None:
        """Tells the engine that an asynchronous transfer is complete. Any thread may call it."""
        loaded = engine.load()
        status = loaded.dpwa_arrived(self._number, ticket)
        if status not in (abi.OK, abi.STATE):  # STATE means that the worker has been closed
            raise RuntimeError(loaded.dpwa_error().decode())

    def close(self) -> None:
        self._is_close_postponed = self._is_in_callback()
        if self._is_close_postponed:
            return
        self._finalizer()
        owner = self._owner()
        if owner is not None:
            owner.release_model()
        if self.method:
            self.method.log_error()

    def finish_postponed_close(self) -> None:
        if self._is_close_postponed:
            self.close()

    def _is_in_callback(self) -> bool:
        if self.staging.is_running:
            return True
        return self.method is not None and self._thread_in_engine == threading.get_ident()

    def _for_engine(self, options: WorkerOptions) -> abi.Options:
        native = library.options(options.name, options.config_file, engine.environment())
        native.include = _lines(options.include).encode()
        native.exclude = _lines(options.exclude).encode()
        native.include_frozen = options.include_frozen
        native.starts_from_first = options.same_start
        native.ranks = options.ranks
        native.staging = ctypes.pointer(self.staging.request)
        if isinstance(options.method, str):
            native.method = options.method.encode()
        elif options.method is not None:
            self.method = MethodCallback(options.method)
            native.custom_method = ctypes.pointer(self.method.request)
        return native


def close_at_exit_of_child(close: weakref.finalize) -> None:
    """Closes the worker in a multiprocessing child, which skips atexit.

    Otherwise, its peers would assume a crash.
    """
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is not None and multiprocessing.parent_process() is not None:
        from multiprocessing.util import Finalize

        Finalize(None, close, exitpriority=0)


def _open_interruptibly(
    options: abi.Options,
    tensors: ctypes.Array[abi.Tensor],
    uses: ctypes.Array[ctypes.c_uint8],
    number: ctypes.c_int64,
) -> None:
    """Calls ``dpwa_open`` on another thread.

    A slow DNS lookup can take a minute, and Ctrl-C and logging must keep working in that time.
    """
    loaded = engine.load()
    status = abi.PENDING
    error = ""
    is_interrupted = threading.Event()

    def open_worker() -> None:
        nonlocal status, error
        status = loaded.dpwa_open(options, tensors, len(tensors), uses, number)
        error = loaded.dpwa_error().decode()
        close_if_abandoned()

    def close_if_abandoned() -> None:
        if is_interrupted.is_set() and status == abi.OK:
            loaded.dpwa_close(number)

    thread = threading.Thread(target=open_worker, daemon=True)
    thread.start()
    try:
        while thread.is_alive():
            thread.join(engine.PIECE_MS / 1000)
            engine.pass_messages()
    except BaseException:
        is_interrupted.set()
        # The thread may already be past its own check. A second close does nothing.
        close_if_abandoned()
        raise
    engine.raise_if_failed(status, error)


def _close(loaded: ctypes.CDLL, number: int, process: int, method: MethodCallback | None) -> None:
    if os.getpid() != process:
        return  # a forked child, such as a worker of a DataLoader, has none of the engine's threads
    try:
        engine.repeat(loaded.dpwa_linger, number)
        engine.pass_messages()
    finally:
        status = loaded.dpwa_close(number)
        if status == abi.STATE and method is not None:
            # The garbage collector has called us inside the user's gossip method, where the engine
            # cannot close. Another thread can wait for the method; its argument keeps that alive.
            threading.Thread(target=lambda _: loaded.dpwa_close(number), args=[method]).start()


def _lines(patterns: str | Iterable[str]) -> str:
    return patterns if isinstance(patterns, str) else "\n".join(patterns)
