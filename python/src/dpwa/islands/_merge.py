"""The final merge within an island, where only rank 0 has a worker in its engine."""

from __future__ import annotations

from typing import Any, Callable

from ..result import Merge, MergeState
from ._group import Island


class CollectiveMerge(Merge):
    """The merge for ``all_ranks=True``. Every method except ``read`` and ``fail`` is a collective that returns the result of rank 0.

    Args:
        own: The engine's merge in rank 0, and ``None`` in the other ranks.
    """

    def __init__(
        self, island: Island, own: Merge | None, description: MergeState, worker: Any
    ) -> None:
        self._island, self._own, self._description, self._worker = island, own, description, worker

    def await_turn(self, path: str) -> bool:
        return self._lead("save the final model", Merge.await_turn, path)

    def take_final_model(self) -> None:
        if not self.read().has_final_model:
            self._worker._after_merge("take_final_model")
            self._lead("read the result", Merge.read)

    def stand_by(self) -> int:
        return self._lead("stand by", Merge.stand_by)

    def temporary_for(self, path: str) -> str:
        return self._lead("choose a temporary path", Merge.temporary_for, path)

    def confirm(self, path: str, temporary: str | None) -> str:
        return self._lead("finish saving", Merge.confirm, path, temporary)

    def fail(self) -> None:
        if self._own:
            self._own.fail()

    def _lead(self, purpose: str, method: Callable[..., Any], *arguments: Any) -> Any:
        own: Any = self._own
        result, self._description = self._island.lead(
            purpose, lambda: (method(own, *arguments), own.read())
        )
        return result


class PassiveMerge(Merge):
    """The merge for ``all_ranks=False`` in ranks other than 0, which neither save nor wait."""

    def __init__(self, collective: CollectiveMerge) -> None:
        self._collective, self._description = collective, None

    def read(self) -> MergeState:
        return self._description or self._collective.read()._replace(saves=False)

    def await_turn(self, path: str) -> bool:
        return False
