"""The totals of a whole run, for logging one curve."""

from __future__ import annotations

import math
from typing import NamedTuple

__all__ = ["Metrics"]


class Metrics(NamedTuple):
    """The position of a run and the totals of all its workers.

    It is returned by :attr:`dpwa.Training.metrics`.

    The totals travel with the exchanges, so reading them never waits, and they lack only the last
    few steps of each peer. They include samples that were read twice. With more than 32 workers,
    the totals cover 32 of them.

    Attributes:
        step: The global step, which counts as DDP does: one for a step of every worker.
        epoch: The number of epochs that the workers have completed together, or 0 while the length
            of an epoch is not known.
        samples: The number of samples that the workers have trained on, or of batches; see
            :attr:`dpwa.RunSummary.unit`.
        tokens: The number of tokens that the workers have reported in :attr:`dpwa.Training.tokens`.
        loss_steps: The number of steps, of all workers, that reported a finite
            :attr:`dpwa.Training.loss`.
        loss_sum: The sum of the losses of these steps.
    """

    step: float = 0.0
    epoch: float = 0.0
    samples: int = 0
    tokens: int = 0
    loss_steps: int = 0
    loss_sum: float = 0.0

    def loss_since(self, earlier: Metrics) -> float:
        """Returns the mean loss of all workers since an earlier reading, or NaN without any."""
        steps = self.loss_steps - earlier.loss_steps
        return (self.loss_sum - earlier.loss_sum) / steps if steps > 0 else math.nan
