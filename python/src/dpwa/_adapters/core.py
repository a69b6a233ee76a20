"""The implementation of the PyTorch adapter."""

from __future__ import annotations

import functools
import weakref
from collections.abc import Iterator, Sequence
from typing import Callable, SupportsFloat, TypeVar

import torch

from .._frameworks import torch_internals
from .._native import abi
from .._native.merge import MergeCore
from .._native.staging import Range, Request
from .._worker.core import WorkerCore, as_number
from .._worker.handle import WorkerOptions
from .async_staging import AsyncStaging
from .averages import module_of
from .base_model import fingerprints_of_base
from .changes import BufferWatch, LoadHooks, is_power_of_two
from .exchanged import ExchangedTensors
from .model import ModelParts, TorchModel
from .names import named_buffers, named_parameters, unwrap
from .saves import CheckedParameters, SaveHooks, are_finite, can_check
from .shards import shard_of
from .staging import Staging
from .unaveraged import UnaveragedWatch
from .warnings import ModelWarnings, Problem, warn_of_all_reduce

# The model is scanned for changes at steps 1, 2, 4 and so on, and then at this interval. A scan of
# a large model takes 20 ms.
SCAN_EVERY = 128

T = TypeVar("T")


class TorchCore(WorkerCore):
    """Connects the engine to a PyTorch model.

    Before a call to the engine, it looks for changes that the program has made to the model, such
    as a ``load_state_dict``. During the call, it serves the engine's requests for ranges of
    tensors: in the background on one CUDA device (``AsyncStaging``), and otherwise at once
    (``Staging``).
    """

    def __init__(self, parts: ModelParts, options: WorkerOptions, is_island: bool = False) -> None:
        self._model = TorchModel(parts, is_island)
        self.net = self._model.net  #: the model, or a container of all models
        self.averages = self._model.averages
        super().__init__(self._model.describe(), options)
        if not is_island:
            warn_of_all_reduce(parts.nets, self.position().world_size)

        self._steps = 0
        self._warnings = ModelWarnings()
        self._exchanged = ExchangedTensors(
            self._model, self._selection, self._handle, self._warnings
        )
        types = [tensor.dtype for tensor in self.exchanged.values()]
        self._staging = Staging(types, is_island)
        self._async_staging = AsyncStaging(types, self._handle.report_arrival, is_island)

        tensors = self.tensors()
        averaged = [tensors[name] for name in self._selection.exchanged]
        self._buffers = BufferWatch(
            functools.partial(named_buffers, self.net), self._selection.own_buffers
        )
        self._unaveraged = UnaveragedWatch(
            self._model, self._exchanged, self._selection.frozen, self._handle.accepts
        )
        self._is_compared = self._has_peers()
        self._has_fingerprints = False
        self._load_hooks = LoadHooks(self.net, averaged, weakref.WeakMethod(self._report_load))
        self._remove_hooks = weakref.finalize(self, self._load_hooks.remove)
        self._checked = CheckedParameters()
        self.save_hooks = self._hook_saves(parts, is_island)
        self._remove_save_hooks = weakref.finalize(self, self.save_hooks.remove)
        self.weights_loaded()

    def _has_peers(self) -> bool:
        return self.position().world_size > 1

    def _hook_saves(self, parts: ModelParts, is_island: bool) -> SaveHooks:
        check = weakref.WeakMethod(self.restore_if_not_finite)
        # In an island, a restore needs all ranks, but a single one may call state_dict().
        if is_island or not can_check():
            return SaveHooks([], [], check)
        nets = map(unwrap, parts.nets)
        averages = [module for module in map(module_of, parts.ema) if module is not None]
        return SaveHooks([*nets, *averages], self._model.optimizers.all, check)

    # The tensors

    @property
    def exchanged(self) -> dict[str, torch.Tensor]:
        """The tensors that are averaged with the peers."""
        return self._exchanged.values

    def tensors(self) -> dict[str, torch.Tensor]:
        """Returns all current tensors of the model and its moving averages."""
        return self._model.tensors()

    def unaveraged(self) -> dict[str, torch.Tensor]:
        """Returns the frozen parameters and floating-point buffers that are not averaged.

        It omits those that the user has left out with a pattern.
        """
        buffers = {
            name: buffer for name, buffer in named_buffers(self.net) if buffer.is_floating_point()
        }
        frozen = {name: one for name, one in named_parameters(self.net) if not one.requires_grad}
        averaged = {*self._selection.exchanged, *self.averages.names}
        return {
            name: torch_internals.local_tensor(tensor)
            for name, tensor in {**buffers, **frozen}.items()
            if name not in averaged and self._handle.accepts(name)
        }

    def base_fingerprints(self) -> list[abi.Fingerprint]:
        """Returns samples of the frozen weights, which must be the same in all workers."""
        return list(fingerprints_of_base(self.net, self.unaveraged(), self.exchanged.values()))

    def require_averaged_parameters(self) -> None:
        """Raises an error if a parameter that is not averaged has changed, or has a gradient."""
        self._exchanged.scan()
        self._check_unaveraged("take a step", is_due=True)

    def local_averages(self) -> list[torch.Tensor]:
        """Returns this rank's part of each tensor of the moving averages."""
        return [
            shard_of(tensor, is_leader=True).values.data
            for name, tensor in self.tensors().items()
            if name in self.averages.names
        ]

    def release_model(self) -> None:
        self._remove_hooks()
        self._remove_save_hooks()
        self._staging.free()
        self._async_staging.free()
        if not self._handle.is_open:
            self._async_staging.free_host_buffers()
        self._exchanged.release()

    # Calls to the engine

    def set_fingerprints(self, fingerprints: Sequence[abi.Fingerprint]) -> None:
        self._has_fingerprints = True
        super().set_fingerprints(fingerprints)

    def batches(self, plan: abi.Plan) -> Iterator[list[int]]:
        self._describe_base()
        yield from super().batches(plan)

    def step(
        self, loss: SupportsFloat | None, consumed: int, counted: int, tokens: int
    ) -> abi.StepState:
        self._count_step()
        state = super().step(loss, consumed, counted, tokens)
        self._watch_step()
        return state

    def update_send(self, loss: SupportsFloat | None) -> None:
        self._describe_base()
        self._count_step()
        super().update_send(loss)
        self._watch_step()

    def read_loss(self, loss: SupportsFloat | None, ends_step: bool) -> float:
        if not self._async_staging.is_active:
            return as_number(loss)
        if ends_step:
            self._async_staging.end_step(loss)
        if getattr(loss, "is_cuda", False):
            # Reading this loss would wait for the device, so report that of the previous step.
            return self._async_staging.loss
        return as_number(loss)

    def weights_loaded(self) -> None:
        self._load_hooks.take()
        self._forget_samples()
        self._exchanged.scan()
        super().weights_loaded()

    def restore_if_not_finite(self) -> None:
        """Recovers from a NaN now, so that no checkpoint gets it. In an island, all ranks call it.

        The engine finds a NaN a few steps late, because it reads only a part of the model in each
        step, and a GPU's in the background.
        """
        if self._is_model_finite():
            return
        with torch.inference_mode(False):  # a program may save during its validation
            self._exchange("restore the model", self._call, self._engine.dpwa_restore_if_not_finite)

    def _is_model_finite(self) -> bool:
        unchecked = self._checked.others_of(self._exchanged.present.values())
        is_finite = are_finite(unchecked)
        if is_finite:
            self._checked.add(unchecked)
        return is_finite

    def final_merge(self, wait: float | None, leaving: bool) -> MergeCore:
        self._catch_up_with_model(leaving)
        return super().final_merge(wait, leaving)

    def keep_final_model(self) -> None:
        was_released = not self.exchanged
        super().keep_final_model()
        if was_released:
            self.release_model()

    def _use_final_model(self, function: Callable[..., int]) -> None:
        # The tensors were released after the merge, and the script may have changed them since.
        is_intact = self._exchanged.reacquire()
        if is_intact:
            super()._use_final_model(function)

    def _call_and_read(
        self, read: Callable[[int], T], function: Callable[..., int], *arguments: object
    ) -> T:
        # If an exception has interrupted a load_state_dict(), its last hook has not reported it.
        self._report_load()
        return super()._call_and_read(read, function, *arguments)

    def _describe_base(self) -> None:
        """Lets the peers compare the base model of a program that uses the adapter directly."""
        if self._has_fingerprints or not self._is_compared:
            return
        self._has_fingerprints = True
        fingerprints = self.base_fingerprints()
        if fingerprints:
            self.set_fingerprints(fingerprints)

    def _count_step(self) -> None:
        self._steps += 1
        self.save_hooks.stepped()
        self._checked.clear()
        is_check_due = is_power_of_two(self._steps) or self._is_check_pending()
        if is_check_due or self._steps % SCAN_EVERY == 0:
            self._exchanged.scan()
            self._check_unaveraged("take a step", is_check_due)

    def _is_check_pending(self) -> bool:
        return self._is_compared and self._unaveraged.is_pending

    def _check_unaveraged(self, purpose: str, is_due: bool) -> None:
        """Unless a check is due, it reads values only if one is likely to have changed."""

        def find_changed() -> dict[str, tuple[int, ...]]:
            is_needed = self._is_compared and (is_due or self._unaveraged.has_trainable())
            return self._unaveraged.find_changed() if is_needed else {}

        changed = self._decide(purpose, find_changed)
        if changed:
            self._unaveraged.fail(changed, self._steps - 1, writes=self._is_compared)

    def _decide(self, purpose: str, decide: Callable[[], T]) -> T:
        """In an island, rank 0 decides for all ranks."""
        return decide()

    def _catch_up_with_model(self, leaving: bool) -> None:
        self._report_load()
        self._exchanged.scan()
        self._warnings.report(Problem.OwnBuffers, self._buffers.changed())
        # A worker that leaves may be in an evaluation, and must still hand its updates over.
        if self._steps and not leaving:
            self._check_unaveraged("merge the models", is_due=True)

    def _watch_step(self) -> None:
        self._warnings.report(Problem.OwnBuffers, self._buffers.step())

    def _forget_samples(self) -> None:
        self._buffers.forget()
        self._unaveraged.forget()

    def _report_load(self) -> None:
        has_loaded = self._load_hooks.take()
        if has_loaded:
            self.weights_loaded()

    # Requests of the engine; see dpwa_staging in dpwa.h

    @torch.no_grad()
    def serve(self, request: Request) -> bool:
        if request.kind == abi.QUEUE:
            return self._queue(request)
        if request.kind == abi.SYNCHRONIZE:
            self._synchronize(request)
        elif request.kind == abi.REPAIR:
            self._repair_optimizers()
            self._warnings.report(Problem.UnknownOptimizer, self._model.optimizers.unrepaired())
        elif request.kind == abi.STORE:
            self._staging.store(request.ranges)
        else:
            self._load(request.ranges)
        return True

    def _load(self, ranges: Sequence[Range]) -> None:
        hosts = self._staging.load(self._exchanged.for_ranges(ranges), ranges)
        for index, host in hosts.items():
            size = host.numel() * host.element_size()
            self._handle.memory[index] = abi.Memory(host.data_ptr(), size)

    def _synchronize(self, request: Request) -> None:
        """Waits for the devices, and offers buffers if the tensors can be staged asynchronously."""
        self._staging.synchronize()
        if request.wants_buffers and self._staging.devices:
            tensors = list(self.exchanged.values())
            buffers = self._async_staging.offer(tensors, request.wants_buffers)
            self._handle.staging.set_buffers(buffers)

    def _queue(self, request: Request) -> bool:
        self._staging.free()
        tensors = self._exchanged.for_ranges(request.ranges)
        is_queued = self._async_staging.queue(tensors, request.ranges, request.ticket)
        if is_queued:
            self._handle.staging.set_buffers(self._async_staging.buffers(request.wants_buffers))
        else:
            # The model has changed its device or dtype. A scan lets go of all its old memory.
            self._exchanged.scan()
        return is_queued

    def _repair_optimizers(self) -> None:
        """Resets optimizer state that is not finite, after the engine has restored the model."""
        self._model.optimizers.repair()
