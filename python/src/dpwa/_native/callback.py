"""Lets the engine call Python, and keeps the exceptions, which ctypes would print and discard."""

from __future__ import annotations

import ctypes
import weakref
from collections.abc import Generator
from typing import Any, Callable, Generic, TypeVar

from . import abi

# A request is retried because an exception from a signal handler must not leave the engine's step
# half done. A real error occurs again, so the attempts are limited.
ATTEMPTS = 3


RequestT = TypeVar("RequestT", bound=ctypes.Structure)


class Callback(Generic[RequestT]):
    """The base class of the callbacks.

    The engine passes its arguments in a structure, and expects a nonzero ``answer`` there.

    If a signal arrives while the engine is running, Python raises KeyboardInterrupt on entry to the
    callback, before a function could enter a ``try`` block. The callback is therefore the ``send``
    method of a generator that is suspended inside a ``try`` block.

    Args:
        member: The member of ``request`` that points to the callback.
        attempts: The number of pending exceptions at which requests are no longer answered.
    """

    def __init__(self, request: RequestT, member: str, attempts: float = ATTEMPTS) -> None:
        self.request = request
        self._member = member
        self._attempts = attempts
        self._errors: list[BaseException] = []
        self._start()

    @property
    def is_running(self) -> bool:
        """Whether the engine is waiting for the callback."""
        return self._generator.gi_running

    def call(self, function: Callable[..., int], *arguments: object) -> int:
        """Calls a function of the engine, and then re-raises any exception from the callback."""
        if self.is_running:
            # The caller is inside the callback, as a signal handler may be. The engine rejects
            # its call with an error message.
            return function(*arguments)
        try:
            return function(*arguments)
        finally:
            self.raise_error()

    def raise_error(self) -> None:
        """Raises the first exception since the last call.

        KeyboardInterrupt and SystemExit have priority over ordinary errors.
        """
        if self._generator.gi_frame is None:
            self._start()  # a second signal interrupted the handling of the first
        if not self._errors:
            return
        try:
            raise min(self._errors, key=lambda error: isinstance(error, Exception))
        finally:
            self._errors.clear()

    def _answer(self, request: RequestT) -> None:
        """Handles a request.

        It is called again after an exception, unless it has already set the answer.
        """
        raise NotImplementedError

    def _start(self) -> None:
        self.request.answer = abi.DONE
        # The request keeps the generator alive, so the generator owns neither the request nor this
        # object.
        view = type(self.request).from_address(ctypes.addressof(self.request))
        self._generator: Any = _serve(
            view, weakref.WeakMethod(self._answer), self._errors, self._attempts
        )
        next(self._generator)
        setattr(self.request, self._member, abi.Callback(self._generator.send))


def _serve(
    request: RequestT, answer: Callable[[], Any], errors: list[BaseException], attempts: float
) -> Generator[None, Any, None]:
    """Answers one request each time that it is resumed, and collects the exceptions.

    The inner loop keeps the generator inside the ``try`` block from one request to the next. The
    outer loop enters that block again after an exception, and so retries an unanswered request.
    """
    while True:
        try:
            while True:
                if not request.answer and len(errors) < attempts:
                    answer()(request)
                yield
        except GeneratorExit:
            return
        except BaseException as error:
            if len(errors) < ATTEMPTS or not isinstance(error, Exception):
                # Whoever catches the error may call traceback.clear_frames(), which would close
                # this generator. Its frame is therefore removed from the traceback.
                inner_frames = error.__traceback__ and error.__traceback__.tb_next
                errors.append(error.with_traceback(inner_frames))
