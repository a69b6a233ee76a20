"""Remembers which loggers have left the choice of their version to Lightning.

Only such a version may give way to that of an earlier main process. A logger stores it like one
from its constructor, so the two can only be told apart before Lightning first uses the logger.
"""

from __future__ import annotations

import weakref
from collections.abc import Iterable
from typing import TYPE_CHECKING

from . import internals

if TYPE_CHECKING:
    from lightning.pytorch.loggers import Logger

# The keys are IDs, because a logger need not be hashable. It may serve several Trainers in turn.
_AUTOMATIC: weakref.WeakValueDictionary[int, Logger] = weakref.WeakValueDictionary()


def note_before_use(loggers: Iterable[Logger]) -> None:
    for logger in loggers:
        if internals.logger_version(logger) is None:
            _AUTOMATIC[id(logger)] = logger


def is_automatic(logger: Logger | None) -> bool:
    return id(logger) in _AUTOMATIC
