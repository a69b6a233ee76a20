"""Recognizes a trainer that runs inside another one, such as a linear probe in a callback.

A process is one worker, so only the outer trainer can be part of the run. A *nested* one trains
locally, as it would without Dpwa. It may run in only some workers, and at different steps.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from .._native.engine import ConfigurationError

# This is shared by all threads, because a callback may start a thread for its probe.
_executing: list[object] = []


@contextlib.contextmanager
def executing(trainer: object) -> Iterator[None]:
    """Marks a call such as ``train()`` of a worker's trainer. Others are nested meanwhile."""
    _executing.append(trainer)
    try:
        yield
    finally:
        _executing.remove(trainer)


def outer_trainer() -> object | None:
    """Returns the trainer that is executing, or ``None``."""
    return next(iter(_executing), None)


def is_nested(trainer: object = None) -> bool:
    """Returns whether a trainer other than this one is executing. Omit it for a new trainer."""
    outer = outer_trainer()
    return outer is not None and outer is not trainer


def nested_worker_error(cause: str) -> ConfigurationError:
    """Returns the error for a nested trainer that the program has made a worker with ``cause``."""
    return ConfigurationError(
        "This Trainer was started inside another Trainer, but a process can take part in only one "
        f"training at a time. To let the nested Trainer train locally, create it without {cause}."
    )
