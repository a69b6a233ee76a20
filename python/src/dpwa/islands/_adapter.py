"""The adapter for an island. Every rank tracks its own part of the model, and rank 0 also runs the engine."""

from __future__ import annotations

import ctypes
import weakref
import zlib
from collections.abc import Sequence
from typing import Any, Callable, TypeVar

import torch

from .._native import engine
from .._native.abi import Memory, Plan, StepState
from .._native.engine import LOGGER
from .._native.library import ModelTensor
from .._native.staging import Request, StagingCallback
from ..adapters._averages import module_of
from ..adapters._changes import sample_of
from ..adapters._shards import is_distributed, problem_of
from ..adapters.pytorch import DpwaPyTorchAdapter
from ..result import MergeResult, MergeState
from ..worker import Drawn, Worker
from ._group import Island
from ._merge import CollectiveMerge, PassiveMerge

# Flags for the events that a rank may have seen since the last step.
LOADED, TERMINATED = 1, 2

# The ranks compare a few parameters at this step. In earlier steps, the learning rate may still be 0.
COMPARED_STEP, COMPARED_TENSORS = 4, 4

T = TypeVar("T")


class IslandWorker(Worker):
    """Implements the worker methods that :class:`dpwa.Training` calls, for all ranks of an island.

    Methods that transfer the model or return a decision are collectives. Methods that only notify the engine are no-ops
    outside rank 0.
    """

    _island: Island
    _has_loaded = False  #: whether this rank has loaded weights since the last step
    _state = ""
    _is_terminated = False  #: whether any rank had received SIGTERM as of the last step

    def __init__(self, tensors: Sequence[ModelTensor], *options: Any) -> None:
        def join() -> tuple[Any, ...]:
            Worker.__init__(self, tensors, *options)
            return self._names, self._frozen_names

        model = zlib.crc32(
            repr(
                [(one.name, one.type, tuple(one.shape), one.is_frozen) for one in tensors]
            ).encode()
        )
        self._ranks = self._island.size
        self._names, self._frozen_names = self._island.lead(
            f"train {len(tensors)} tensors (hash {model:08x})", join
        )
        if self._island.rank > 0:
            # This rank's engine has no worker. It therefore never calls back, and closing does not wait for a failed
            # rank.
            self._loaded, self._number, self._last_merge = engine.load(), 0, ctypes.c_int64()
            self._callback = StagingCallback((Memory * 0)(), self._copy)
            self._finalizer: Any = weakref.finalize(self, lambda: None)

    @property
    def _engine(self) -> ctypes.CDLL:
        if self._island.rank > 0:
            raise RuntimeError(
                "This method can only be called on rank 0 of an island (a process group that acts as one worker), but was "
                f"called on rank {self._island.rank}. Only rank 0 is connected to the other workers."
            )
        return super()._engine

    def weights_loaded(self) -> None:
        self._has_loaded = True

    def stop(self, reason: str | None = None) -> None:
        self._agree("stop the run")
        super().stop(reason)

    def final_merge(self, *, wait: float | None = None, leaving: bool = False) -> MergeResult:
        own = None

        def merge() -> MergeState:
            nonlocal own
            own = Worker.final_merge(self, wait=wait, leaving=leaving).core.local
            return own.read()

        description = self._exchange("merge the models", merge)
        collective = CollectiveMerge(self._island, own, description, self)
        return (own or PassiveMerge(collective)).result(collective)

    def _agree(self, purpose: str) -> None:
        """Shares each rank's flags (weights loaded, SIGTERM received) with all ranks."""
        flags = self._island.gather(
            purpose, LOADED * self._has_loaded | TERMINATED * super()._is_terminated
        )
        self._has_loaded = any(one & LOADED for one in flags)
        self._is_terminated = any(one & TERMINATED for one in flags)

    def _step(self, loss: Any, consumed: int, counted: int, tokens: int) -> StepState:
        return self._exchange(
            "take a step", lambda: Worker._step(self, loss, consumed, counted, tokens)
        )

    def _after_merge(self, function: str) -> None:
        self._exchange("use the final model", lambda: Worker._after_merge(self, function))

    def _exchange(self, purpose: str, call: Callable[[], T]) -> T:
        """Runs a call that may transfer the model. It also broadcasts the worker's state, so any rank can write a checkpoint alone."""

        def run() -> tuple[T, str]:
            if self._has_loaded:
                Worker.weights_loaded(self)
            return call(), Worker._save_state(self)

        self._agree(purpose)
        result, self._state = self._island.run(purpose, run, serve=self._copy)
        self._has_loaded = False
        return result

    def _copy(self, request: Request) -> bool:
        with self._island.request(request):
            return super()._copy(request)

    def _begin_plan(self, plan: Plan) -> None:
        self._island.lead("begin the training", lambda: Worker._begin_plan(self, plan))

    def _draw(self, count: int) -> Drawn:
        return self._island.lead(
            f"read a batch of {count} samples", lambda: Worker._draw(self, count)
        )

    def _load_state(self, state: str) -> None:
        self._island.lead("resume", lambda: Worker._load_state(self, state))

    def _save_state(self) -> str:
        return self._state

    def _notify(self, function: str, *arguments: Any) -> None:
        if self._island.rank == 0:
            super()._notify(function, *arguments)

    def _ask(self, function: str) -> int:
        return self._exchange("join the run", lambda: Worker._ask(self, function))

    def _take_state(self, part: int) -> str:
        return self._island.lead(
            "copy the state of the program", lambda: Worker._take_state(self, part)
        )


