"""Draws batches from the engine, and reports what has become of them."""

from __future__ import annotations

import collections

from .._islands.group import Island
from .._native.abi import Plan
from .._worker.core import Drawn
from ..worker import Worker
from .reader import UNKNOWN
from .share import Share
from .streams import StreamOrder


class Draws:
    """The queue of batches that a loader has drawn from the engine.

    The ``Share`` draws a batch when the loader prefetches it, and the ``Feed`` reports when it
    reaches the model. Both happen in the same order, so it is enough to count the batches. Nothing
    is drawn or reported before :meth:`connect` or after :meth:`disconnect`.

    Attributes:
        is_dispatched: Whether only rank 0 of the island reads the loader. A draw must then not
            wait for the other ranks.
        has_drawn: Whether any batch has been drawn.
    """

    def __init__(self, share: Share | None, island: Island) -> None:
        self.is_dispatched = share is not None and share.batching.is_dispatched
        self.has_drawn = False
        self._share = share
        self._island = island
        self._worker: Worker | None = None
        self._plan = Plan()
        self._is_exhausted = False
        self._consumed = 0  #: the consumed draws that the engine does not know of yet
        self._kept = 0  #: those of them that an earlier step has consumed
        #: for each prefetched batch, whether it is the last one of an epoch
        self._ends_epoch: collections.deque[bool] = collections.deque()

    def connect(self, worker: Worker, plan: Plan) -> None:
        self._worker = worker
        self._plan = plan

    def disconnect(self) -> None:
        self._worker = None

    # The share calls these.

    def draw(self, count: int) -> Drawn | None:
        """Returns the positions of the next batch, or ``None`` once the training has ended."""
        if self._worker is None:
            return None
        if self.is_dispatched:
            drawn = self._worker.core.draw_alone(count)
        else:
            drawn = self._worker.core.draw(count)
        self.has_drawn = True
        self._is_exhausted = drawn.fresh == 0
        self._ends_epoch.append(self._has_last_batch(drawn))
        return drawn

    def report_shard_length(self, length: int) -> bool:
        """Reports whether the last batch of a stream has hit the end of its shard.

        Args:
            length: The length of the shard if it has; otherwise, ``UNKNOWN``.

        Returns:
            Whether any rank of the island has hit the end. The engine then takes the batch back.
        """
        lengths = [length]
        if not self.is_dispatched:
            lengths = self._island.gather("read a stream", length)
        known_lengths = [one for one in lengths if one != UNKNOWN]
        if not known_lengths:
            return False
        if self._worker is not None:
            self._worker.core.shard_ended(min(known_lengths))
        return True

    def _has_last_batch(self, drawn: Drawn) -> bool:
        """Returns whether a draw contains the last of the batches that the script has formed."""
        if self._plan.batched_items == 0:
            return False  # Dpwa forms the batches itself.
        assert self._share is not None
        order = self._share.order
        if isinstance(order, StreamOrder) or order.repeats != 1:
            return False
        epoch_length = drawn.shard_length or self._plan.samples
        if epoch_length <= len(drawn.positions):
            return False  # Every draw contains it, so none can be held back.
        return any(position % epoch_length == epoch_length - 1 for position in drawn.positions)

    # The feed calls these.

    def begin_pass(self, share: Share) -> None:
        """Empties the queue, and makes the next iteration over the share draw from here."""
        # After a complete pass, the queue has only the draws that the script keeps for later steps.
        if self._ends_epoch or not self._kept:
            self.discard(including_consumed=False)
        self._ends_epoch.clear()
        if self._worker is not None:
            share.next_pass = self

    def count_consumed(self) -> None:
        self._consumed += 1

    def take_consumed(self, keeps: int = 0) -> int:
        """Returns the number of consumed draws that the engine does not know of yet.

        Args:
            keeps: The number of the last ones to leave for a later call. They have been reported
                as skipped, which is put off too.
        """
        kept = min(keeps, self._consumed)
        if self._share is not None and kept != self._kept:
            self.skip((self._kept - kept) * self._share.samples_per_batch, is_held=False)
        consumed = self._consumed - kept
        self._consumed = kept
        self._kept = kept
        return consumed

    def pop_ends_epoch(self) -> bool:
        """Removes the oldest batch from the queue, and returns whether it ends an epoch."""
        if not self._ends_epoch:
            return False
        return self._ends_epoch.popleft()

    def skip(self, samples: int, is_held: bool) -> None:
        """Reports that the current step does not train on some of its consumed samples."""
        if self._worker is not None:
            self._worker.core.skip(samples, is_held)

    def discard(self, including_consumed: bool) -> None:
        """Gives the prefetched batches back to the engine, and optionally those of this step."""
        if self._worker is not None:
            self._worker.core.discard(self.take_consumed(), including_consumed=including_consumed)

    def has_run_out(self) -> bool:
        """Returns whether the last draw had no unread samples. All ranks of an island call it."""
        if self.is_dispatched:
            return self._island.lead("read a stream", lambda: self._is_exhausted)
        return self._is_exhausted
