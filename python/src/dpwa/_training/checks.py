"""Checks the first steps of a run for mistakes that would otherwise go unnoticed."""

from __future__ import annotations

import cmath
import zlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Callable

import torch

from .._native.abi import Fingerprint, Hashes
from ..adapters._changes import Hook
from ..adapters.pytorch import DpwaPyTorchAdapter
from ..data import Feed
from ..data._hashes import Fields, StableHash, fields_of, stable_hash
from . import fingerprints

# The frozen tensors are read before the first step and after this one. Those that have changed by then are meant to.
FROZEN_STEP = 2

# The number of elements of each input that are hashed.
HASHED = 4096

# The number of gradients that are hashed if no input is seen. Some may be zero, because layers are often initialized to zero.
HASHED_GRADIENTS = 32


class Comparison:
    """Gives the engine the hashes by which the workers compare their batches, their data and their frozen tensors."""

    def __init__(
        self, worker: DpwaPyTorchAdapter, feed: Feed, models: Sequence[torch.nn.Module]
    ) -> None:
        self._worker, self._feed, self._steps = worker, feed, 0
        self._hashes = Hashes()
        self._frozen: Fields = {}
        self._fingerprints: list[Fingerprint] = []
        self._is_active = False
        self.batches = FirstBatches(models, lambda digest: self._publish(first_batches=digest))

    def describe(self, optimizers: Sequence[torch.optim.Optimizer]) -> None:
        """Samples the experiment as it is now. Call it before the worker enters the run."""
        weights = fingerprints.of_weights(
            self._worker.core.unaveraged(), self._worker.core.exchanged.values()
        )
        settings = [
            *fingerprints.of_optimizers(optimizers),
            *fingerprints.of_adapters(self._worker.core.net),
        ]
        self._set_fingerprints([*settings, *weights, *fingerprints.of_batch(self._feed)])
        content = self._feed.sample()
        self._is_active = True
        self._publish(content_parts=content.parts, content=content.values)

    def begin(self) -> None:
        order, content = self._feed.hashes()
        self._frozen, self._is_active = self._read_frozen(), True
        self._publish(order=order, content_parts=content.parts, content=content.values)

    def stepped(self) -> None:
        self._steps += 1
        self.batches.stepped()
        if self._steps == FROZEN_STEP:
            now = self._read_frozen()
            changed = {
                key[0].partition(" (")[0].encode() for key, _ in now.items() - self._frozen.items()
            }
            self._set_fingerprints([one for one in self._fingerprints if one.name not in changed])
            frozen: StableHash = stable_hash([self._frozen], [now])
            self._publish(frozen_parts=frozen.parts, frozen=frozen.values)
        if self._hashes.content_parts and self._feed.has_stream_differed():
            self._publish(content_parts=0, content=0)

    def end(self) -> None:
        self._is_active = False
        self.batches.remove()

    def _read_frozen(self) -> Fields:
        # The shape belongs to the name, because the shards of islands and the caches of a model may differ in size.
        return fields_of(
            {
                f"{name} {tuple(tensor.shape)}": tensor
                for name, tensor in self._worker.core.unaveraged().items()
            }
        )

    def _set_fingerprints(self, fingerprints: list[Fingerprint]) -> None:
        self._fingerprints = fingerprints
        self._worker.core.set_fingerprints(fingerprints)

    def _publish(self, **hashes: int) -> None:
        for name, value in hashes.items():
            setattr(self._hashes, name, value)
        if self._is_active:
            self._worker.core.describe_data(self._hashes)


class FirstBatches:
    """Hashes the first two batches, so that workers can detect that they train on the same data.

    Args:
        models: The models, or none if this worker has no peers.
        report: Receives the hash. It is not called if it sees two equal batches, as in full-batch training.
    """

    def __init__(self, models: Sequence[torch.nn.Module], report: Callable[[int], None]) -> None:
        self._report: Callable[[int], None] | None = report if models else None
        self._hashes: list[int] = []
        self._has_loader = False
        self._models = models
        self._hooks = [
            torch.nn.Module.register_forward_pre_hook(model, Hook(self._forward), with_kwargs=True)
            for model in models
        ]

    def observe(self, batch: Any) -> None:
        """Records a batch from the loader. It is more reliable than the model's inputs, which may be randomly augmented."""
        self._has_loader = True
        self._add(batch)

    def stepped(self) -> None:
        """Removes the forward hooks once they are no longer needed. A hook cannot remove itself while it runs."""
        if self._report is not None and not self._hashes:
            self._report_gradients(self._report)
        if self._report is None or self._has_loader:
            self.remove()

    def remove(self) -> None:
        while self._hooks:
            self._hooks.pop().remove()

    def _forward(self, model: torch.nn.Module, arguments: Any, options: Any) -> None:
        if (
            not (torch.compiler.is_compiling() or self._has_loader)
            and model.training
            and torch.is_grad_enabled()
        ):
            self._add((arguments, options))

    def _report_gradients(self, report: Callable[[int], None]) -> None:
        """Hashes the first gradients instead of a batch, which torch.compile hides. Equal weights and batches give equal gradients."""
        gradients = [
            one.grad for model in self._models for one in model.parameters() if one.grad is not None
        ]
        values = list(_values_in(gradients[-HASHED_GRADIENTS:]))
        if any(any(part) and all(map(cmath.isfinite, part)) for part in values):
            report(hash_of(values))
        self._report = None

    def _add(self, batch: Any) -> None:
        if self._report is None:
            return
        self._hashes.append(hash_of(batch))
        if len(self._hashes) == 2:
            if self._hashes[0] != self._hashes[1]:
                self._report(zlib.crc32(repr(self._hashes).encode()))
            self._report = None


def hash_of(batch: Any) -> int:
    """Returns a hash of the tensors, numbers and strings in a sample or a batch."""
    return zlib.crc32(repr(list(_values_in(batch))).encode())


def _values_in(batch: Any) -> Iterator[Any]:
    if isinstance(batch, torch.Tensor):
        if (
            type(batch) is torch.Tensor
            and batch.layout == torch.strided
            and not (batch.is_meta or batch.is_nested)
        ):
            yield batch.detach().flatten()[:: 1 + batch.numel() // HASHED].tolist()
    elif isinstance(batch, (Mapping, list, tuple)):
        for part in batch.values() if isinstance(batch, Mapping) else batch:
            yield from _values_in(part)
    elif hasattr(batch, "__array_interface__") and hasattr(batch, "tobytes"):
        yield batch.tobytes()[:HASHED] if str(getattr(batch, "dtype", "")) != "object" else None
    elif isinstance(batch, (str, bytes, int, float)):
        yield batch
