"""The callback through which the engine reads and writes ranges of the model's tensors."""
from __future__ import annotations

import ctypes
import weakref
from collections.abc import Generator, Sequence
from typing import Any, Callable, NamedTuple

from . import library

# A copy is retried because an exception from a signal handler must not leave the engine's step half done. A real error
# occurs again, so the attempts are limited.
ATTEMPTS = 3


class Range(NamedTuple):
    """Consecutive elements of a tensor, in row-major order."""

    tensor: int  #: an index into the exchanged tensors
    start: int  #: in bytes
    length: int  #: in bytes
    action: int = library.READ  #: action and buffer are used only by asynchronous staging
    buffer: int = 0
    offset: int = 0  #: in bytes, within that buffer or within a pack of synchronous staging


class Request(NamedTuple):
    """A staging request from the engine; see ``dpwa_set_staging`` in dpwa.h."""

    kind: int
    ranges: Sequence[Range]
    ticket: int = 0
    wants_buffers: bool = False


class StagingCallback:
    """Lets the engine call a Python method, and preserves its exceptions, which ctypes would print and discard.

    If a signal arrives while the engine is running, Python raises KeyboardInterrupt on entry to the callback, before a
    function could enter a ``try`` block. The callback is therefore the ``send`` method of a generator that is suspended
    inside a ``try`` block.

    Args:
        copy: Handles a request, or returns ``False`` to refuse it. It may be interrupted and retried. Only a weak
            reference to its object is kept.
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
        """Calls a function of the engine, and then re-raises any exception from the callback."""
        if self.is_running:
            return function(*arguments)  # the engine rejects the reentrant call with an error message
        if self._generator.gi_frame is None:
            self._start()  # a second signal interrupted the handling of the first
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
        """Returns the first exception, giving priority to KeyboardInterrupt and SystemExit."""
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
