"""Lets a process without a launcher, such as a notebook kernel, start or join a run with a token.

The engine takes a rank and holds it, as ``dpwa run`` would. This module then sets the environment
variables that the launcher would have set, so the rest of the package sees no difference.
"""

from __future__ import annotations

import ctypes
import os
import weakref

from .._native import abi, engine, library

INVITATION = """Run this in each of the other notebooks:

  dpwa.init("{}")

To join from a script, run: dpwa run --join TOKEN train.py
The token contains the run's secret key, so clear this output before you share the notebook."""

_holder = 0  #: the process that has asked for a rank; a forked child must leave that alone
_replaced: dict[str, str] = {}  #: the values that the worker's variables had before


def enter(
    token: str | None, invite: int | None, address: str | None, run: str | None, wait: float
) -> None:
    """Joins the run and sets this worker's environment variables.

    The arguments are those of :func:`dpwa.init`. If the wait is interrupted, the next call resumes
    it.
    """
    global _holder
    if invite is not None and (token is not None or run is not None):
        raise TypeError(
            "dpwa.init(invite=) starts a new run, so it takes neither a token nor the name of a "
            "run."
        )
    if token and os.path.isfile(token):
        with open(token, encoding="utf-8") as file:
            token = file.read()
    if not _holder:
        # Unlike atexit, this runs after the finalizers that close the workers.
        weakref.finalize(enter, _release)
    _holder = os.getpid()

    for line in _take_rank(token, invite, address, run, wait).splitlines():
        variable, value = line.split("=", 1)
        _replaced.setdefault(variable, os.environ.get(variable, ""))
        os.environ[variable] = value


def _take_rank(
    token: str | None, invite: int | None, address: str | None, run: str | None, wait: float
) -> str:
    """Waits for a rank, and returns the worker's variables as lines of ``NAME=value``."""
    # When a cell runs again, the engine must not take the variables from before for a launcher's.
    options = library.options(None, None, {**engine.environment(), **_replaced})
    request = (_encode(token), invite or 0, _encode(address), _encode(run), wait)
    invitation = ctypes.c_char_p()
    variables = ctypes.c_char_p()
    has_invited = False
    while True:
        # The call returns PENDING at short intervals, so that Ctrl-C and the log keep working.
        status = engine.load().dpwa_take_rank(options, *request, invitation, variables)
        is_pending = status == abi.PENDING
        new_token, lines = engine.check(
            abi.OK if is_pending else status, lambda: (invitation.value, variables.value)
        )
        if new_token and not has_invited:
            has_invited = True
            print(INVITATION.format(new_token.decode()), flush=True)
        if not is_pending:
            assert lines is not None
            return lines.decode()


def _encode(text: str | None) -> bytes | None:
    return None if text is None else text.encode()


def has_entered() -> bool:
    return _holder != 0


def _release() -> None:
    if _holder == os.getpid():
        engine.load().dpwa_release_rank()
