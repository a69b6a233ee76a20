"""Makes Lightning step after only a part of its gradient accumulation; see ``Session.split``."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Callable

import torch

from ..._patches.members import wrapped
from ..accumulation import DividedBatch
from ..counters import Count
from ..session import Session
from . import internals

if TYPE_CHECKING:
    from lightning.pytorch import Trainer


class DividedAccumulation:
    """Lets this worker train on its part of each step, while the Trainer keeps its setting.

    Trick: Lightning and many programs find the end of a step by the index of the batch, so this
    worker skips the first indices of each step. With ``accumulate_grad_batches=8`` and four parts,
    its batches have the indices 6 and 7, then 14 and 15, and so on. No data is skipped.
    """

    def __init__(self, trainer: Trainer, session: Session, counters: internals.Counters) -> None:
        self._trainer = trainer
        self._session = session
        self._counters = counters
        self._batch = DividedBatch(
            trainer.lightning_module, trainer.accumulate_grad_batches, session.core.feed.split
        )
        # The number of indices that the current step has skipped: 6 in the example.
        self._skipped = 0
        # False if this worker has already trained on another part of the same global step.
        self._is_new_step = True

    def install(self, patches: contextlib.ExitStack) -> None:
        """Patches the Trainer until ``patches`` is closed."""
        trainer = self._trainer
        self._batch.patch_clipping(patches)
        patches.enter_context(internals.wrap_make_zero_grad(trainer, self._make_zero_grad))
        patches.enter_context(wrapped(trainer.strategy, "backward", self._backward))
        patches.enter_context(internals.wrap_scheduler_update(trainer, self._once_per_step))
        patches.enter_context(internals.wrap_step_logging(trainer, self._once_per_step))

    def skip_other_parts(self) -> None:
        """If the next batch starts a step, this moves its index to the last part of that step."""
        whole = self._trainer.accumulate_grad_batches
        index = self._counters.batches
        if index % whole != 0:
            return

        self._batch.follow(whole)
        self._batch.clipping.begin_step()
        self._is_new_step = not self._session.is_mid_step
        # The last step of an epoch may be shorter than the others.
        batches_in_step = min(whole, self._trainer.num_training_batches - index)
        self._skipped = max(0, batches_in_step - self._batch.part)
        self._counters.set_batches(index + self._skipped, is_last=False)

    def index_for_hook(self, index: int) -> int:
        """Returns the ``batch_idx`` that the program's hooks see.

        A test such as ``batch_idx % 80 == 0`` would never be true in the example. This worker's
        first batch of a step therefore also stands for the indices that it has skipped.
        """
        if not (self._skipped and self._is_new_step):
            return index
        if index % self._trainer.accumulate_grad_batches != self._skipped:
            return index
        return Count(index, before=index - self._skipped - 1)

    def _make_zero_grad(
        self, make: Callable[..., object], index: int, optimizer: torch.optim.Optimizer
    ) -> object:
        # Lightning clears the gradients at the first index of a step, which this worker skips.
        return make(index - self._skipped, optimizer)

    def _backward(
        self, backward: Callable[..., torch.Tensor], loss: torch.Tensor, *args: object
    ) -> torch.Tensor:
        # Lightning has divided the loss by the whole accumulation, but only a part is added up.
        return backward(loss * self._batch.split, *args)

    def _once_per_step(self, call: Callable[..., None], *args: Any, **kwargs: Any) -> None:
        """Skips a call after a part that has not completed a global step."""
        if not self._session.is_mid_step:
            call(*args, **kwargs)
