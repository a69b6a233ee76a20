"""The adapter for an island: a model that is replicated by DDP or sharded by FSDP2."""

from __future__ import annotations

import weakref
import zlib
from collections.abc import Sequence
from functools import partial
from typing import Any, Callable, SupportsFloat, TypeVar

import torch

from .._adapters.averages import module_of
from .._adapters.changes import sample_of
from .._adapters.core import TorchCore
from .._adapters.model import ModelParts
from .._adapters.shards import is_distributed
from .._native import abi
from .._native.library import ModelTensor
from .._native.merge import Merge, MergeCore, MergeState
from .._native.staging import Request
from .._worker.core import Drawn, WorkerCore
from .._worker.handle import Selection, WorkerHandle, WorkerOptions
from ..adapters.pytorch import DpwaPyTorchAdapter
from .group import Island
from .merge import CollectiveMerge, PassiveMerge

# Flags for the events that a rank may have seen since the last step.
LOADED = 1
TERMINATED = 2

# The ranks compare a few parameters at this step. In earlier steps, the learning rate may still be
# 0.
COMPARED_STEP = 4
COMPARED_TENSORS = 4

T = TypeVar("T")


class IslandAdapter(DpwaPyTorchAdapter):
    """Makes one worker of all ranks. Peers see the whole model, with its usual parameter names."""

    def __init__(self, island: Island, *arguments: Any, **options: Any) -> None:
        self._island = island
        super().__init__(*arguments, **options)

    def _create_core(self, parts: ModelParts, options: WorkerOptions) -> TorchCore:
        return IslandCore(self._island, parts, options)


