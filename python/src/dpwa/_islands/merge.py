"""The final merge within an island, where only rank 0 has a worker in its engine."""

from __future__ import annotations

from typing import Callable, TypeVar

from .._native.merge import NO_MERGE, Merge, MergeState
from .._worker.core import WorkerCore
from .group import Island

T = TypeVar("T")


class CollectiveMerge(Merge):
    """The merge for ``all_ranks=True``.

    Every method except ``read`` and ``fail`` is a collective that returns the result of rank 0.

    Args:
        own: The engine's merge in rank 0, and ``None`` in the other ranks.
    """

    def __init__(
        self, worker: WorkerCore, island: Island, own: Merge | None, state: MergeState
    ) -> None:
        super().__init__(worker, NO_MERGE)
        self._island = island
        self._own = own
        self._state = state

    def await_turn(self, path: str) -> bool:
        return self._lead("save the final model", Merge.await_turn, path)

    def take_final_model(self) -> None:
        if not self.read().has_final_model:
            self._worker.take_final_model()
            self._lead("read the result", Merge.read)

    def keep_final_model(self) -> None:
        if self.read().needs_live_model:
            self._worker.keep_final_model()

    def stand_by(self) -> int:
        return self._lead("stand by", Merge.stand_by)

    def temporary_for(self, path: str) -> str:
        return self._lead("choose a temporary path", Merge.temporary_for, path)

    def confirm(self, path: str, temporary: str | None) -> str:
        return self._lead("finish saving", Merge.confirm, path, temporary)

    def fail(self) -> None:
        if self._own:
            self._own.fail()

    def _lead(self, purpose: str, method: Callable[..., T], *arguments: object) -> T:
        """Calls a method of the engine's merge, and gives all ranks its result and new state."""

        def in_rank_0() -> tuple[T, MergeState]:
            assert self._own is not None
            return method(self._own, *arguments), self._own.read()

        result, self._state = self._island.lead(purpose, in_rank_0)
        return result


class PassiveMerge(Merge):
    """The merge for ``all_ranks=False`` in ranks other than 0, which neither save nor wait."""

    def __init__(self, worker: WorkerCore, collective: CollectiveMerge) -> None:
        super().__init__(worker, NO_MERGE)
        self._collective = collective

    def read(self) -> MergeState:
        if self._state is not None:  # in a pickled copy
            return self._state
        return self._collective.read()._replace(saves=False)

    def await_turn(self, path: str) -> bool:
        return False
