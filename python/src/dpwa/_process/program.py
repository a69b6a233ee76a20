"""The ways in which Dpwa ends a program."""

from __future__ import annotations

import contextlib
import logging
import multiprocessing
import os
import signal
import sys
import threading
import traceback
from types import TracebackType
from typing import NoReturn

from .._native import engine
from .._native.log import LOGGER, print_message

# Whether dpwa run has started this process as one worker, and keeps its log.
_IS_LAUNCHED = "DPWA_HISTORY" in os.environ

# Dpwa's own cleanup for a process that exits without its exit handlers.
at_abrupt_exit = contextlib.ExitStack()


def skip_rest() -> NoReturn:
    """Ends the program of a worker that has missed the end of its run, and may be untrained."""
    message = (
        "The run has ended without this worker, which lacks the final model, and so skips the rest "
        "of its program. Put code that every worker must run before the training, or after the "
        "command."
    )
    # An exit would take the user's session along, or the workers of other threads.
    is_interactive = hasattr(sys, "ps1") or bool(sys.flags.interactive)
    is_in_thread = threading.current_thread() is not threading.main_thread()
    if is_interactive or (is_in_thread and not _IS_LAUNCHED):
        raise RuntimeError(message)
    LOGGER.warning("%s", message)
    exit_abruptly(0)


def exit_abruptly(code: int) -> NoReturn:
    """Exits without the ``finally`` blocks and exit handlers, which might save."""
    try:
        _prepare_abrupt_exit()
    finally:
        os._exit(code)


def _prepare_abrupt_exit() -> None:
    """Flushes the output and ends the child processes, because ``os._exit`` does neither."""
    sys.stdout.flush()
    sys.stderr.flush()
    for child in multiprocessing.active_children():
        child.terminate()
    at_abrupt_exit.close()


def exit_by_signal(number: int) -> NoReturn:
    """Ends the process as a signal does that has no handler."""
    try:
        _prepare_abrupt_exit()
    finally:
        if sys.platform != "win32":
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
        os._exit(128 + number)  # the first process of a container ignores such a signal


def _report_mistakes_plainly() -> None:
    """Keeps the traceback of an uncaught ConfigurationError for the log, as it explains nothing."""
    print_exception = sys.excepthook

    def report(
        kind: type[BaseException], error: BaseException, frames: TracebackType | None
    ) -> None:
        if not isinstance(error, engine.ConfigurationError):
            print_exception(kind, error, frames)
            return
        print_message(logging.DEBUG, "".join(traceback.format_tb(frames)).rstrip())
        print_message(logging.ERROR, str(error))

    sys.excepthook = report


if _IS_LAUNCHED:
    _report_mistakes_plainly()
