"""The adapter for PyTorch models."""

from __future__ import annotations

import ctypes
import functools
import os
import weakref
from collections.abc import Iterable, Sequence
from typing import Any

import torch

from .._frameworks import require_members
from .._native.abi import BUFFER, FOREIGN, MOVING_AVERAGE, OK, PARAMETER, STATE, Memory, StepState
from .._native.engine import LOGGER
from .._native.library import ModelTensor
from .._native.staging import Range, Request
from ..methods import OneWayMethod
from ..result import MergeResult
from ..worker import Worker
from ._async_staging import AsyncStaging
from ._averages import MovingAverages
from ._changes import FrozenWatch, LoadHooks
from ._core import TorchCore
from ._names import as_module, find, named_parameters, named_tensors, plain_name
from ._optimizers import Optimizers
from ._rollback import compare_neighbors
from ._shards import shard_of
from ._staging import Staging

# The model is scanned for changes at steps 1, 2, 4 and so on, and then at this interval. A scan of a large model takes
# 20 ms.
SEARCH_EVERY = 128


class DpwaPyTorchAdapter(Worker):
    """Averages a PyTorch model with other workers, in a loop that calls :meth:`~dpwa.Worker.step` explicitly.

    This is the low-level API. :func:`dpwa.join` and :class:`dpwa.Training` are built on it, and also take care of the
    ``DataLoader``, the scheduler and the final merge. See :class:`dpwa.Worker` for the inherited methods.

    The adapter averages the parameters and the ``running_mean`` and ``running_var`` buffers in place, and never
    replaces a tensor. Other buffers stay local to each worker. For a model on a GPU, it copies the ranges that each
    step needs to the host and back; with CUDA, these copies run in the background.

    The GPU code has so far been tested only on a simulated GPU.

    Args:
        net: The model, or a list of models such as the generator and discriminator of a GAN. Its parameters must
            already have their final shapes.
        name: The name of this worker in the configuration. Default: taken from the launcher's environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else ``dpwa.yaml``. Without a
            file and without a launcher, the worker trains alone.
        include: Patterns for the names of the tensors to average, such as ``"encoder.*"``. A pattern that does not end
            with ``*`` also selects buffers, as in ``["*", "*.codebook"]``. Default: all.
        exclude: Patterns for the names of tensors that are not averaged.
        include_frozen: Whether to also average parameters that currently have ``requires_grad=False``.
        same_start: If ``True``, all workers start from the weights of rank 0, as with DDP (this sets
            ``bootstrap: first``). If ``False``, different initial weights are averaged, with a warning.
        ema: Moving averages of the weights, which the final merge averages together with the model. Each is a module or
            an object with a ``shadow_params`` list. Pass the same ones in all workers.
        optimizer: The model's optimizer, or a list of optimizers. Dpwa repairs its state after a NaN. The state is
            never sent to peers, so workers can use different optimizers.
        method: The gossip method: the name of a built-in one, such as ``"sparse"``, or an instance of your own
            :class:`dpwa.OneWayMethod`. Default: the ``method`` of the configuration, which is ``"auto"``.

    Raises:
        ConfigurationError: If the configuration or a pattern is invalid.
        ValueError: If a selected tensor cannot be averaged, for example because it is sparse or sharded.
        OSError: If the worker cannot listen on its address.

    Example::

        from dpwa.adapters.pytorch import DpwaPyTorchAdapter

        with DpwaPyTorchAdapter(model, optimizer=optimizer) as worker:
            for indices in worker.batches(len(inputs), 32, epochs=2):
                loss = criterion(model(inputs[indices]), targets[indices])
                optimizer.zero_grad()
                loss.backward()
                optimizer.step()
                worker.step(loss)
            worker.final_merge().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    """

    _is_island = False

    def __init__(
        self,
        net: torch.nn.Module | Sequence[torch.nn.Module],
        name: str | None = None,
        config_file: str | os.PathLike[str] | None = None,
        *,
        include: Iterable[str] = (),
        exclude: Iterable[str] = (),
        include_frozen: bool = False,
        same_start: bool = False,
        ema: Sequence[Any] = (),
        optimizer: torch.optim.Optimizer | Sequence[torch.optim.Optimizer] | None = None,
        method: str | OneWayMethod | None = None,
    ) -> None:
        require_members(torch, torch.nn.Module(), optimizer)
        self._net = as_module(net)
        require_members(*self._net.modules(), *self._net.parameters())
        self._steps = 0
        self._seen: list[tuple[str, int, bool, torch.Size]] = []
        #: the exchanged tensors that were in the model at the last scan
        self._present: dict[str, torch.Tensor] = {}
        #: the object and shape that the last scan found under the name of each exchanged tensor
        self._found: list[tuple[object, torch.Size | None]] = []
        self._reported: set[str] = set()
        self._averages = MovingAverages(ema, self._net)
        tensors = self._tensors()
        self._optimizers = Optimizers(
            optimizer, {n: t for n, t in tensors.items() if isinstance(t, torch.nn.Parameter)}
        )
        listed = [
            _describe(
                n,
                t,
                n in self._averages.names,
                n in self._optimizers.trained,
                self._problem_of_shards(t),
            )
            for n, t in tensors.items()
        ]
        listed = _with_metal_addresses(listed, tensors)
        foreign = [
            ModelTensor("", FOREIGN, "float32", [t.numel()], [1], 0)
            for t in self._optimizers.foreign
        ]
        super().__init__(
            listed + foreign,
            name,
            config_file,
            include,
            exclude,
            include_frozen,
            same_start,
            method,
        )
        if not self._is_island:
            _warn_of_all_reduce(net, self.world_size)
        self._known = set(tensors)
        self._paths = [name.split(".") for name in self._names]
        # The values as of the last exchange. Peers may still train a tensor that has been removed from this model.
        self._exchanged = {n: tensors[n].detach() for n in self._names}
        self._forms = {n: (t.shape, t.dtype) for n, t in self._exchanged.items()}
        self._staging = Staging([t.dtype for t in self._exchanged.values()], self._is_island)
        arrived = functools.partial(_report_arrival, self._loaded, self._number)
        self._streams = AsyncStaging(
            [t.dtype for t in self._exchanged.values()], arrived, self._is_island
        )
        self._frozen = FrozenWatch(self._net, self._frozen_names)
        self._hooks = LoadHooks(
            self._net, [tensors[n] for n in self._names], weakref.WeakMethod(self._report_load)
        )
        self._remove_hooks = weakref.finalize(self, self._hooks.remove)
        self.weights_loaded()

    @property
    def core(self) -> TorchCore:
        """The interface for the rest of the package. It is not part of the public API.

        :meta private:
        """
        return TorchCore(self)

    def update_send(self, loss: Any = 0.0) -> None:
        self._count_step()
        super().update_send(loss)
        self._warn_of_frozen(self._frozen.step())

    def final_merge(self, *, wait: float | None = None, leaving: bool = False) -> MergeResult:
        self._report_load()
        self._search()
        self._warn_of_frozen(self._frozen.changed())
        return super().final_merge(wait=wait, leaving=leaving)

    def weights_loaded(self) -> None:
        self._hooks.take()
        self._frozen.forget()
        self._search()
        super().weights_loaded()

    def state_dict(self) -> dict[str, str]:
        """Returns the state of this worker. Save it in the same checkpoint as the model and the optimizer.

        This method does not read or modify the model.
        """
        return {"worker": self._save_state()}

    def load_state_dict(self, state: dict[str, str]) -> None:
        """Restores the state of this worker from a checkpoint.

        Call it before the first step. If you call it later, for example to roll back, the worker keeps its current
        clock.

        Args:
            state: A dictionary returned by :meth:`state_dict`.
        """
        self._load_state(state["worker"])
        compare_neighbors(self, state["worker"])

    def _step(self, loss: Any, consumed: int, counted: int, tokens: int) -> StepState:
        self._count_step()
        step = super()._step(loss, consumed, counted, tokens)
        self._warn_of_frozen(self._frozen.step())
        return step

    def _after_merge(self, function: str) -> None:
        # The adapter has let go of the tensors, and the script may have converted or removed them since.
        tensors = self._tensors()
        if all(
            n in tensors and (tensors[n].shape, tensors[n].dtype) == form
            for n, form in self._forms.items()
        ):
            self._exchanged, self._seen = {n: tensors[n].detach() for n in self._names}, []
            self._search()
            super()._after_merge(function)

    def _unaveraged(self) -> dict[str, torch.Tensor]:
        """Returns the frozen parameters and the floating-point buffers that are not averaged, unless a pattern has left them out."""
        buffers = {
            plain_name(self._net, name): one
            for name, one in self._net.named_buffers()
            if one.is_floating_point()
        }
        frozen = {name: one for name, one in named_parameters(self._net) if not one.requires_grad}
        averaged = {*self._names, *self._averages.names}
        return {
            name: getattr(one, "_local_tensor", one)
            for name, one in {**buffers, **frozen}.items()
            if name not in averaged and self._accepts(name)
        }

    def _local_averages(self) -> list[torch.Tensor]:
        """Returns this rank's part of each tensor of the moving averages."""
        return [
            shard_of(tensor, True).values.data
            for name, tensor in self._tensors().items()
            if name in self._averages.names
        ]

    def _count_step(self) -> None:
        self._steps += 1
        if self._steps & (self._steps - 1) == 0 or self._steps % SEARCH_EVERY == 0:
            self._search()

    def _locate(self, index: int) -> torch.Tensor | None:
        """Returns the tensor that the model currently has under the name of an exchanged tensor."""
        get = self._averages.outside.get(self._names[index])
        return get() if get else find(self._net, self._paths[index])

    def _tensors(self) -> dict[str, torch.Tensor]:
        """Returns all current tensors of the model, including any that were replaced since the last call."""
        return {
            **named_tensors(self._net),
            **{name: get() for name, get in self._averages.outside.items()},
        }

    def _report_load(self) -> None:
        if self._hooks.take():
            self.weights_loaded()

    def _call(self, function: Any, *arguments: Any, **options: Any) -> Any:
        self._report_load()  # in case an exception interrupted a load_state_dict()
        return super()._call(function, *arguments, **options)

    def _read_loss(self, loss: Any, ends_step: bool) -> float:
        if not self._streams.is_active:
            return super()._read_loss(loss, ends_step)
        if ends_step:
            self._streams.end_step(loss)
        return (
            self._streams.loss
            if getattr(loss, "is_cuda", False)
            else super()._read_loss(loss, ends_step)
        )

    def _synchronize(self, request: Request) -> None:
        self._staging.synchronize()
        if request.wants_buffers and self._staging.devices:
            self._callback.set_buffers(
                *self._streams.offer(list(self._exchanged.values()), request.wants_buffers)
            )

    def _queue(self, request: Request) -> bool:
        self._staging.free()
        is_queued = self._streams.queue(
            self._tensors_of(request.ranges), request.ranges, request.ticket
        )
        if is_queued:
            self._callback.set_buffers(*self._streams.buffers(request.wants_buffers))
        else:
            self._search()  # releases our references to the model's old memory
        return is_queued

    def _tensors_of(self, ranges: Sequence[Range]) -> dict[int, torch.Tensor]:
        """Returns the current tensors for the given ranges."""
        indices = dict.fromkeys(r.tensor for r in ranges)
        if not all(map(self._is_as_found, indices)):
            self._search()
        tensors = {}
        for index in indices:
            name = self._names[index]
            if name in self._present:
                # An assignment to .data, as in net.to(), gives the same object other memory.
                self._exchanged[name] = self._present[name].detach()
            tensors[index] = self._exchanged[name]
        return tensors

    def _load(self, ranges: Sequence[Range]) -> None:
        for index, host in self._staging.load(self._tensors_of(ranges), ranges).items():
            self._memory[index] = Memory(host.data_ptr(), host.numel() * host.element_size())

    def _store(self, ranges: Sequence[Range]) -> None:
        self._staging.store(ranges)

    def _repair_optimizers(self) -> None:
        self._optimizers.repair()
        self._warn_of_unrepaired()

    def _warn_of_unrepaired(self) -> None:
        self._report(
            self._optimizers.unrepaired(),
            "Dpwa has restored the model after a NaN, but cannot repair the state of the optimizer %s, so the NaN may return "
            "in every step. If it does, restart this worker. If you use the adapter directly, create a new optimizer when "
            "UpdateResult.model_was_replaced is True.",
            "UnknownOptimizer",
        )

    def _free(self) -> None:
        self._remove_hooks()
        self._staging.free()
        self._streams.free()
        self._exchanged, self._present, self._found = {}, {}, []

    def _is_as_found(self, index: int) -> bool:
        """Returns whether the model still has the object and shape that the last scan found for a tensor."""
        tensor, (found, shape) = self._locate(index), self._found[index]
        return tensor is found and (tensor is None or tensor.shape == shape)

    def _search(self) -> None:
        """Scans the whole model for the exchanged tensors, and warns about tensors that are not averaged."""
        if not self._finalizer.alive:
            return
        tensors = self._tensors()
        seen = [(n, id(t), t.requires_grad, t.shape) for n, t in tensors.items()]
        if seen != self._seen:
            self._follow(tensors)
            self._seen = seen
        self._exchanged.update((n, t.detach()) for n, t in self._present.items())
        found = map(self._locate, range(len(self._names)))
        # If a model's tensor names differ from its attribute names, this forces a scan on every load.
        self._found = [
            (t if self._present.get(n, t) is t else object(), getattr(t, "shape", None))
            for n, t in zip(self._names, found)
        ]
        self._report(
            self._optimizers.weight_copies(),
            "The optimizer keeps a copy of the weights, which Dpwa does not average: %s. If it pulls the model towards that "
            "copy, as schedule-free optimizers do, it gradually undoes the averaging. Prefer an optimizer such as AdamW.",
            "OptimizerKeepsWeights",
        )

    def _follow(self, tensors: dict[str, torch.Tensor]) -> None:
        """Finds the tensors that were removed or changed, and warns once about each tensor that is no longer averaged."""
        gone = [n for n in self._names if n not in tensors]
        sharded = [n for n in self._names if n in tensors and self._problem_of_shards(tensors[n])]
        reshaped = [
            n for n in self._names if n in tensors and tensors[n].shape != self._exchanged[n].shape
        ]
        lost = {*gone, *sharded, *reshaped}
        self._present = {n: tensors[n] for n in self._names if n not in lost}
        self._report(
            sharded,
            "These parameters are sharded and cannot be averaged: %s. Each worker needs the whole model.",
            "ShardedParameters",
        )
        self._report(
            (n for n in self._frozen_names if n in tensors and tensors[n].requires_grad),
            "These parameters are trained but not averaged, because they were frozen when the worker was created: %s. Pass "
            "include_frozen=True to average them.",
            "UnfrozenParameters",
        )
        # A parameter that has been tied to another one is not removed.
        self._report(
            [f"{n} (removed)" for n in gone if not self._has_parameter(n)]
            + [f"{n} (shape changed)" for n in reshaped]
            + [
                f"{n} (new)"
                for n, t in tensors.items()
                if t.requires_grad and n not in self._known and self._accepts(n)
            ],
            "These tensors are not averaged, because the model has changed since the worker was created: %s. Finish building "
            "the model before you pass it to Dpwa.",
            "ModelHasChanged",
        )

    def _problem_of_shards(self, tensor: torch.Tensor) -> str | None:
        problem = "is sharded (FSDP or ZeRO-3), but each worker needs the whole model. Only an island with FSDP2 can shard it"
        return problem if _is_sharded(tensor) else None

    def _warn_of_frozen(self, changed: list[str]) -> None:
        self._report(
            changed,
            "These frozen parameters changed during training, but are not averaged: %s. To average them (for "
            "example, for an EMA), pass include_frozen=True. To keep them local and silence this warning, add them to "
            "`exclude`.",
            "FrozenParametersChange",
        )

    def _report(self, names: Iterable[str], message: str, event: str) -> None:
        """Warns once about each name. ``event`` becomes the record's ``event_name``, as in the engine's messages."""
        news = [name for name in names if name not in self._reported]
        self._reported.update(news)
        if news:
            LOGGER.warning(
                message,
                ", ".join(news[:5]) + (f" and {len(news) - 5} more" if len(news) > 5 else ""),
                extra={"event_name": event},
            )

    def _has_parameter(self, name: str) -> bool:
        return isinstance(find(self._net, name.split(".")), torch.nn.Parameter)


