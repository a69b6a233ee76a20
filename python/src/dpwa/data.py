"""Divides a ``DataLoader`` among the workers, and connects its batches to the plan of the run.

Programs use :func:`dpwa.join` instead. This module is for integrations whose framework iterates over the loader itself.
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

# Where the wrappers of accelerate and timm keep their DataLoader.
INNER = ("base_dataloader", "loader")


def divide(loader: Any, info: WorkerInfo, *, divide_data: bool | None = None, seed: int = 0) -> Any:
    """Returns a shallow copy of a loader that yields this worker's share. The loader itself stays as it is.

    :param divide_data: see :class:`dpwa.Training`
    :raises TypeError: the loader must be divided, but is no ``DataLoader``, or has a sampler for the ranks of an island that Dpwa does not
        know
    """
    island = _island.current()
    if island.size > 1 and divide_data is False:
        return loader  # the program divides the worker's own data among its ranks
    copy = object.__new__(type(loader)) if isinstance(_innermost(loader), DataLoader) else None
    if copy is None:
        if info.world_size > 1 and divide_data is not False:
            raise TypeError(f"Cannot divide a {type(loader).__name__} among the workers. Use a DataLoader, or divide the data yourself, by "
                            "the rank and the world size of dpwa.init(), and pass divide_data=False.")
        return loader

    # A DataLoader forbids setting its attributes, because it validates them only in its constructor.
    parts = vars(copy)
    parts.update({key: part.whole if isinstance(part, Part) else part for key, part in vars(loader).items()})
    if island.size > 1 and type(loader).__name__ == "DataLoaderDispatcher" and not isinstance(loader.dataset, IterableDataset):
        raise TypeError("In an island, every rank must read its own batches. Turn off dispatch_batches in accelerate's configuration.")
    if key := next((key for key in INNER if key in parts), None):
        parts[key] = divide(parts[key], info, divide_data=divide_data, seed=seed)
        return copy

    parts["_iterator"] = None  # that of persistent workers keeps its sampler
    key = "dataset" if isinstance(copy.dataset, IterableDataset) else "sampler" if copy.batch_sampler is None else "batch_sampler"
    whole = parts[key]
    is_indexed = key != "dataset" and bool(length_of(whole))
    if is_indexed and island.size > 1:
        if divide_data is None and not sizes_of(whole) and not hasattr(whole, "num_processes"):
            LOGGER.warning("The loader has no DistributedSampler, so Dpwa assumes that every rank has all data, and divides them. If each "
                           "rank has only a part, the rest is never read: pass all data. Otherwise, divide_data=True ends this warning.")
        whole = undivided(whole, island.size)
    is_own = bool(sizes_of(whole) - {island.size}) if divide_data is None else not divide_data
    if is_indexed:
        parts[key] = Share(whole, info, island, seed, is_own)
    elif info.world_size > 1 and not is_own:
        # A stream that samples at random differs between the ranks of an island by their seeds.
        seeds = island.gather("divide a stream", torch.initial_seed() % 2 ** 32)
        parts[key] = _divide_stream(whole, info, seed + 10_007 * (seeds[island.rank] - seeds[0]))
    return copy


def length_of(loader: Any) -> int | None:
    """Returns the number of batches; None if that is unknown."""
    try:
        return len(loader)
    except TypeError:
        return None


def share_of(loader: Any) -> Share | None:
    """Returns the sampler of a divided loader if the engine can choose its samples."""
    part = _part_of(loader)
    return part if isinstance(part, Share) else None


class Feed:
    """Tells the engine which batches the program trains on.

    Call :meth:`begin_pass` before each iteration over the loader, and :meth:`consume` for each batch that reaches the model, because
    loaders prefetch. The engine then chooses the samples. If it cannot, as in a stream, each step is only counted.

    :param loader: a result of :func:`divide`; None if the program chooses its samples
    :param epochs: the length of the training; None if that is given in steps
    :param accumulation: the number of batches in each optimizer step
    :param is_own: whether each worker has its own data
    :param is_read_fully: False if a pass ends before the loader does, so that each worker must read a fixed share
    :param steps_after_pass: whether the last batch of a pass ends a step, even if that has fewer batches than the others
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
        """Lets the engine choose the batches of the next pass. What earlier passes have prefetched is drawn again."""
        self.has_begun_pass, self._batches = True, 0
        if isinstance(part := _part_of(self.loader), StreamShare):
            part.begin_pass()
        if self.draws and self._worker and self._share is not None:
            self._worker._discard(self._take_consumed(), including_consumed=False)
            self._share.next_pass = self._draw

    def consume(self) -> None:
        """Notes that the present step trains on the next batch of the pass."""
        if self.draws and self._share is not None:
            self.has_consumed, self._batches = True, self._batches + 1
            self._consumed += self._batches % self._share.repeats == 0

    def forget(self) -> None:
        """Notes that the batches since the last step were not trained on. A new pass must follow."""
        if self._worker:
            self._worker._discard(self._take_consumed(), including_consumed=True)
        self.has_consumed = False

    def _create_plan(self, steps: int, world_size: int, saved_data: int | None) -> Plan:
        """Returns the plan for a training of so many steps per worker. ``saved_data`` is the kind of data in the checkpoint."""
        share, epochs, inner = self._share, self.epochs, _innermost(self.loader)
        # A worker that trains alone leaves its loader as it is, unless it has several ranks or continues the ledger of several workers.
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
        """Returns a hash of the samples that the workers divide; 0 if they do not."""
        if isinstance(part := _part_of(self.loader), StreamShare):
            return part.order_hash()
        return self._hash_of(self._share) if self._plan.data == DIVIDED and self._share is not None else 0

    def _describe(self) -> str:
        """Describes the samples that the ranks of an island divide, to end a sentence."""
        return "" if self._share is None else f" on {self._share.samples} samples (hash {self._hash_of(self._share):08x})"

    def _hash_of(self, share: Share) -> int:
        subset = getattr(_innermost(self.loader).dataset, "indices", ())
        indices = [int(index) for index in subset[:INSPECTED]] if hasattr(subset, "__getitem__") else []
        return zlib.crc32(repr(indices).encode(), share.order_hash())

    def _begin(self, worker: Worker, plan: Plan) -> None:
        worker._begin_plan(plan)
        self._worker, self._plan = worker, plan

    def _end_step(self) -> tuple[int, int]:
        """Returns the drawn batches of the step, and the samples that the program has chosen itself."""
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
