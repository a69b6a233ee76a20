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


class StagingCallback:
    """Lets the engine call a method, and keeps the exceptions, which ctypes would print and drop.

    A signal that arrives while the engine works raises its KeyboardInterrupt at the very entry of the callback, before any ``try`` of a
    function. So the callback is the ``send`` of a generator that is suspended inside a ``try``.

    :param copy: gets the ranges, and whether to store them. It may be interrupted and repeated. Its object is not kept alive.
    """

    def __init__(self, memory: ctypes.Array[library.Memory], copy: Callable[[Sequence[Range], bool], None]) -> None:
        self.request = library.Staging(ctypes.sizeof(library.Staging), len(memory), memory)
        self._copy = weakref.WeakMethod(copy)
        self._errors: list[BaseException] = []
        self._start()

    @property
    def is_running(self) -> bool:
        """Whether the engine is waiting for the callback."""
        return self._generator.gi_running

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
        self.request.is_done = 1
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
                if not request.is_done and len(errors) < ATTEMPTS:
                    copy()(_ranges(request), bool(request.is_store))
                    request.is_done = 1
                yield
        except GeneratorExit:
            return
        except BaseException as error:
            errors.append(error)


def _ranges(request: library.Staging) -> list[Range]:
    numbers = request.ranges[:3 * request.range_count]
    return list(map(Range, numbers[::3], numbers[1::3], numbers[2::3]))
