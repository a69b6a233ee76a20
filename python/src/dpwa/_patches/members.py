"""Replaces members of the frameworks' modules, classes and objects."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import Any, Callable

#: Stands in for a function. It receives the original function, and then the arguments of the call.
Wrapper = Callable[..., object]

#: A change that lasts for a ``with`` block.
Patch = contextlib.AbstractContextManager[None]


def wrap(owner: object, name: str, function: Wrapper) -> None:
    """Wraps a method for the rest of the process.

    After ``wrap(Fabric, "save", f)``, ``fabric.save(path)`` calls ``f(original, fabric, path)``.
    """
    original = getattr(owner, name)

    @functools.wraps(original)
    def call(*args: Any, **kwargs: Any) -> object:
        return function(original, *args, **kwargs)

    setattr(owner, name, call)


def wrapped(owner: object, name: str, function: Wrapper) -> Patch:
    """Wraps a method of an object, or a function of a module, within a block.

    The owner must not be a class, because the replacement would not receive ``self``.
    """
    return replaced(owner, name, functools.partial(function, getattr(owner, name)))


@contextlib.contextmanager
def replaced(owner: object, name: str, value: object) -> Iterator[None]:
    """Sets an attribute within a block."""
    original = getattr(owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, original)
