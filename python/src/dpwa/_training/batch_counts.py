"""Notices that a loop takes more batches for each step than it has declared."""

from __future__ import annotations

import collections

from .._data import Feed
from .._data.feed import MAX_LOOKAHEAD
from .._native.log import LOGGER

# A loop may skip single steps. Only this many equal counts in a row are an accumulation.
STEADY_STEPS = 8


class BatchCounts:
    """Checks the number of batches in each step against the ``accumulation`` of ``dpwa.join``.

    Dpwa computes the length of the run from that argument. If the user has forgotten it, epochs and
    schedules would have the wrong length.
    """

    def __init__(self, feed: Feed) -> None:
        self._feed = feed
        #: The batches that the loop took before its very first step.
        self._lookahead: int | None = None
        #: The counts of the latest steps, as long as each exceeds the accumulation.
        self._excess: collections.deque[int] = collections.deque(maxlen=STEADY_STEPS)
        self._has_warned = False

    def check_first_step(self, batches: int) -> None:
        """Checks the first step of an epoch, for which a prefetching wrapper takes more batches."""
        accumulation = self._feed.accumulation
        if self._lookahead is None:
            self._lookahead = batches
            usual = accumulation * (1 + MAX_LOOKAHEAD)
        else:
            usual = max(self._lookahead, accumulation) + accumulation
        if batches > usual:
            self.check_step(batches)

    def check_step(self, batches: int) -> None:
        """Warns once of too many batches.

        Raises:
            ValueError: If each step of a run in epochs takes the same, undeclared number.
        """
        accumulation = self._feed.accumulation
        if batches <= accumulation:
            self._excess.clear()
            return

        self._excess.append(batches)
        if self._excess.count(batches) == STEADY_STEPS and self._feed.epochs is not None:
            raise ValueError(
                f"Each optimizer step uses {batches} batches, but accumulation is {accumulation}, "
                "so epochs and schedules would have the wrong length. Pass "
                f"accumulation={batches}."
            )
        if self._has_warned:
            return
        self._has_warned = True
        LOGGER.warning(
            "This worker fetched %d batches for one optimizer step, but `accumulation=%d`. If "
            "you use gradient accumulation, pass the number of batches per step as "
            "`accumulation=`. If your loop skipped a step, the skipped batches count as unread. "
            "Do not skip batches after a resume: the loader already continues where the "
            "checkpoint ended. Do not compute a position from len(loader): a fast worker gets "
            "more batches than that.",
            batches,
            accumulation,
        )
