"""Makes ``if rank == 0`` true in only one worker, although every worker has rank 0.

To its framework, each worker is a world of one process. Programs use their rank in two ways::

    shard = samples[trainer.global_rank :: trainer.world_size]  # must be 0 in every worker

    def on_train_epoch_end(self):
        if self.trainer.global_rank == 0:                       # must be true in only one
            save()

The second use is typical of callbacks and of ``main_process_first()`` blocks, so Dpwa runs these in
a :func:`guard`. There, all workers but one get a :class:`Rank`, which serves both uses. Elsewhere,
the rank is a plain 0. Dpwa's own code never reads these ranks, but asks ``identity``.
"""

from __future__ import annotations

import contextlib
import functools
import threading
from collections.abc import Iterator
from typing import Callable

from .._process import identity
from .members import Patch, replaced


class Rank(int):
    """The number 0, which compares as 1 while ``is_main`` returns ``False``.

    Trick: comparisons, the truth value and the hash deliberately disagree with the value.

    >>> rank = Rank(is_main=lambda: False)
    >>> rank == 0, not rank, rank in {-1, 0}, rank > 0
    (False, False, False, True)
    >>> 42 + rank, f"cuda:{rank}", "abc"[rank:]
    (42, 'cuda:0', 'abc')

    Each comparison calls ``is_main`` again, because the role can move to another worker.
    """

    is_main: Callable[[], bool]

    def __new__(cls, is_main: Callable[[], bool]) -> Rank:
        rank = super().__new__(cls, 0)
        rank.is_main = is_main
        return rank

    def _compares_as(self) -> bool:
        """Returns 0 in the main process and 1 elsewhere, as ``False`` and ``True``."""
        return not self.is_main()

    def __bool__(self) -> bool:
        return self._compares_as()

    def __hash__(self) -> int:
        return hash(self._compares_as())

    def __eq__(self, other: object) -> bool:
        return self._compares_as() == other

    def __ne__(self, other: object) -> bool:
        return self._compares_as() != other

    def __lt__(self, other: int) -> bool:
        return self._compares_as() < other

    def __le__(self, other: int) -> bool:
        return self._compares_as() <= other

    def __gt__(self, other: int) -> bool:
        return self._compares_as() > other

    def __ge__(self, other: int) -> bool:
        return self._compares_as() >= other

    def __reduce__(self) -> tuple[type[int], tuple[int]]:
        return int, (0,)


class _ThreadState(threading.local):
    #: Whether ``rank == 0`` is true in this thread. Outside of a guard, it always is.
    passes_as_zero = True


_this_thread = _ThreadState()


def guard(is_main: bool) -> Patch:
    """Returns a context in which this worker passes a test for rank 0 only if ``is_main``."""
    return replaced(_this_thread, "passes_as_zero", is_main)


def patch(kind: type, *names: str) -> None:
    """Makes the named properties of a framework's class, which return ranks, obey the guard."""
    for name in names:
        original = getattr(kind, name)
        setattr(kind, name, property(functools.partial(_guarded_rank, original)))


def _guarded_rank(original: property, owner: object) -> int:
    rank = original.__get__(owner)
    if rank:
        return rank  # the other ranks of an island fail the test anyway
    if _this_thread.passes_as_zero:
        return 0
    # If the program keeps this rank, it acts as a plain 0 again after the guard.
    return Rank(lambda: _this_thread.passes_as_zero)


@contextlib.contextmanager
def main_process_first(*_: object, **__: object) -> Iterator[None]:
    """Replaces the frameworks' methods of this name, which know nothing of the other workers."""
    identity.begin_preparation()
    with identity.main_process_first(), guard(identity.is_local_main_process()):
        yield
