"""Collects Dpwa's warnings, also in a worker's process, where ``caplog`` does not reach."""

import functools
import logging
from typing import NamedTuple


def line_of(record):
    """Returns the text of a log record.

    If it has an event, that comes first, as in "PeerFailed: ...".
    """
    return (
        f"{record.event_name}: {record.getMessage()}"
        if hasattr(record, "event_name")
        else record.getMessage()
    )


class Warnings(logging.Handler):
    """Collects warnings, except that the workers start from different weights, as they do in most
    tests.
    """

    def __enter__(self):
        self.lines = []
        logging.getLogger("dpwa").addHandler(self)
        return self.lines

    def __exit__(self, *exception):
        logging.getLogger("dpwa").removeHandler(self)

    def emit(self, record):
        line = line_of(record)
        if record.levelno >= logging.WARNING and not line.startswith(
            ("DifferentInitialWeights:", "InitialWeightsDiscarded:")
        ):
            self.lines.append(line)


class ResultWithWarnings(NamedTuple):
    result: object
    warnings: str  #: one in each line


def returns_warnings(function):
    """Makes a worker's function return its result together with its warnings."""

    @functools.wraps(function)
    def call(me, *arguments):
        handler = logging.Handler(logging.WARNING)
        handler.emit = lambda record: me.warnings.append(line_of(record))
        logging.getLogger("dpwa").addHandler(handler)
        result = function(me, *arguments)
        return ResultWithWarnings(result, "\n".join(me.warnings))

    return call
