"""The rule for ``if rank == 0`` in a world of one process.

Every worker has rank 0, so shards, seeds and device indices are right. But in a callback, and in a ``main_process_first()`` block, a
comparison of the rank asks who writes. There, the rank of all workers but one compares as 1.
"""

from __future__ import annotations

import contextlib
import functools
import threading
from collections.abc import Iterator
from typing import Any, Callable

from .._process import identity
from .members import replaced


class _Guard(threading.local):
    is_open = True


_guard = _Guard()


@functools.total_ordering
class _Comparison:
    is_main: Callable[[], bool]

    def __bool__(self) -> bool:
        return not self.is_main()

    def __eq__(self, other: object) -> bool:
        return bool(self) == other

    __ne__ = object.__ne__

    def __lt__(self, other: Any) -> bool:
        return bool(self) < other

    def __hash__(self) -> int:
        return bool(self)

    def __reduce__(self) -> tuple[Any, ...]:
        return int, (0,)


class Rank(_Comparison, int):
    """The number 0, which compares as 1 while ``is_main`` returns ``False``."""

    def __new__(cls, is_main: Callable[[], bool]) -> Rank:
        rank = int.__new__(cls)
        rank.is_main = is_main
        return rank


def patch(kind: type, *names: str) -> None:
    """Applies the rule to properties that return a rank."""

    def read(original: Any, owner: Any) -> int:
        return original.fget(owner) or (0 if _guard.is_open else Rank(lambda: _guard.is_open))

    for name in names:
        setattr(kind, name, property(functools.partial(read, getattr(kind, name))))


def guard(is_open: bool) -> Any:
    """Returns a context in which this worker passes a test for rank 0 only if ``is_open``."""
    return replaced(_guard, "is_open", is_open)


@contextlib.contextmanager
def main_process_first(*_: Any, **__: Any) -> Iterator[None]:
    identity.begin_preparation()
    with identity.main_process_first(), guard(identity.is_local_main_process()):
        yield
