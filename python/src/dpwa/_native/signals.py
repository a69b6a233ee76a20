"""Watches for SIGTERM, and protects the engine's handler of SIGRTMIN.

On Linux, .NET's garbage collector suspends the engine's threads with SIGRTMIN. Python does not know
about the engine's SIGRTMIN handler. Code that restores all signal handlers, as Lightning does after
each run, removes it, and the next garbage collection would then kill the process.
"""

import ctypes
import signal
import sys
import threading
from typing import Any

# Larger than struct sigaction on any system.
_action = ctypes.create_string_buffer(512)


def before_load() -> None:
    """Installs a no-op handler for Python to restore later.

    With it, a collection merely waits for threads to pause by themselves.
    """
    if sys.platform == "linux" and can_set_handlers():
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
    """Records SIGTERM if the script has a handler for it.

    Such a handler may stop the training. That is a preemption of this worker, which unlike early
    stopping must not end the run for the others.
    """

    def __init__(self) -> None:
        self.has_come = False
        self._handler: Any = signal.getsignal(signal.SIGTERM)
        if callable(self._handler) and can_set_handlers():
            signal.signal(signal.SIGTERM, self._handle)

    def remove(self) -> None:
        if signal.getsignal(signal.SIGTERM) == self._handle and can_set_handlers():
            signal.signal(signal.SIGTERM, self._handler)

    def _handle(self, *arguments: object) -> None:
        self.has_come = True
        self._handler(*arguments)


def can_set_handlers() -> bool:
    return threading.current_thread() is threading.main_thread()
