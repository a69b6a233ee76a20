"""The callback through which the engine asks for parts of the tensors."""
from __future__ import annotations

import ctypes
import weakref
from collections.abc import Generator, Sequence
from typing import Any, Callable, NamedTuple

from . import library

# An error of the copy repeats. An exception of a signal handler does not, and must not leave the engine's step half done.
ATTEMPTS = 3


class Range(NamedTuple):
    """Consecutive elements of a tensor, in row-major order."""

    tensor: int  #: the index among the exchanged tensors, which the optimizer's state follows
    start: int  #: in bytes
    length: int  #: in bytes
    action: int = library.READ  #: this and the buffer are only for asynchronous staging
    buffer: int = 0
    offset: int = 0  #: in that buffer, or in a pack of synchronous staging; in bytes


class Request(NamedTuple):
    """What the engine asks of the tensors; see ``dpwa_set_staging`` in dpwa.h."""

    kind: int
    ranges: Sequence[Range]
    ticket: int = 0
    wants_buffers: bool = False


class StagingCallback:
    """Lets the engine call a method, and keeps the exceptions, which ctypes would print and drop.

    A signal that arrives while the engine works raises its KeyboardInterrupt at the very entry of the callback, before any ``try`` of a
    function. So the callback is the ``send`` of a generator that is suspended inside a ``try``.

    :param copy: gets a request, and returns False to refuse it. It may be interrupted and repeated. Its object is not kept alive.
    """

    def __init__(self, memory: ctypes.Array[library.Memory], copy: Callable[[Request], bool]) -> None:
        self.request = library.Staging(ctypes.sizeof(library.Staging), len(memory), memory)
        self._copy = weakref.WeakMethod(copy)
        self._errors: list[BaseException] = []
        self._start()

    @property
    def is_running(self) -> bool:
        """Whether the engine is waiting for the callback."""
        return self._generator.gi_running

    def set_buffers(self, addresses: Sequence[int], size: int) -> None:
        """Offers host buffers for asynchronous staging; a size of 0 withdraws them."""
        self.request.buffers, self.request.buffer_bytes = (ctypes.c_void_p * library.BUFFERS)(*addresses), size

    def call(self, function: Any, *arguments: Any) -> int:
        """Calls a function of the engine. After it has returned, raises what was raised in the callback."""
        if self.is_running:
            return function(*arguments)  # fails with the reason
        if self._generator.gi_frame is None:
            self._start()  # a second signal has hit the handling of the first
        try:
            return function(*arguments)
        finally:
            if self._errors:
                raise self._take_error()

    def _start(self) -> None:
        self.request.answer = library.DONE
        # The request keeps the generator alive, so the generator gets a view that does not own it.
        self._generator: Any = _serve(library.Staging.from_address(ctypes.addressof(self.request)), self._copy, self._errors)
        next(self._generator)
        self.request.copy = library.Copy(self._generator.send)

    def _take_error(self) -> BaseException:
        """Returns the first exception, but prefers one that ends the program."""
        try:
            return min(self._errors, key=lambda error: isinstance(error, Exception))
        finally:
            self._errors.clear()


def _serve(request: library.Staging, copy: Callable[[], Any], errors: list[BaseException]) -> Generator[None, Any, None]:
    while True:
        try:
            while True:
                if not request.answer and len(errors) < ATTEMPTS:
                    request.answer = library.DONE if copy()(_read(request)) else library.REFUSED
                yield
        except GeneratorExit:
            return
        except BaseException as error:
            errors.append(error)


def _read(request: library.Staging) -> Request:
    width = len(Range._fields)
    numbers = request.ranges[:width * request.range_count] if request.range_count else []
    ranges = list(map(Range, *(numbers[field::width] for field in range(width))))
    return Request(request.request, ranges, request.ticket, bool(request.wants_buffers))