def describe_tensors(tensors: dict[str, torch.Tensor]) -> list[ModelTensor]:
    """Describes the tensors of a model that is not training."""
    return _with_metal_addresses(
        [
            _describe(n, t, False, False, "is sharded" if _is_sharded(t) else None)
            for n, t in tensors.items()
        ],
        tensors,
    )


def _report_arrival(engine: ctypes.CDLL, worker: int, ticket: int) -> None:
    if engine.dpwa_arrived(worker, ticket) not in (
        OK,
        STATE,
    ):  # STATE means that the worker has been closed
        raise RuntimeError(engine.dpwa_error().decode())


def _warn_of_all_reduce(nets: Any, workers: int) -> None:
    """Warns if DistributedDataParallel spans all workers. Using it within one of several machines is fine."""
    modules = (
        module
        for net in (nets if isinstance(nets, (list, tuple)) else [nets])
        for module in (net, getattr(net, "_orig_mod", None))
    )
    wrappers = [
        module
        for module in modules
        if isinstance(module, torch.nn.parallel.DistributedDataParallel)
    ]
    if workers > 1 and any(
        torch.distributed.get_world_size(wrapper.process_group) >= workers for wrapper in wrappers
    ):
        LOGGER.warning(
            "The model is wrapped in DistributedDataParallel over all %d workers, so each step waits for the slowest worker "
            "and averaging has no effect. Remove the wrapper. If a framework added it, call dpwa.init() first.",
            workers,
        )


