"""The signals that concern a worker: SIGTERM, and the one with which .NET's garbage collector stops the engine's threads on Linux.

Python does not know of the engine's handler. A program that restores all handlers, as Lightning does after each run, removes it, and the
next collection would end the process.
"""
import ctypes
import signal
import sys
import threading
from typing import Any

# Larger than struct sigaction on any system.
_action = ctypes.create_string_buffer(512)


def before_load() -> None:
    """Lets Python restore a handler that does nothing. A collection then only waits until the threads stop by themselves."""
    if sys.platform == "linux" and threading.current_thread() is threading.main_thread():
        if signal.getsignal(signal.SIGRTMIN) == signal.SIG_DFL:
            signal.signal(signal.SIGRTMIN, lambda *_: None)


def after_load() -> None:
    """Remembers the engine's handler."""
    if sys.platform == "linux":
        ctypes.CDLL(None).sigaction(int(signal.SIGRTMIN), None, _action)


def reinstall() -> None:
    """Installs the engine's handler again."""
    if sys.platform == "linux":
        ctypes.CDLL(None).sigaction(int(signal.SIGRTMIN), _action, None)


class TerminationWatch:
    """Notes SIGTERM while the program has a handler for it. That tells a preempted worker from one that stops early."""

    def __init__(self) -> None:
        self.has_come = False
        self._handler: Any = signal.getsignal(signal.SIGTERM)
        if callable(self._handler) and threading.current_thread() is threading.main_thread():
            signal.signal(signal.SIGTERM, self._handle)

    def remove(self) -> None:
        if signal.getsignal(signal.SIGTERM) == self._handle and threading.current_thread() is threading.main_thread():
            signal.signal(signal.SIGTERM, self._handler)

    def _handle(self, *arguments: object) -> None:
        self.has_come = True
        self._handler(*arguments)