class IslandCore(TorchCore):
    """Every rank tracks its own part of the model, and only rank 0 has a worker in its engine.

    That makes four kinds of methods:

    - Those that may transfer the model, such as ``step``, are collectives. Rank 0 calls the engine,
      and all ranks serve its requests for tensors; see ``_exchange``.
    - Those that make a decision, such as ``draw``, are collectives with the result of rank 0.
    - Those that only notify the engine, such as ``skip``, do nothing in the other ranks.
    - All others, such as ``position``, raise an error in the other ranks.
    """

    def __init__(self, island: Island, parts: ModelParts, options: WorkerOptions) -> None:
        self._island = island
        self._has_loaded = False  #: whether weights have been loaded since the last exchange
        self._is_any_rank_terminated = False
        self._engine_state = ""
        self._fsdp_modules = _fsdp_modules_of(parts)
        self._reshard()
        super().__init__(parts, options._replace(ranks=island.size), is_island=True)

    @property
    def is_terminated(self) -> bool:
        """Whether any rank had received SIGTERM as of the last step."""
        return self._is_any_rank_terminated

    def begin_plan(self, plan: abi.Plan) -> None:
        self._island.lead("begin the training", partial(super().begin_plan, plan))

    def draw(self, count: int) -> Drawn:
        return self._island.lead(
            f"read a batch of {count} samples", partial(self.draw_alone, count)
        )

    def step(
        self, loss: SupportsFloat | None, consumed: int, counted: int, tokens: int
    ) -> abi.StepState:
        self._reshard()
        if self._steps == COMPARED_STEP:
            self._compare_replicas()
        return super().step(loss, consumed, counted, tokens)

    def require_averaged_parameters(self) -> None:
        self._reshard()
        super().require_averaged_parameters()

    def save_state(self) -> str:
        """Returns the state as of the last exchange, so any rank can write a checkpoint alone."""
        return self._engine_state

    def load_state(self, state: str) -> None:
        self._island.lead("resume", partial(super().load_state, state))

    def take_state(self, part: int) -> str:
        return self._island.lead("copy the state of the program", partial(super().take_state, part))

    def stop(self, reason: str | None, suspends: bool = False) -> None:
        self._share_events("stop the run")
        super().stop(reason, suspends)

    def final_merge(self, wait: float | None, leaving: bool) -> MergeCore:
        own: Merge | None = None

        def merge_in_rank_0() -> MergeState:
            nonlocal own
            own = self._merge(wait, leaving)
            return own.read()

        # A program may stop during its validation, but a DTensor cannot be detached in inference
        # mode.
        with torch.inference_mode(False):
            self._reshard()
            self._catch_up_with_model(leaving)
            state = self._exchange("merge the models", merge_in_rank_0)
        collective = CollectiveMerge(self, self._island, own, state)
        return MergeCore(local=own or PassiveMerge(self, collective), collective=collective)

    def local_averages(self) -> list[torch.Tensor]:
        if self.averages.names:
            self._reshard()
        return super().local_averages()

    def serve(self, request: Request) -> bool:
        with self._island.request(request):
            return super().serve(request)

    def _has_peers(self) -> bool:
        return self._island.rank == 0 and super()._has_peers()

    def _is_check_pending(self) -> bool:
        return False  # only rank 0 would know of it

    def _decide(self, purpose: str, decide: Callable[[], T]) -> T:
        return self._island.lead(purpose, decide)

    def _open(self, tensors: Sequence[ModelTensor], options: WorkerOptions) -> Selection:
        # The ranks compare their purposes, so the hash makes ranks with different models fail.
        model = _hash([(one.name, one.type, tuple(one.shape), one.is_frozen) for one in tensors])
        purpose = f"train {len(tensors)} tensors (hash {model:08x})"
        selection = self._island.lead(purpose, partial(super()._open, tensors, options))
        if self._island.rank > 0:
            self._handle = _PassiveHandle(self, self._island.rank)
        return selection

    def _exchange(self, purpose: str, action: Callable[..., T], *arguments: object) -> T:
        self._share_events(purpose)
        in_rank_0 = partial(self._lead_exchange, action, *arguments)
        result, self._engine_state = self._island.run(purpose, in_rank_0, serve=self.serve)
        self._has_loaded = False
        return result

    def _lead_exchange(self, action: Callable[..., T], *arguments: object) -> tuple[T, str]:
        if self._has_loaded:
            super()._send_weights_loaded()
        result = action(*arguments)
        return result, super().save_state()

    def _share_events(self, purpose: str) -> None:
        """Tells all ranks whether any of them has loaded weights or received SIGTERM."""
        own = 0
        if self._has_loaded:
            own |= LOADED
        if super().is_terminated:
            own |= TERMINATED
        events = self._island.gather(purpose, own)
        self._has_loaded = any(flags & LOADED for flags in events)
        self._is_any_rank_terminated = any(flags & TERMINATED for flags in events)

    def _ask_run(self, function: Callable[..., int]) -> int:
        self._reshard()
        return super()._ask_run(function)

    def _use_final_model(self, function: Callable[..., int]) -> None:
        with torch.inference_mode(False):
            self._reshard()
            super()._use_final_model(function)

    def _send_weights_loaded(self) -> None:
        # The engine may read the new weights, which needs all ranks, so the next exchange tells it.
        self._has_loaded = True

    def _report_load(self) -> None:
        # A hook may run in only one rank, and in the middle of a forward pass, so it only sets a
        # flag.
        has_loaded = self._load_hooks.take()
        if has_loaded:
            self._forget_samples()
            self._has_loaded = True

    def _is_model_finite(self) -> bool:
        self._reshard()
        return all(self._island.gather("save a checkpoint", super()._is_model_finite()))

    def _repair_optimizers(self) -> None:
        self._model.optimizers.repair(self._island.in_any_rank)

    def _reshard(self) -> None:
        """Puts the shards back into the modules.

        After a forward pass without a backward pass, FSDP2 keeps gathered copies in the modules,
        and would ignore what an exchange writes to the shards.
        """
        for module in self._fsdp_modules:
            module.reshard()

    def _compare_replicas(self) -> None:
        """Raises an error if the ranks differ in parameters that should be replicated."""
        replicated = [
            tensor
            for tensor in self._exchanged.present.values()
            if tensor.requires_grad and not is_distributed(tensor)
        ]
        own = _hash([sample_of(tensor) for tensor in replicated[-COMPARED_TENSORS:]])
        hashes = self._island.gather("take a step", own)
        if len(set(hashes)) > 1:
            raise RuntimeError(
                "The ranks of this island have different parameters. Only those of rank 0 are "
                "averaged, so the updates of the other ranks would be lost. Wrap the model with "
                "DistributedDataParallel or fully_shard, and call the wrapped model."
            )


class _PassiveHandle(WorkerHandle):
    """The handle in ranks other than 0. It has no worker, so closing it waits for nobody."""

    def __init__(self, owner: WorkerCore, rank: int) -> None:
        super().__init__(owner, tensor_count=0)
        self._rank = rank
        self._finalizer = weakref.finalize(owner, lambda: None)

    @property
    def number(self) -> int:
        raise RuntimeError(
            "This method can only be called on rank 0 of an island (a process group that acts as "
            f"one worker), but was called on rank {self._rank}. Only rank 0 is connected to the "
            "other workers."
        )

    def notify(self, function: Callable[..., int], *arguments: object) -> None:
        pass


def _fsdp_modules_of(parts: ModelParts) -> list[Any]:
    averages = [module for module in map(module_of, parts.ema) if module is not None]
    return [
        module
        for root in [*parts.nets, *averages]
        for module in root.modules()
        if hasattr(type(module), "reshard")
    ]


def _hash(value: object) -> int:
    return zlib.crc32(repr(value).encode())
