"""Shards a ``DataLoader`` among the workers, and connects its batches to the plan of the run.

This module is for integrations with frameworks that iterate over the loader themselves. Training scripts use
:func:`dpwa.join`.
"""
from __future__ import annotations

import math
import zlib
from typing import Any

import torch
from torch.utils.data import DataLoader, IterableDataset

from . import _island
from ._native.engine import LOGGER
from ._native.library import COUNTED, DIVIDED, EPOCHS, OWN_DATA, STEPS, Plan
from ._rank_samplers import replace, sizes_of, undivided
from ._samplers import INSPECTED, Part, Share, SizedStreamShare, StreamShare
from .launch import WorkerInfo
from .worker import Drawn, Worker

# The attributes in which the wrappers of accelerate and timm keep their DataLoader.
INNER = ("base_dataloader", "loader")


def divide(loader: Any, info: WorkerInfo, *, divide_data: bool | None = None, seed: int = 0) -> Any:
    """Returns a shallow copy of a loader that yields this worker's share of the data. The original is not modified.

    Args:
        loader (DataLoader): A ``DataLoader`` over the whole dataset, or a wrapper of one from accelerate or timm.
        info: The rank and world size of this worker.
        divide_data: Whether to shard the data; see :class:`dpwa.Training`.
        seed: The seed for shuffling.

    Raises:
        TypeError: If the loader must be sharded but is not a ``DataLoader``, or if its sampler shards among the ranks
            of an island in a way that Dpwa does not recognize.
    """
    island = _island.current()
    if island.size > 1 and divide_data is False:
        return loader  # the script shards the worker's own dataset among its ranks
    copy = object.__new__(type(loader)) if isinstance(_innermost(loader), DataLoader) else None
    if copy is None:
        if info.world_size > 1 and divide_data is not False:
            raise TypeError(f"Cannot shard a {type(loader).__name__} among the workers. Use a DataLoader, or shard the data yourself "
                            "with the rank and world size from dpwa.init(), and pass divide_data=False.")
        return loader

    # A DataLoader forbids setting its attributes, because it validates them only in its constructor.
    parts = vars(copy)
    parts.update({key: part.whole if isinstance(part, Part) else part for key, part in vars(loader).items()})
    if island.size > 1 and type(loader).__name__ == "DataLoaderDispatcher" and not isinstance(loader.dataset, IterableDataset):
        raise TypeError("dispatch_batches=True is not supported when several ranks form one Dpwa worker (an island). Pass "
                        "dataloader_config=DataLoaderConfiguration(dispatch_batches=False) to Accelerator, or "
                        "accelerator_config={'dispatch_batches': False} to TrainingArguments.")
    if key := next((key for key in INNER if key in parts), None):
        parts[key] = divide(parts[key], info, divide_data=divide_data, seed=seed)
        return copy

    parts["_iterator"] = None  # with persistent_workers, the old iterator would keep the old sampler
    key = "dataset" if isinstance(copy.dataset, IterableDataset) else "sampler" if copy.batch_sampler is None else "batch_sampler"
    whole = parts[key]
    is_indexed = key != "dataset" and bool(length_of(whole))
    if is_indexed and island.size > 1:
        if divide_data is None and not sizes_of(whole) and not hasattr(whole, "num_processes"):
            LOGGER.warning("The loader has no DistributedSampler, so Dpwa assumes that every rank has the whole dataset and divides "
                           "it. If each rank has only a shard, most samples will never be read, so pass the whole dataset. Pass "
                           "divide_data=True to silence this warning.")
        whole = undivided(whole, island.size)
    is_own = bool(sizes_of(whole) - {island.size}) if divide_data is None else not divide_data
    if is_indexed:
        parts[key] = Share(whole, info, island, seed, is_own)
    elif info.world_size > 1 and not is_own:
        # The ranks of an island rely on different seeds to get different samples from a random stream.
        seeds = island.gather("divide a stream", torch.initial_seed() % 2 ** 32)
        parts[key] = _divide_stream(whole, info, seed + 10_007 * (seeds[island.rank] - seeds[0]))
    return copy


def length_of(loader: Any) -> int | None:
    """Returns the number of batches, or ``None`` if it is unknown."""
    try:
        return len(loader)
    except TypeError:
        return None


def share_of(loader: Any) -> Share | None:
    """Returns the sampler of a divided loader if the engine can choose its samples."""
    part = _part_of(loader)
    return part if isinstance(part, Share) else None


