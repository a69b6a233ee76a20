"""Connects the batches of a training to the engine's plan and ledger."""
from __future__ import annotations

import math
from typing import Any

from ._library import COUNTED, DIVIDED, EPOCHS, OWN_DATA, STEPS, Plan
from ._sharing import Share
from .worker import Drawn, Worker


class Feed:
    """Declares the plan of a training, and tells the engine which batches the program trains on.

    If the loader has a :class:`Share`, the engine chooses its samples. The integration then calls :meth:`begin_pass` before it iterates
    over the loader, and :meth:`consume` for each batch that reaches the model, because loaders prefetch. Otherwise, the program chooses
    its samples, and each step is only counted.

    :param loader: the ``DataLoader``, if there is exactly one
    :param share: its share, if the engine may choose the samples
    :param epochs: the length of the training; None if that is given in steps
    :param accumulation: the number of batches in each optimizer step
    :param is_own: whether each worker has its own data
    :param steps_after_pass: whether the last batch of a pass ends a step, even if that has fewer batches than the others
    """

    def __init__(self, loader: Any = None, share: Share | None = None, *, epochs: float | None = None, accumulation: int = 1,
                 is_own: bool = False, steps_after_pass: bool = True) -> None:
        self.share, self.epochs = share, epochs
        self.steps_done = 0.0  #: the steps of each worker in a checkpoint without a ledger
        self.draws = False  #: whether the engine chooses the samples
        self.has_consumed = False  #: whether a batch has been consumed since the last step
        self._loader = getattr(loader, "base_dataloader", loader)
        self._accumulation, self._steps_after_pass = accumulation, steps_after_pass
        self._is_own = is_own or (share is not None and share.is_own)
        self._worker: Worker | None = None
        self._plan: Plan | None = None

    def plan(self, steps: int, workers: int, saved_data: int | None) -> Plan:
        """Returns the plan for a training of so many steps per worker.

        :param saved_data: the kind of data in the checkpoint, if there is one
        """
        share, epochs = self.share, self.epochs
        # A worker that trains alone leaves its loader as it is, unless it continues the ledger of several.
        is_common = workers > 1 or saved_data == DIVIDED
        self.draws = share is not None and (workers > 1 and epochs is not None if self._is_own else is_common)
        size = share.batch_size if share is not None else _batch_size(self._loader)
        data = OWN_DATA if self._is_own and epochs is not None else DIVIDED if self.draws else COUNTED
        plan = Plan(data, STEPS if epochs is None else EPOCHS, steps if epochs is None else epochs, 0, size * self._accumulation)
        if self.draws:
            plan.samples, plan.seed = share.samples, share.seed
            ahead = self._loader.num_workers * (self._loader.prefetch_factor or 0)
            plan.prefetch = math.ceil(ahead / self._accumulation)
            if epochs is None and self._steps_after_pass:
                plan.batch = round(size * len(share) / math.ceil(len(share) / self._accumulation))
        elif epochs is not None:
            plan.samples = max(1, round(steps / epochs)) * plan.batch
        return plan

    def begin(self, worker: Worker, plan: Plan) -> None:
        plan.steps_done = self.steps_done
        worker._begin_plan(plan)
        self._worker, self._plan = worker, plan

    def end(self) -> None:
        self._worker, self.draws = None, False

    def begin_pass(self) -> None:
        """Lets the engine choose the batches of the next pass over the loader. What earlier passes have prefetched is drawn again."""
        if self.draws:
            self._worker._discard(including_consumed=False)
            self.share.next_pass = self._draw

    def consume(self) -> None:
        """Notes that the present step trains on the next batch of the pass."""
        if self.draws:
            self._worker._consume()
            self.has_consumed = True

    def forget(self) -> None:
        """Notes that the batches since the last step were not trained on. A new pass must follow."""
        self._worker._discard(including_consumed=True)
        self.has_consumed = False

    def end_step(self) -> None:
        """Counts a step whose samples the program has chosen."""
        self.has_consumed = False
        if self._worker and not self.draws:
            self._worker._count(self._plan.batch)

    def _draw(self, count: int) -> Drawn | None:
        return self._worker and self._worker._draw(count)._replace(samples=self._plan.samples)


def _batch_size(loader: Any) -> int:
    size = getattr(loader, "batch_size", None)
    return size if isinstance(size, int) and size > 0 else 1
