"""Checks the first steps of a run for mistakes that would otherwise go unnoticed."""

from __future__ import annotations

import cmath
import zlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Callable

import torch

from .._adapters.changes import Hook
from .._data import DataHashes, Feed, sample_fields
from .._data.hashes import Fields, fields_of, stable_hash
from .._native.abi import Hashes
from ..adapters.pytorch import DpwaPyTorchAdapter
from . import fingerprints
from .recipe import Recipe

# The frozen tensors are read before the first step and after this one. Those that have changed by
# then are meant to.
FROZEN_STEP = 2

# The number of elements of each input that are hashed.
HASHED = 4096

# The number of gradients that are hashed if no input is seen. Some may be zero, because layers are
# often initialized to zero.
HASHED_GRADIENTS = 32


class ConsistencyChecks:
    """Lets the workers notice that they are not training the same experiment.

    Workers with different datasets or base models would train without an error, and so would
    workers that all read the same batches. This class only takes samples and hashes. The engine
    gossips them, compares them, and warns or rejects a worker.

    Args:
        models: The models whose inputs are hashed; empty if this worker has no peers.
    """

    def __init__(
        self, worker: DpwaPyTorchAdapter, feed: Feed, models: Sequence[torch.nn.Module]
    ) -> None:
        self._engine = worker.core
        self._feed = feed
        self._data = DataHashes(feed)
        self._steps = 0
        self._optimizers: Sequence[torch.optim.Optimizer] = ()
        self._hashes = Hashes()
        self._frozen_at_start: Fields = {}
        self._is_active = False
        self.batches = FirstBatches(models, lambda digest: self._publish(first_batches=digest))

    def describe_experiment(
        self, recipe: Recipe, frozen_models: Mapping[str, torch.nn.Module]
    ) -> None:
        """Samples the experiment as it is now. Call it before the worker enters the run."""
        engine = self._engine
        self._optimizers = recipe.optimizers
        engine.set_fingerprints(
            [
                *fingerprints.of_optimizers(recipe.optimizers, is_resumed=recipe.steps_done > 0),
                *fingerprints.of_foreign_optimizer(recipe),
                *fingerprints.of_options(recipe, self._feed),
                *fingerprints.of_lora(engine.net),
                fingerprints.of_batch(self._feed),
                *engine.base_fingerprints(),
                *fingerprints.of_frozen_models(frozen_models, engine.net),
            ]
        )
        # Augmentations may change with the progress, as YOLO's mosaic ends before the last epochs.
        is_resumed = recipe.steps_done > 0 or any(map(fingerprints.has_trained, recipe.optimizers))
        fields = [one for one in sample_fields(self._feed) if not (is_resumed and one.is_random)]
        engine.set_samples([field.to_native() for field in fields])

    def begin(self) -> None:
        """Publishes the hashes that depend on the plan. Call it before the first step."""
        order = self._data.order()
        content = self._data.content()
        self._frozen_at_start = self._read_frozen()
        self._is_active = True
        self._publish(order=order, content_parts=content.parts, content=content.values)

    def stepped(self) -> None:
        self._steps += 1
        if self._steps == 1:
            fingerprints.stepped_optimizers.update(self._optimizers)
        self.batches.stepped()
        if self._steps == FROZEN_STEP:
            self._publish_frozen()
        # A stream that differs between two reads cannot be compared, so its hash is withdrawn.
        if self._hashes.content_parts and self._data.has_stream_differed():
            self._publish(content_parts=0, content=0)

    def end(self) -> None:
        self._is_active = False
        self.batches.remove()

    def _publish_frozen(self) -> None:
        """Publishes a hash of the tensors that are not averaged, and have stayed constant."""
        frozen = stable_hash([self._frozen_at_start], [self._read_frozen()])
        self._publish(frozen_parts=frozen.parts, frozen=frozen.values)

    def _read_frozen(self) -> Fields:
        # The shards of islands and the caches of a model may differ in size between workers. With
        # the shape in the name, only tensors of equal size are compared.
        tensors = self._engine.unaveraged()
        return fields_of({f"{name} {tuple(one.shape)}": one for name, one in tensors.items()})

    def _publish(self, **hashes: int) -> None:
        """Sets fields of ``dpwa_hashes``, and keeps the others."""
        for name, value in hashes.items():
            setattr(self._hashes, name, value)
        if self._is_active:
            self._engine.describe_data(self._hashes)


