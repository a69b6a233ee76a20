"""Replaces members of the frameworks' modules, classes and objects."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import Any, Callable


def wrap(owner: Any, name: str, function: Callable[..., Any]) -> None:
    """Replaces a method with a function that receives the original as its first argument."""
    original = getattr(owner, name)
    setattr(
        owner,
        name,
        functools.wraps(original)(lambda *args, **kwargs: function(original, *args, **kwargs)),
    )


def wrapped(owner: Any, name: str, function: Callable[..., Any]) -> Any:
    """Like :func:`wrap`, but only within a block, and not for a class."""
    return replaced(owner, name, functools.partial(function, getattr(owner, name)))


@contextlib.contextmanager
def replaced(owner: Any, name: str, value: Any) -> Iterator[None]:
    """Sets an attribute within a block."""
    original = getattr(owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, original)
