"""This process as one of the programs in a command of ``dpwa run``, such as a shell's loop.

The engine's ``LaunchedProgram`` numbers the trainings of these programs. It cannot see a Python
program's arguments or its exit code, so this module supplies both.
"""

from __future__ import annotations

import atexit
import builtins
import contextlib
import ctypes
import functools
import logging
import multiprocessing
import multiprocessing.util
import os
import signal
import sys
import traceback
from types import TracebackType
from typing import Callable, NoReturn

from .._native import engine
from .._native.log import LOGGER, print_message

# The ID of the process that has begun as a program. A forked child inherits it.
_process: int | None = None

# The argument of the latest call of sys.exit().
_exit_code: object = None

# Dpwa's own cleanup for a process that exits without its exit handlers.
at_abrupt_exit = contextlib.ExitStack()


class AlreadySucceededError(Exception):
    """The command has been restarted, and had already gone on from this program."""


def begin(name: str | None) -> None:
    """Takes this program's place in the command, before it opens the worker ``name``.

    Raises:
        AlreadySucceededError: If the program must call :func:`skip`.
        ConfigurationError: If another program of the command is running.
    """
    global _process, _exit_code
    is_launched = "DPWA_HISTORY" in os.environ and name in (None, os.environ.get("DPWA_NAME"))
    if not is_launched or _process is not None:
        return

    # The parent of a multiprocessing child may wait for its result, so that is never skipped.
    is_child = multiprocessing.parent_process() is not None
    command_line = None if is_child else ascii(getattr(sys, "orig_argv", sys.argv)).encode()
    must_train = ctypes.c_int32()
    engine.check(engine.load().dpwa_begin_program(command_line, must_train))
    if not must_train.value:
        raise AlreadySucceededError

    _process = os.getpid()
    _exit_code = None  # the program has caught any earlier exit
    if is_child:
        # It skips atexit. With a negative priority, this runs after its worker has closed.
        multiprocessing.util.Finalize(None, _report_exit, exitpriority=-1)
    else:
        atexit.register(_report_exit)


def skip() -> NoReturn:
    """Exits without the ``finally`` blocks, which might save an untrained model."""
    LOGGER.warning(
        "This program has succeeded before its command was restarted, so it exits without training."
    )
    prepare_abrupt_exit()
    os._exit(0)


def prepare_abrupt_exit() -> None:
    """Flushes the output and ends the child processes, because ``os._exit`` does neither."""
    sys.stdout.flush()
    sys.stderr.flush()
    for child in multiprocessing.active_children():
        child.terminate()
    at_abrupt_exit.close()


def exit_by_signal(number: int) -> NoReturn:
    """Ends the process as a signal does that has no handler."""
    try:
        prepare_abrupt_exit()
    finally:
        if sys.platform != "win32":
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
        os._exit(128 + number)  # the first process of a container ignores such a signal


def report_success() -> None:
    """Lets the command's next program begin the next training, instead of retrying this one."""
    if _process == os.getpid():
        engine.load().dpwa_program_succeeded()


def _watch_exit_code() -> None:
    """Trick: exit handlers cannot read the exit code, so the functions that set it record it."""

    def record(exit_with: Callable[[object], NoReturn], code: object = None) -> NoReturn:
        global _exit_code
        _exit_code = code
        exit_with(code)

    for module, name in (sys, "exit"), (builtins, "exit"), (builtins, "quit"):
        if hasattr(module, name):
            setattr(module, name, functools.partial(record, getattr(module, name)))


def _report_exit() -> None:
    # A multiprocessing child is still handling the exception that ends it.
    error = sys.exc_info()[1] or getattr(sys, "last_value", None)
    code = error.code if isinstance(error, SystemExit) else error or _exit_code
    if code in (None, 0):
        report_success()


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


# This cannot wait for begin(), because sys.exit(main()) looks up the function before it trains.
if "DPWA_HISTORY" in os.environ:
    _watch_exit_code()
    _report_mistakes_plainly()
