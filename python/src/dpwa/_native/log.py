"""Decides where Dpwa's messages go, and which ones are shown.

The level alone decides, as in the engine: ``INFO`` and above is shown by default, so a healthy run
must not log such a message. ``DEBUG`` reaches only the logs of ``dpwa run`` and ``--verbose``.
"""

from __future__ import annotations

import contextlib
import logging
import os
import sys
from typing import Any

#: the labels of the engine's ``MessageLine``, by which ``dpwa run`` recognizes the level of a line
LABELS = {logging.DEBUG: "debug: ", logging.INFO: "", logging.WARNING: "warning: "}


class _Log(logging.LoggerAdapter):
    """Passes a message to the script's logging if it has asked for that, and else prints it."""

    is_muted = False  #: True in an island's ranks other than 0, which would duplicate its messages

    def log(self, level: int, msg: object, *arguments: Any, **options: Any) -> None:
        logger: logging.Logger = self.logger
        if self.is_muted or level < _threshold(logger):
            return
        error = sys.exc_info() if options.get("exc_info") else None
        record = logger.makeRecord(
            logger.name, level, __file__, 0, msg, arguments, error, extra=options.get("extra")
        )
        with _without_bars():
            if _uses_handlers(logger):
                logger.handle(record)
            elif logger.filter(record):
                print_message(level, logging.Formatter().format(record))


LOGGER = _Log(logging.getLogger("dpwa"), {})


def _has_launcher() -> bool:
    return bool(os.environ.get("DPWA_LOGS"))


def _uses_handlers(logger: logging.Logger) -> bool:
    # Many scripts configure the root logger for their own sake. Under a launcher, each worker
    # would then print the same message, so only a handler on Dpwa's own logger counts there.
    if _has_launcher():
        return bool(logger.handlers)
    return logger.hasHandlers()


def _threshold(logger: logging.Logger) -> int:
    """Returns the lowest level that is logged."""
    if _has_launcher() and not _uses_handlers(logger):
        return logger.level or logging.DEBUG

    # Python's default level would hide the plan and the summary.
    is_default = logger.level == logging.NOTSET and logging.root.level == logging.WARNING
    level = logging.INFO if is_default else logger.getEffectiveLevel()
    return max(level, logging.root.manager.disable + 1)


def print_message(level: int, text: str) -> None:
    """Writes a message to standard error, whatever the script's logging is."""
    # Progress displays and trackers replace sys.stderr, and may wrap or redirect its lines.
    stream = sys.__stderr__ if _has_launcher() else sys.stderr
    if stream is None:
        return
    label = LABELS.get(level, "error: ")
    later_label = label if level == logging.DEBUG else ""
    text = text.replace("\n", f"\ndpwa: {later_label}")

    # Neither a closed terminal nor a signal handler's reentrant write may end the training.
    with contextlib.suppress(OSError, ValueError, RuntimeError):
        stream.write(f"dpwa: {label}{text}\n")
        stream.flush()


def _without_bars() -> contextlib.AbstractContextManager[None]:
    """Clears tqdm's progress bars for a while, so that a message gets a line of its own."""
    tqdm = sys.modules.get("tqdm")
    if tqdm is None:
        return contextlib.nullcontext()
    return tqdm.tqdm.external_write_mode()