class FirstBatches:
    """Hashes the first two batches, so that workers can detect that they train on the same data.

    Args:
        models: The models, or none if this worker has no peers.
        report: Receives the hash. It is not called if it sees two equal batches, as in full-batch
            training.
    """

    def __init__(self, models: Sequence[torch.nn.Module], report: Callable[[int], None]) -> None:
        #: ``None`` once there is nothing left to report.
        self._report: Callable[[int], None] | None = report if models else None
        self._hashes: list[int] = []
        self._has_loader = False
        self._models = models
        self._hooks = [
            torch.nn.Module.register_forward_pre_hook(model, Hook(self._forward), with_kwargs=True)
            for model in models
        ]

    def observe(self, batch: object) -> None:
        """Records a batch from the loader, in place of the inputs, which may be augmented."""
        self._has_loader = True
        self._add(batch)

    def stepped(self) -> None:
        """Removes the forward hooks when they are done. A running hook cannot remove itself."""
        if self._report is not None and not self._hashes:
            self._report_gradients(self._report)
        if self._report is None or self._has_loader:
            self.remove()

    def remove(self) -> None:
        while self._hooks:
            self._hooks.pop().remove()

    def _forward(self, model: torch.nn.Module, arguments: object, options: object) -> None:
        if torch.compiler.is_compiling() or self._has_loader:
            return
        if model.training and torch.is_grad_enabled():
            self._add((arguments, options))

    def _report_gradients(self, report: Callable[[int], None]) -> None:
        """Hashes the first gradients, because torch.compile has hidden the batch.

        All workers start from equal weights, so equal gradients mean equal batches.
        """
        gradients = [
            one.grad for model in self._models for one in model.parameters() if one.grad is not None
        ]
        values = list(_values_in(gradients[-HASHED_GRADIENTS:]))
        if any(any(part) and all(map(cmath.isfinite, part)) for part in values):
            report(hash_of(values))
        self._report = None

    def _add(self, batch: object) -> None:
        if self._report is None:
            return
        self._hashes.append(hash_of(batch))
        if len(self._hashes) == 2:
            if self._hashes[0] != self._hashes[1]:
                self._report(zlib.crc32(repr(self._hashes).encode()))
            self._report = None


def hash_of(batch: object) -> int:
    """Returns a hash of the tensors, numbers and strings in a sample or a batch."""
    return zlib.crc32(repr(list(_values_in(batch))).encode())


def _values_in(batch: object) -> Iterator[Any]:
    if isinstance(batch, torch.Tensor):
        if _is_readable(batch):
            stride = 1 + batch.numel() // HASHED
            yield batch.detach().flatten()[::stride].tolist()
    elif isinstance(batch, Mapping):
        yield from _values_in(list(batch.values()))
    elif isinstance(batch, (list, tuple)):
        for part in batch:
            yield from _values_in(part)
    elif hasattr(batch, "__array_interface__") and hasattr(batch, "tobytes"):
        # The bytes of an array of objects are addresses, which differ between processes.
        has_objects = str(getattr(batch, "dtype", "")) == "object"
        yield None if has_objects else batch.tobytes()[:HASHED]
    elif isinstance(batch, (str, bytes, int, float)):
        yield batch


def _is_readable(tensor: torch.Tensor) -> bool:
    """Returns whether a tensor is an ordinary, dense one that has values."""
    if type(tensor) is not torch.Tensor:
        return False
    return tensor.layout == torch.strided and not (tensor.is_meta or tensor.is_nested)
