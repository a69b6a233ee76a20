"""Collects Dpwa's warnings, also in a worker's process, where ``caplog`` does not reach."""

import functools
import logging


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


def heard(function):
    """Lets a worker's function return its result, and the text of its warnings."""

    @functools.wraps(function)
    def call(me, argument):
        lines = []
        handler = logging.Handler(logging.WARNING)
        handler.emit = lambda record: lines.append(line_of(record))
        logging.getLogger("dpwa").addHandler(handler)
        me.warnings = lines
        return function(me, argument), "\n".join(lines)

    return call
