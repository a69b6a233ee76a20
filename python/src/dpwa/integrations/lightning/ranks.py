"""Mixins for ``DpwaStrategy``, one for a single-process worker and one for an island. They override Lightning's strategy class."""

from __future__ import annotations

import contextlib
from typing import Any, Callable

import torch
from lightning_utilities.core.rank_zero import rank_zero_only

from ..._patches.members import replaced
from ..._patches.ranks import Rank
from ..._process import identity, machine


class OneProcess:
    """Gives a ``SingleDeviceStrategy`` the device that the Trainer has chosen."""

    strategy_name = "dpwa"
    parallel_devices: list[torch.device] | None = None  # the Trainer sets them

    @property
    def root_device(self) -> torch.device:
        base: Any = super()
        return self.parallel_devices[0] if self.parallel_devices else base.root_device

    def all_gather(
        self, tensor: torch.Tensor, group: Any = None, sync_grads: bool = False
    ) -> torch.Tensor:
        """A script for DDP has a process group of one rank, and expects a leading dimension for the ranks."""
        return tensor.unsqueeze(0) if identity.has_process_group() else tensor

    def _prepare_data(self, prepare: Callable[[], object]) -> None:
        # Any worker may be the first of its machine, and rank_zero_only must not skip its preparation.
        with replaced(rank_zero_only, "rank", 0):
            machine.run_once(prepare)


class AllRanks:
    """Keeps the ranks and collectives of the user's parallel strategy, which span the island."""

    _state: str | None
    global_rank: int
    local_rank: int

    def set_world_ranks(self) -> None:
        base: Any = super()
        base.set_world_ranks()
        rank_zero_only.rank = Rank(identity.is_main_process)  # type: ignore[attr-defined]

    def setup(self, trainer: Any) -> None:
        base: Any = super()
        base.setup(trainer)
        # Lightning lets DDP broadcast the weights on a side stream, and does not wait for it before Dpwa reads them.
        if base.root_device.type == "cuda":
            torch.cuda.synchronize(base.root_device)

    def load_checkpoint(self, *args: Any, **kwargs: Any) -> dict[str, Any]:
        base: Any = super()
        checkpoint = base.load_checkpoint(*args, **kwargs)
        self._state = checkpoint.get("dpwa")
        return checkpoint

    def _prepare_data(self, prepare: Callable[[], object]) -> None:
        # prepare_data contains a barrier, so whole islands take turns on a machine, not individual ranks.
        with (
            replaced(rank_zero_only, "rank", self.global_rank),
            machine.turn() if self.local_rank == 0 else contextlib.nullcontext(),
        ):
            prepare()
