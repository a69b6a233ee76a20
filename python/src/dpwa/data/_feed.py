"""Connects the batches of a loader to the plan of the run."""

from __future__ import annotations

import collections
import contextlib
import itertools
import math
import zlib
from collections.abc import Sequence
from typing import Any

from torch.utils.data import DataLoader

from .._native.abi import COUNTED, DIVIDED, EPOCHS, OWN_DATA, STEPS, STREAM, Plan
from .._native.engine import LOGGER
from .._native.library import create_plan
from .._process.identity import WorkerInfo
from .._process.randomness import Generators
from .._worker.core import Drawn
from ..islands._group import current_island
from ..worker import Worker
from ._hashes import SPREAD, StableHash, combined, fields_of, stable_hash
from ._loaders import divide, innermost, install, length_of, processes_of, share_of
from ._orders import INSPECTED, ComputedOrder, layers_of
from ._streams import StreamOrder

# The number of samples that the workers compare. It finds a change in a tenth of the dataset 97 times in 100.
COMPARED = 32


class Feed:
    """Tells the engine which batches the script trains on.

    Call :meth:`begin_pass` before each iteration over the loader. Because loaders prefetch, also call :meth:`consume`
    for each batch that reaches the model. The engine then chooses the samples. Where it cannot, as with a stream that
    only this worker has, it only counts steps.

    Args:
        loader (DataLoader): A loader returned by :func:`dpwa.data.divide`, or ``None`` if the script chooses its own
            samples.
        epochs: The length of the run in epochs, or ``None`` if it is given in steps.
        accumulation: The number of batches per optimizer step.
        is_own: Whether the script has said that each worker has its own dataset.
        is_read_fully: ``False`` if a pass ends before the loader is exhausted. Each worker then reads a fixed shard.
        steps_after_pass: Whether the last batch of a pass triggers an optimizer step even if the accumulation is
            incomplete.
        steps_per_epoch: The number of global steps in an epoch, or ``None`` if the loader has no length.
        whole: The script's loader over the whole dataset, if it has called :func:`dpwa.join`.
        split: The number of steps, of any workers, into which a framework divides the ``accumulation``.
        is_on_policy: Whether the model generates its own data, so that its loss has no trend to follow.
        parts: The loaders of a framework, for the hash of data whose samples the engine does not choose.
    """

    def __init__(
        self,
        loader: Any = None,
        *,
        epochs: float | None = None,
        accumulation: int = 1,
        is_own: bool = False,
        is_read_fully: bool = True,
        steps_after_pass: bool = True,
        steps_per_epoch: int | None = None,
        whole: Any = None,
        split: int = 1,
        is_on_policy: bool = False,
        parts: Sequence[Any] = (),
    ) -> None:
        self.whole, self.is_own, self.split, self.is_on_policy = whole, is_own, split, is_on_policy
        self.loader, self.epochs, self.accumulation, self.steps_per_epoch = (
            loader,
            epochs,
            accumulation // split,
            steps_per_epoch,
        )
        self.workers_per_step = (
            0.0  #: the steps of any workers that count as one global step, or 0 for the world size
        )
        self.draws = False  #: whether the engine chooses the samples
        self.has_consumed = False  #: whether a batch has been consumed since the last step
        self.has_begun_pass = False
        self.held: list[Any] = []  #: the batches that wait for the end of the script's pass
        self._are_last: collections.deque[bool] = (
            collections.deque()
        )  #: for each prefetched batch, whether it must end a pass
        self._share = share_of(loader) if is_read_fully else None
        self._stream = (
            order if isinstance(order := self._share and self._share.order, StreamOrder) else None
        )
        self._has_own_data = is_own or (self._share is not None and self._share.is_own)
        self._steps_after_pass, self._island = steps_after_pass, current_island()
        self._worker: Worker | None = None
        self._plan = create_plan(COUNTED, STEPS, 0, 0, 0)
        self.parts = [] if self._share else [Feed(one, is_own=is_own) for one in parts]
        self._content = StableHash()
        self._consumed = self._batches = self._in_step = 0
        self._has_drawn = self._is_exhausted = False

    @property
    def is_common_stream(self) -> bool:
        """Whether the workers divide a stream, so that the run has epochs even if the loader has no length."""
        return self._stream is not None

    @property
    def has_epochs(self) -> bool:
        return self.steps_per_epoch is not None or (self.is_common_stream and self.draws)

    def begin_pass(self) -> None:
        """Starts a pass over the loader. Samples that an earlier pass prefetched but did not consume are drawn again."""
        self.has_begun_pass, self._batches = True, 0
        self._are_last.clear()
        if self.draws and self._worker and self._share:
            self._worker.core.discard(self._take_consumed(), including_consumed=False)
            self._share.next_pass = self

    def consume(self) -> bool:
        """Records that the current step trains on the next batch of the pass. Returns whether it is the last of an epoch, and may be short.

        Raises:
            TypeError: If the loader has produced the batch without Dpwa's sampler.
        """
        if not (self.draws and self._share):
            return False
        if not self._has_drawn and self._reads:
            raise TypeError(
                f"The batches of this {type(self.loader).__name__} do not come from Dpwa's sampler, so every worker would "
                "train on the whole dataset. Use a loader that reads its batch_sampler anew in each iteration, or shard the "
                "data yourself and pass divide_data=False."
            )
        self.has_consumed, self._batches = True, self._batches + 1
        self._consumed += self._batches % self._share.order.repeats == 0
        self._in_step += 1
        return bool(self._are_last) and self._are_last.popleft()

    def skip(self, batches: int = 1, is_held: bool = False) -> None:
        """Records that the current step does not train on some consumed batches. A negative number takes that back."""
        self._in_step -= batches
        if self.draws and self._worker and self._share:
            self._worker.core.skip(
                int(batches / self._share.order.repeats) * self._share.samples_per_batch,
                is_held,
            )

    def release(self) -> list[Any]:
        """Returns a held batch often enough to fill a step, so that the pass ends with one."""
        self.skip(-1, is_held=True)
        self.has_consumed = True
        return [self.held.pop()] * self.accumulation

    def forget(self) -> None:
        """Records that the model did not train on the batches since the last step. Call :meth:`begin_pass` next."""
        if self._worker:
            self._worker.core.discard(self._take_consumed(), including_consumed=True)
        self.has_consumed, self._in_step, self.held = False, 0, []

    @property
    def _is_dispatched(self) -> bool:
        """Whether only an island's rank 0 reads the loader."""
        return self._share is not None and self._share.batching.rank is None

    @property
    def _reads(self) -> bool:
        return not self._is_dispatched or self._island.rank == 0

    def will_draw(self, world_size: int, saved_data: int | None, needs_position: bool) -> bool:
        """Returns whether the engine will choose the samples. A stream ``needs_position`` to resume, or to find the end of an epoch."""
        if self._share is None:
            return False
        if self._has_own_data:
            return world_size > 1 and self.epochs is not None
        if max(world_size, self._island.size, self.workers_per_step) > 1:
            return True
        # A single worker uses its loader unchanged, unless it needs the ledger.
        return saved_data == DIVIDED or (self._stream is not None and needs_position)

    def create_plan(
        self, steps: int | None, world_size: int, saved_data: int | None, is_resumed: bool
    ) -> Plan:
        """Returns the plan for ``steps`` global steps. ``saved_data`` is the ``dpwa_data`` value in the checkpoint."""
        share, epochs, inner = self._share, self.epochs, innermost(self.loader)
        self.draws = self.will_draw(
            world_size, saved_data, needs_position=is_resumed or steps is None
        )
        size = self.batch_size()
        data = (
            OWN_DATA
            if self._has_own_data and epochs is not None
            else COUNTED
            if not self.draws
            else STREAM
            if self._stream
            else DIVIDED
        )
        unit, length = (STEPS, steps or 0) if epochs is None else (EPOCHS, epochs)
        plan = create_plan(data, unit, length, 0, size * self.accumulation)
        plan.workers_per_step = self.workers_per_step
        plan.accumulation, plan.recipe_accumulation = (
            self.accumulation,
            self.accumulation * self.split,
        )
        if not (share.batching.size if share else _batch_size(inner)):
            plan.batched_items = (share and length_of(inner.dataset)) or -1
        if self.draws and share:
            plan.samples, plan.seed, plan.shards = (
                share.order.samples,
                share.seed,
                self._stream.shards if self._stream else 0,
            )
            plan.prefetch = math.ceil(
                inner.num_workers * (inner.prefetch_factor or 0) / self.accumulation
            )
            if (repeats := share.order.repeats) > 1:
                plan.batch = max(1, self.accumulation // repeats)
                plan.length = epochs or math.ceil(
                    (steps or 0) * self.accumulation / repeats / plan.batch
                )
            elif epochs is None and self._steps_after_pass and (batches := share.draws_per_epoch):
                # The last step of an epoch is short, so the mean step has fewer samples.
                mean = size * batches / math.ceil(batches / plan.recipe_accumulation)
                if self.split == 1:
                    plan.batch = round(mean)
                else:
                    plan.workers_per_step *= mean / (size * plan.recipe_accumulation)
        elif epochs is not None:
            plan.samples = max(1, round((steps or 0) / epochs)) * plan.batch
        return plan

    def begin(self, worker: Worker, plan: Plan, stream_state: Any) -> None:
        if self.draws:
            install(self.loader)
        if (
            self._stream
            and self.draws
            and stream_state
            and self._reads
            and not self._stream.resume(stream_state)
        ):
            LOGGER.warning(
                "The stream begins with other samples than when the checkpoint was written. Dpwa skips the samples that the "
                "run has read, so if your script skips them too, or restores the stream's state, remove that."
            )
        worker.core.begin_plan(plan)
        self._worker, self._plan = worker, plan

    def stream_state(self) -> Any:
        return (
            self._stream.state()
            if self._stream and self._plan.data == STREAM and self._reads
            else None
        )

    def batch_size(self) -> int:
        """Returns the samples in one batch of this worker, or 1 if they are not known."""
        share, inner = self._share, innermost(self.loader)
        return (
            share.samples_per_batch
            if share
            else 1
            if inner is None
            else (_batch_size(inner) or 1) * self._island.size
        )

    def sample(self) -> StableHash:
        """Reads some of the common data twice. Returns a hash of the fields that are not augmented at random."""
        if self.parts:
            self._content = combined([part.sample() for part in self.parts])
        elif self._share is None or self._has_own_data or not self._reads:
            self._content = StableHash()
        elif self._stream is None:
            self._content = self._hash_two_reads()
        elif self._share.batching.size:  # otherwise, the items are batches, and another batch size must not get a worker rejected
            self._content = self._stream.probed
        return self._content

    def hashes(self) -> tuple[int, StableHash]:
        """Returns hashes of the order that the workers shard, and of some common samples. They are 0 if there are none."""
        if self._stream and self._plan.data == STREAM and self._reads:
            return 0, self._stream.content
        order = self._order_hash() if self._plan.data == DIVIDED else 0
        return order, self._content

    def has_stream_differed(self) -> bool:
        return (
            self._stream is not None
            and self._plan.data == STREAM
            and self._reads
            and not self._stream.content.parts
        )

    def describe(self) -> str:
        """Describes the samples that the ranks of an island shard, as the end of a sentence."""
        return (
            ""
            if not self._share or self._stream
            else f" on {self._share.order.samples} samples (hash {self._order_hash():08x})"
        )

    def _order_hash(self) -> int:
        assert self._share
        subset = getattr(innermost(self.loader).dataset, "indices", ())
        indices = (
            [int(index) for index in subset[:INSPECTED]] if hasattr(subset, "__getitem__") else []
        )
        return zlib.crc32(repr(indices).encode(), self._share.order.hash())

    def _hash_two_reads(self) -> StableHash:
        """Reads a few samples twice. A loader process does so if the loader has any, because a dataset may open files on first use."""
        assert self._share
        loader, entries = (
            innermost(self.loader),
            list(itertools.islice(self._share.order.one_pass(0, 0), COMPARED)),
        )
        if loader.batch_sampler is not None and self._share.batching.size is None:
            entries = list(itertools.islice(itertools.chain.from_iterable(entries), COMPARED))
        # The order of these samplers may depend on the batch size, or begin with only one class.
        is_grouped = any(
            type(one).__name__ == "LengthGroupedSampler" for one in layers_of(self._share.whole)
        )
        if (is_grouped or isinstance(self._share.order, ComputedOrder)) and (
            size := length_of(loader.dataset)
        ):
            entries = [number * SPREAD % size for number in range(min(size, COMPARED))]
        processes = {**(options := processes_of(loader) or {}), "num_workers": 1 if options else 0}
        with (
            contextlib.suppress(Exception),
            Generators(0).active(),
        ):  # the training reports a broken sample where the script expects it
            reads = list(
                DataLoader(
                    loader.dataset, None, sampler=entries * 2, collate_fn=fields_of, **processes
                )
            )
            return stable_hash(reads[: len(entries)], reads[len(entries) :])
        return StableHash()

    def end_step(self) -> tuple[int, int]:
        """Returns the number of drawn batches in this step, and the number of samples that the script chose itself."""
        if not self.has_consumed:
            self.skip(
                -self.accumulation
            )  # it trains on batches that the script has read ahead, which have counted as skipped
        elif self._in_step > self.accumulation:
            self.skip(self._in_step - self.accumulation)
        self.has_consumed, self._in_step = False, 0
        return self._take_consumed(), 0 if self.draws else self._plan.batch

    def end(self) -> None:
        self._worker, self.draws = None, False
        if self._stream:
            self._stream.close()

    def over_all_data(self) -> Any:
        """Returns the script's loader, or one like it whose shuffled order needs no memory."""
        if (
            self._share is None
            or self._has_own_data
            or self._island.size > 1
            or not isinstance(self._share.order, ComputedOrder)
        ):
            return self.whole
        install(loader := divide(self.whole, WorkerInfo(0, 1, 0), seed=self._share.seed))
        return loader

    def has_run_out(self) -> bool:
        """Returns whether the last batch that was drawn had no unread samples. All ranks of an island must call it."""
        return (
            self._island.lead("read a stream", lambda: self._is_exhausted)
            if self._is_dispatched
            else self._is_exhausted
        )

    def _take_consumed(self) -> int:
        consumed, self._consumed = self._consumed, 0
        return consumed

    def draw(self, count: int) -> Drawn | None:
        if self._worker is None:
            return None
        drawn = (
            self._worker.core.draw_alone(count)
            if self._is_dispatched
            else self._worker.core.draw(count)
        )
        self._has_drawn, self._is_exhausted = True, not drawn.fresh
        self._are_last.append(self._ends_epoch(drawn))
        return drawn

    def _ends_epoch(self, drawn: Drawn) -> bool:
        """Returns whether a draw has the last of the batches that the script has formed, unless every draw has it."""
        assert self._share
        length = drawn.shard_length or self._plan.samples
        has_last = (
            self._plan.batched_items != 0
            and not self._stream
            and self._share.order.repeats == 1
            and length > len(drawn.positions)
        )
        return has_last and any(position % length == length - 1 for position in drawn.positions)

    def redraws(self, shard_length: int | None) -> bool:
        own = -1 if shard_length is None else shard_length
        ends = [
            length
            for length in (
                [own] if self._is_dispatched else self._island.gather("read a stream", own)
            )
            if length >= 0
        ]
        if ends and self._worker:
            self._worker.core.shard_ended(min(ends))
        return bool(ends)


def _batch_size(loader: Any) -> int:
    size = getattr(loader, "batch_size", None)
    return size if isinstance(size, int) and size > 0 else 0
