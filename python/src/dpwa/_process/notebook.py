"""Lets a process that has no launcher, such as a notebook kernel, start or join a run with a token. The engine holds its rank."""

from __future__ import annotations

import ctypes
import os
import weakref

from .._native import abi, engine, library

INVITATION = """Run this in each of the other notebooks:

  dpwa.init("{}")

To join from a script, run: dpwa run --join TOKEN -- python train.py
The token contains the run's secret key, so clear this output before you share the notebook."""

_holder = 0  #: the process that has asked for a rank; a forked child must leave that alone
_replaced: dict[str, str] = {}  #: the values that the worker's variables had before


def enter(
    token: str | None, invite: int | None, address: str | None, run: str | None, wait: float
) -> None:
    """Joins the run and sets this worker's environment variables. If the wait is interrupted, the next call resumes it."""
    global _holder
    if invite is not None and (token is not None or run is not None):
        raise TypeError(
            "dpwa.init(invite=) starts a new run, so it takes neither a token nor the name of a run."
        )
    if token and os.path.isfile(token):
        with open(token, encoding="utf-8") as file:
            token = file.read()
    if not _holder:
        weakref.finalize(
            enter, _release
        )  # unlike atexit, this runs after the finalizers that close the workers
    _holder = os.getpid()
    options = library.options(None, None, {**engine.environment(), **_replaced})
    secret, place, name = (
        None if text is None else text.encode() for text in (token, address, run)
    )
    invitation, variables = ctypes.c_char_p(), ctypes.c_char_p()
    status, lines, is_shown = abi.PENDING, b"", False
    while status == abi.PENDING:
        status = engine.load().dpwa_take_rank(
            options, secret, invite or 0, place, name, wait, invitation, variables
        )
        created, lines = engine.check(
            abi.OK if status == abi.PENDING else status, lambda: (invitation.value, variables.value)
        )
        if created and not is_shown:
            is_shown = True
            print(INVITATION.format(created.decode()), flush=True)
    for variable, value in (line.split("=", 1) for line in lines.decode().splitlines()):
        _replaced.setdefault(variable, os.environ.get(variable, ""))
        os.environ[variable] = value


def has_entered() -> bool:
    return _holder != 0


def _release() -> None:
    if _holder == os.getpid():
        engine.load().dpwa_release_rank()
