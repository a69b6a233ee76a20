"""The final merge within an island, where only rank 0 has a worker in its engine."""
from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import Any, Callable

from ._island import Island
from .result import Merge


class CollectiveMerge(Merge):
    """The merge for ``all_ranks=True``. Every method except ``read`` is a collective that returns the result of rank 0.

    Args:
        own: The engine's merge in rank 0, and ``None`` in the other ranks.
    """

    def __init__(self, island: Island, own: Merge | None, description: dict[str, Any]) -> None:
        self._island, self._own, self._description = island, own, description

    def await_saver(self) -> None:
        self._lead("save the final model", Merge.await_saver)

    def temporary_for(self, path: str | os.PathLike[str]) -> str | None:
        return self._lead("choose a temporary path", Merge.temporary_for, path)

    def path_for(self, path: str | os.PathLike[str] | None, written: str | None = None) -> str | None:
        return self._lead("choose the path of the final model", Merge.path_for, path, written)

    def move(self, temporary: str, path: str | os.PathLike[str]) -> str | None:
        return self._lead("rename the final model", Merge.move, temporary, path)

    def announce_when_written(self, path: str) -> None:
        self._lead("write the final model", Merge.announce_when_written, path)

    @contextlib.contextmanager
    def saving(self) -> Iterator[None]:
        with self._own.saving() if self._own else contextlib.nullcontext():
            yield
            self._island.gather("finish saving")

    def _lead(self, purpose: str, method: Callable[..., Any], *arguments: Any) -> Any:
        own: Any = self._own
        result, self._description = self._island.lead(purpose, lambda: (method(own, *arguments), own.read()))
        return result


class PassiveMerge(Merge):
    """The merge for ``all_ranks=False`` in ranks other than 0, which neither save nor wait."""

    def __init__(self, collective: CollectiveMerge) -> None:
        self._collective, self._description = collective, None

    def read(self) -> dict[str, Any]:
        return self._description or {**self._collective.read(), "saves": False}

    def await_saver(self) -> None:
        pass

    def temporary_for(self, path: str | os.PathLike[str]) -> None:
        return None

    def path_for(self, path: str | os.PathLike[str] | None, written: str | None = None) -> None:
        return None
