"""Mixins for ``DpwaStrategy``, one for a single-process worker and one for an island. They override Lightning's strategy class."""
from __future__ import annotations

import contextlib
from typing import Any, Callable

import torch

from .._native.engine import LOGGER
from .._process import identity, machine


class OneProcess:
    """Gives a ``SingleDeviceStrategy`` the rank and the world size of the workers, without collectives between them."""

    strategy_name = "dpwa"
    parallel_devices: list[torch.device] | None = None  # the Trainer sets them

    _info: identity.WorkerInfo
    _rank_zero_only: Any
    _root_device: torch.device
    _is_in_step: bool
    _has_gathered = False

    @property
    def root_device(self) -> torch.device:
        return self.parallel_devices[0] if self.parallel_devices else self._root_device

    def all_gather(self, tensor: torch.Tensor, group: Any = None, sync_grads: bool = False) -> torch.Tensor:
        """Returns only this worker's tensor, with a leading dimension of 1. Each worker evaluates all data, so metrics are complete."""
        if self.world_size == 1:
            return tensor
        if self._is_in_step:
            raise RuntimeError("all_gather is not supported in training_step, because it would make the workers wait for each other in "
                               "every step. Compute the loss from this worker's batch only.")
        if not self._has_gathered:
            self._has_gathered = True
            LOGGER.warning("With Dpwa, all_gather returns only this worker's tensor, so its first dimension is 1 instead of the world "
                           "size.")
        return tensor.unsqueeze(0)

    def broadcast(self, obj: Any, src: int = 0) -> Any:
        """Returns this worker's own value. Lightning itself broadcasts only values that all workers already have."""
        if obj is None and self.global_rank != src:
            LOGGER.warning("With Dpwa, broadcast does not receive the value of rank %d, so it returns None in this worker. Compute the "
                           "value in every worker instead.", src)
        return obj

    def _set_ranks(self, is_first: bool = False) -> None:
        self.global_rank, self.world_size = self._info.rank, self._info.world_size
        self._rank_zero_only.rank = 0 if is_first else self.global_rank

    def _prepare_data(self, prepare: Callable[[], object]) -> None:
        def as_rank_zero() -> None:
            # Any worker may be the first of its machine, and rank_zero_only must not skip its preparation.
            rank, self._rank_zero_only.rank = self._rank_zero_only.rank, 0
            try:
                prepare()
            finally:
                self._rank_zero_only.rank = rank

        machine.run_once(as_rank_zero)


class AllRanks:
    """Keeps the ranks and collectives of the user's parallel strategy, which span the island."""

    _info: identity.WorkerInfo
    _rank_zero_only: Any
    _launcher: Any
    _state: str | None
    global_rank: int
    local_rank: int
    world_size: int

    def set_world_ranks(self) -> None:
        base: Any = super()
        base.set_world_ranks()
        self._set_ranks()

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

    def _configure_launcher(self) -> None:
        base: Any = super()
        own, self._launcher = self._launcher, None
        base._configure_launcher()
        own.inner, self._launcher = self._launcher, own

    def _set_ranks(self, is_first: bool = False) -> None:
        # Only one process of the run logs.
        self._rank_zero_only.rank = (0 if is_first else self._info.rank) * self.world_size + self.global_rank

    def _prepare_data(self, prepare: Callable[[], object]) -> None:
        # prepare_data contains a barrier, so whole islands take turns on a machine, not individual ranks.
        rank, self._rank_zero_only.rank = self._rank_zero_only.rank, self.global_rank
        try:
            with machine.turn() if self.local_rank == 0 else contextlib.nullcontext():
                prepare()
        finally:
            self._rank_zero_only.rank = rank
