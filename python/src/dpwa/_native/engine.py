"""Process-wide access to the engine: its library, environment and errors."""

from __future__ import annotations

import contextlib
import ctypes
import os
import re
import signal
import sys
import threading
from collections.abc import Iterable
from typing import Callable, TypeVar, overload

from . import abi, library, signals
from .log import LOGGER

# Python handles Ctrl-C only between native calls, so long waits are split into intervals of this
# length.
PIECE_MS = 200

T = TypeVar("T")

_loaded: ctypes.CDLL | None = None
_loaded_by = 0  #: the id of the process
_hidden: dict[str, str] = {}
_withheld: set[str] = set()


class ConfigurationError(ValueError):
    """Raised when the configuration, a token, or an ``include`` or ``exclude`` pattern is invalid.

    It is also raised if the program cannot join its run, as with a missing checkpoint or an
    incompatible version of a framework. The message has one line for each problem.
    """


def load() -> ctypes.CDLL:
    """Returns the engine's shared library, and loads it on first use."""
    global _loaded, _loaded_by
    if _loaded is None:
        signals.before_load()
        _loaded_by = os.getpid()
        _loaded = library.load()
        signals.after_load()
        if os.name == "nt":
            _listen_for_stop()
        else:
            _close_sockets_after_fork(_loaded)
    elif _loaded_by != os.getpid():
        raise RuntimeError(
            "Cannot use Dpwa in this process, because it was forked from a process that had "
            "already used Dpwa. Use multiprocessing's 'spawn' start method, or call Dpwa only "
            "after the fork."
        )
    return _loaded


def hide(names: Iterable[str]) -> None:
    """Removes variables from ``os.environ``. The engine still sees them."""
    _hidden.update({name: os.environ.pop(name) for name in names if name in os.environ})


def withhold(names: Iterable[str]) -> None:
    """Hides variables from the engine. They remain in ``os.environ``."""
    _withheld.update(names)


def environment() -> dict[str, str]:
    """Returns the variables that the engine sees."""
    return {
        name: value for name, value in {**os.environ, **_hidden}.items() if name not in _withheld
    }


@overload
def check(status: int) -> None: ...
@overload
def check(status: int, read: Callable[[], T]) -> T: ...
def check(status: int, read: Callable[[], object] = lambda: None) -> object:
    """Logs the engine's pending messages after a call, and raises an error if the call has failed.

    Args:
        read: Reads the strings that the call has returned, and gives the result of this function.
            It runs first, because a logging handler may call the engine, which invalidates them.
    """
    result = None
    error = ""
    if status == abi.OK:
        result = read()
    else:
        error = load().dpwa_error().decode()
    pass_messages()
    raise_if_failed(status, error)
    return result


def read_text(function: Callable[..., int], *arguments: object) -> bytes:
    """Calls a function that returns a string in its last parameter."""
    text = ctypes.c_char_p()
    return check(function(*arguments, text), lambda: text.value or b"")


def repeat(function: Callable[..., int], *arguments: object) -> int:
    """Calls a function until it is no longer pending, and logs the messages in between.

    Returns its last status.
    """
    while True:
        status = function(*arguments)
        if status != abi.PENDING:
            return status
        pass_messages()


def raise_if_failed(status: int, error: str) -> None:
    kinds = {abi.CONFIGURATION: ConfigurationError, abi.ADDRESS: OSError, abi.ARGUMENT: ValueError}
    if status != abi.OK:
        raise kinds.get(status, RuntimeError)(error)


def pass_messages() -> None:
    """Passes the engine's log messages to Python's logging.

    Each record has an ``event_name``, such as ``PeerFailed``.
    """
    while message := load().dpwa_log():
        level, _, name, text = message.decode().split(" ", 3)
        LOGGER.log(int(level), "%s", text, extra={"event_name": name})


def _close_sockets_after_fork(loaded: ctypes.CDLL) -> None:
    """Closes the engine's sockets in forked children.

    A child would otherwise keep the port of a killed worker open.
    """
    # The engine has a table with a byte for each file descriptor, which is 1 for its sockets.
    address = ctypes.POINTER(ctypes.c_uint8)()
    count = ctypes.c_int32()
    loaded.dpwa_sockets(address, count)
    table = (ctypes.c_uint8 * count.value).from_address(ctypes.addressof(address.contents))

    # The child must not call the engine, so it only reads the engine's memory.
    def close() -> None:
        for mark in re.finditer(b"\1", table):
            # Clear the entry, so that a grandchild does not close another file that reuses the
            # descriptor.
            table[mark.start()] = 0
            with contextlib.suppress(OSError):
                os.close(mark.start())

    os.register_at_fork(after_in_child=close)


def _listen_for_stop() -> None:
    """Turns a stop request from ``dpwa run`` into SIGTERM.

    Windows has no such signal between processes, so it arrives as an event.
    """
    name = os.environ.get("DPWA_STOP_EVENT")
    if not name or sys.platform != "win32":
        return
    kernel = ctypes.WinDLL("kernel32")
    kernel.CreateEventW.argtypes = (ctypes.c_void_p, ctypes.c_int, ctypes.c_int, ctypes.c_wchar_p)
    kernel.CreateEventW.restype = ctypes.c_void_p
    kernel.WaitForSingleObject.argtypes = (ctypes.c_void_p, ctypes.c_uint32)
    event = kernel.CreateEventW(None, True, False, f"Global\\{name}")

    def wait() -> None:
        kernel.WaitForSingleObject(event, 0xFFFFFFFF)
        if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
            os._exit(-1)
        signal.raise_signal(signal.SIGTERM)

    threading.Thread(target=wait, daemon=True).start()