class IslandAdapter(DpwaPyTorchAdapter, IslandWorker):
    """Averages a model that is replicated by DDP or sharded by FSDP2. Peers see the whole model, with its usual parameter names.

    The adapter's methods run in every rank, and reach the engine through :class:`IslandWorker`.
    """

    _is_island = True

    def __init__(
        self, island: Island, net: Any, *arguments: Any, ema: Sequence[Any], **options: Any
    ) -> None:
        self._island = island
        roots = [
            *(net if isinstance(net, (list, tuple)) else [net]),
            *filter(lambda one: one is not None, map(module_of, ema)),
        ]
        self._sharded: list[Any] = [
            one for root in roots for one in root.modules() if hasattr(type(one), "reshard")
        ]
        self._reshard()
        super().__init__(net, *arguments, ema=ema, **options)

    def final_merge(self, *, wait: float | None = None, leaving: bool = False) -> MergeResult:
        # A program may stop during its validation, but a DTensor cannot be detached in inference mode.
        with torch.inference_mode(False):
            self._reshard()
            return super().final_merge(wait=wait, leaving=leaving)

    def _step(self, loss: Any, consumed: int, counted: int, tokens: int) -> StepState:
        self._reshard()
        if self._steps == COMPARED_STEP:
            self._compare_replicas()
        return super()._step(loss, consumed, counted, tokens)

    def _ask(self, function: str) -> int:
        self._reshard()
        return super()._ask(function)

    def _after_merge(self, function: str) -> None:
        with torch.inference_mode(False):
            self._reshard()
            super()._after_merge(function)

    def _report_load(self) -> None:
        # A hook may run in only one rank, and in the middle of a forward pass, so the next step tells the engine.
        if self._hooks.take():
            self._frozen.forget()
            self._has_loaded = True

    def _repair_optimizers(self) -> None:
        self._optimizers.repair(self._island.in_any_rank)
        self._warn_of_unrepaired()

    def _problem_of_shards(self, tensor: torch.Tensor) -> str | None:
        return problem_of(tensor) if is_distributed(tensor) else super()._problem_of_shards(tensor)

    def _local_averages(self) -> list[torch.Tensor]:
        if self._averages.names:
            self._reshard()
        return super()._local_averages()

    def _reshard(self) -> None:
        """After a forward pass without a backward pass, FSDP2 keeps gathered copies in the modules, and would ignore new shards."""
        for module in self._sharded:
            module.reshard()

    def _compare_replicas(self) -> None:
        """Warns if the replicas differ. Peers receive only rank 0's copy, so the other ranks' updates would be lost."""
        replicated = [
            one for one in self._present.values() if one.requires_grad and not is_distributed(one)
        ]
        digest = zlib.crc32(
            repr([sample_of(one) for one in replicated[-COMPARED_TENSORS:]]).encode()
        )
        if len(set(self._island.gather("take a step", digest))) > 1:
            LOGGER.warning(
                "The ranks of this island have different parameters. Only those of rank 0 are averaged, so the updates of "
                "the other ranks are lost. Wrap the model with DistributedDataParallel or fully_shard, and call the wrapped "
                "model."
            )