def _is_sharded(tensor: torch.Tensor) -> bool:
    """Returns whether this process has only part of a tensor: a DTensor, or a parameter of FSDP1 or DeepSpeed ZeRO-3."""
    return any(
        hasattr(tensor, mark) for mark in ("to_local", "_is_flat_param", "_fsdp_flattened", "ds_id")
    )


def _with_metal_addresses(
    listed: list[ModelTensor], tensors: dict[str, torch.Tensor]
) -> list[ModelTensor]:
    """Gives each MPS storage its own terabyte of unused addresses.

    The engine detects tied tensors by address. On MPS, the address of a storage is that of a small Metal object, so a
    large tensor would appear to overlap its neighbors.
    """
    starts: dict[int, int] = {}

    def moved(one: ModelTensor) -> ModelTensor:
        tensor = tensors[one.name]
        if tensor.device.type != "mps" or not one.address:
            return one
        offset = int(tensor.storage_offset()) * tensor.element_size()
        return one._replace(
            address=starts.setdefault(one.address - offset, (1 << 62) + (len(starts) << 40))
            + offset
        )

    return [moved(one) for one in listed]


def _describe(
    name: str,
    tensor: torch.Tensor,
    is_average: bool,
    has_optimizer: bool,
    problem_of_shards: str | None,
) -> ModelTensor:
    kind = (
        MOVING_AVERAGE
        if is_average
        else PARAMETER
        if isinstance(tensor, torch.nn.Parameter)
        else BUFFER
    )
    problem = problem_of_shards or (
        "has no values (it is on the meta device)"
        if tensor.device.type == "meta"
        else "is sparse"
        if tensor.layout != torch.strided
        else None
    )
    strides, address = (
        (tensor.shape, 0)
        if problem or _is_sharded(tensor)
        else (tensor.stride(), tensor.data_ptr())
    )
    dtype = str(tensor.dtype).replace("torch.", "")
    if getattr(tensor, "quant_state", None) is not None:
        dtype = "uint8"  # bitsandbytes can pack 4-bit codes into a floating-point type, but their mean would be meaningless
    return ModelTensor(
        name,
        kind,
        dtype,
        tensor.shape,
        strides,
        address,
        not tensor.requires_grad,
        problem,
        has_optimizer,
    )