class Feed:
    """Tells the engine which batches the script trains on. Pass it as the ``loader`` of a :class:`dpwa.Training`.

    Call :meth:`begin_pass` before each iteration over the loader. Because loaders prefetch, also call :meth:`consume`
    for each batch that reaches the model. The engine then chooses the samples. Where it cannot, as with an
    ``IterableDataset``, it only counts steps.

    Args:
        loader (DataLoader): A loader returned by :func:`dpwa.data.divide`, or ``None`` if the script chooses its own
            samples.
        epochs: The length of the run in epochs, or ``None`` if it is given in steps.
        accumulation: The number of batches per optimizer step.
        is_own: Whether each worker has its own dataset.
        is_read_fully: ``False`` if a pass ends before the loader is exhausted. Each worker then reads a fixed shard.
        steps_after_pass: Whether the last batch of a pass triggers an optimizer step even if the accumulation is
            incomplete.
    """

    def __init__(self, loader: Any = None, *, epochs: float | None = None, accumulation: int = 1, is_own: bool = False,
                 is_read_fully: bool = True, steps_after_pass: bool = True) -> None:
        self.loader, self.epochs, self.accumulation = loader, epochs, accumulation
        self.draws = False  #: whether the engine chooses the samples
        self.has_consumed = False  #: whether a batch has been consumed since the last step
        self.has_begun_pass = False
        self._share = share_of(loader) if is_read_fully else None
        self._is_own = is_own or (self._share is not None and self._share.is_own)
        self._steps_after_pass, self._ranks = steps_after_pass, _island.current().size
        self._worker: Worker | None = None
        self._plan = Plan(COUNTED, STEPS, 0, 0, 0)
        self._consumed = self._batches = 0

    def begin_pass(self) -> None:
        """Starts a pass over the loader. Samples that an earlier pass prefetched but did not consume are drawn again."""
        self.has_begun_pass, self._batches = True, 0
        if isinstance(part := _part_of(self.loader), StreamShare):
            part.begin_pass()
        if self.draws and self._worker and self._share is not None:
            self._worker._discard(self._take_consumed(), including_consumed=False)
            self._share.next_pass = self._draw

    def consume(self) -> None:
        """Records that the current step trains on the next batch of the pass."""
        if self.draws and self._share is not None:
            self.has_consumed, self._batches = True, self._batches + 1
            self._consumed += self._batches % self._share.repeats == 0

    def forget(self) -> None:
        """Records that the model did not train on the batches since the last step. Call :meth:`begin_pass` next."""
        if self._worker:
            self._worker._discard(self._take_consumed(), including_consumed=True)
        self.has_consumed = False

    def _create_plan(self, steps: int, world_size: int, saved_data: int | None) -> Plan:
        """Returns the plan for ``steps`` steps per worker. ``saved_data`` is the ``dpwa_data`` value in the checkpoint."""
        share, epochs, inner = self._share, self.epochs, _innermost(self.loader)
        # A single worker uses its loader unchanged, unless it is an island or resumes a run that had several workers.
        is_common = world_size > 1 or self._ranks > 1 or saved_data == DIVIDED
        self.draws = share is not None and (world_size > 1 and epochs is not None if self._is_own else is_common)
        size = share.samples_per_batch if share is not None else 1 if inner is None else _batch_size(inner) * self._ranks
        data = OWN_DATA if self._is_own and epochs is not None else DIVIDED if self.draws else COUNTED
        plan = Plan(data, STEPS if epochs is None else EPOCHS, steps if epochs is None else epochs, 0, size * self.accumulation)
        if self.draws and share is not None:
            plan.samples, plan.seed = share.samples, share.seed
            plan.prefetch = math.ceil(inner.num_workers * (inner.prefetch_factor or 0) / self.accumulation)
            if share.repeats > 1:
                plan.batch = max(1, self.accumulation // share.repeats)
                plan.length = epochs or math.ceil(steps * self.accumulation / share.repeats / plan.batch)
            elif epochs is None and self._steps_after_pass:
                plan.batch = round(size * len(share) / math.ceil(len(share) / self.accumulation))
        elif epochs is not None:
            plan.samples = max(1, round(steps / epochs)) * plan.batch
        return plan

    def _order_hash(self) -> int:
        """Returns a hash of the samples that the workers shard, or 0 if they do not shard any."""
        if isinstance(part := _part_of(self.loader), StreamShare):
            return part.order_hash()
        return self._hash_of(self._share) if self._plan.data == DIVIDED and self._share is not None else 0

    def _describe(self) -> str:
        """Describes the samples that the ranks of an island shard, as the end of a sentence."""
        return "" if self._share is None else f" on {self._share.samples} samples (hash {self._hash_of(self._share):08x})"

    def _hash_of(self, share: Share) -> int:
        subset = getattr(_innermost(self.loader).dataset, "indices", ())
        indices = [int(index) for index in subset[:INSPECTED]] if hasattr(subset, "__getitem__") else []
        return zlib.crc32(repr(indices).encode(), share.order_hash())

    def _begin(self, worker: Worker, plan: Plan) -> None:
        worker._begin_plan(plan)
        self._worker, self._plan = worker, plan

    def _end_step(self) -> tuple[int, int]:
        """Returns the number of drawn batches in this step, and the number of samples that the script chose itself."""
        self.has_consumed = False
        return self._take_consumed(), 0 if self.draws else self._plan.batch

    def _end(self) -> None:
        self._worker, self.draws = None, False

    def _take_consumed(self) -> int:
        consumed, self._consumed = self._consumed, 0
        return consumed

    def _draw(self, count: int) -> Drawn | None:
        return self._worker._draw(count)._replace(samples=self._plan.samples) if self._worker else None


def _innermost(loader: Any) -> Any:
    parts = getattr(loader, "__dict__", {})
    return next((_innermost(parts[key]) for key in INNER if key in parts), loader)


def _part_of(loader: Any) -> Part | None:
    parts = getattr(_innermost(loader), "__dict__", {})
    inside_shard = getattr(parts.get("dataset"), "__dict__", {}).get("dataset")
    return next((part for part in (*parts.values(), inside_shard) if isinstance(part, Part)), None)


def _divide_stream(whole: Any, info: WorkerInfo, seed: int) -> Any:
    # Islands may differ in size, so the workers divide the stream before accelerate divides it among the ranks.
    if type(whole).__name__ == "IterableDatasetShard":
        return replace(whole, dataset=_divide_stream(getattr(whole.dataset, "whole", whole.dataset), info, seed))
    return (StreamShare if length_of(whole) is None else SizedStreamShare)(whole, info, seed)


def _batch_size(loader: Any) -> int:
    size = getattr(loader, "batch_size", None)
    return size if isinstance(size, int) and size > 0 else 1
