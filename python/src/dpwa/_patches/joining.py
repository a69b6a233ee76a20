"""Stops a trainer that would train alone on all data, in a process that is a worker of a run."""

import os

from .._native.engine import ConfigurationError
from .._process import identity, nesting, notebook
from .._process.sitecustomize import REQUIRE_JOIN
from .._worker.core import has_training_worker

NOT_JOINED = """\
This Trainer has not joined the run, so it would train alone on all data. {remedy}

If it is meant to train alone, set the environment variable DPWA_REQUIRE_JOIN=0."""


def require_joined(remedy: str) -> None:
    """Raises a ``ConfigurationError`` with the ``remedy`` if this process has no worker.

    Call it once per training, just before the first step. Until then, the program's callbacks may
    still create an adapter themselves.
    """
    if trains_outside_run():
        raise ConfigurationError(NOT_JOINED.format(remedy=remedy))


def trains_outside_run() -> bool:
    """Returns whether an optimizer step now would be one that should have joined the run."""
    if has_training_worker() or os.environ.get(REQUIRE_JOIN) == "0":
        return False
    if nesting.is_nested():
        return False  # the outer trainer may not have created its worker yet
    if identity.rank_in_island() > 0:
        return False  # only rank 0 of an island has a worker
    # After its run, a script may train something else on purpose, such as a linear probe. In a
    # notebook, it is more likely that the user has created the Trainer again, and forgotten Dpwa.
    return identity.current_training() is None or notebook.has_entered()
