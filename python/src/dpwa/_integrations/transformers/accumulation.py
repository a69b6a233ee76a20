"""Lets a Trainer take an optimizer step after each part of its gradient accumulation.

Trick: ``args.gradient_accumulation_steps`` is switched back and forth. The Trainer's loop sees the
accumulation of one part, and the program's own code sees the whole.

The program therefore computes each loss as it would in one process, whether it divides by the token
count, by the accumulation, by an earlier copy of that, or by nothing. In every case, a part has
1/split of the gradient of a whole batch, and is then multiplied by the split.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import Any, Callable

import torch
from transformers import Trainer

from ..._patches.members import replaced, wrapped
from ..accumulation import DividedBatch
from ..whole_batch import WholeBatchTokens, scale_gradients
from . import internals


class TrainerAccumulation:
    """Divides a Trainer's accumulation until ``patches`` is closed.

    Create it after the Trainer has computed the steps of its training and of its schedule.
    """

    def __init__(self, trainer: Trainer, split: int, patches: contextlib.ExitStack) -> None:
        self._trainer = trainer
        self._batch = DividedBatch(trainer.model, trainer.args.gradient_accumulation_steps, split)
        #: ``None`` if the Trainer has not counted the tokens of the current step.
        self._tokens: WholeBatchTokens | None = None
        #: Whether the model has divided the current step's loss by that count.
        self._is_mean_over_tokens = False
        self._shows_whole = False

        self._set_accumulation(self._batch.part)
        patches.callback(lambda: self._set_accumulation(self._batch.whole))
        self._batch.patch_clipping(patches)
        patches.enter_context(wrapped(trainer, "get_batch_samples", self._get_batch_samples))
        # Trick: this patches the Trainer class, not the object. What matters is whether a subclass
        # passes the token count on to super().compute_loss(), which a patched object would not see.
        watched = self._watch_token_count(Trainer.compute_loss)
        patches.enter_context(replaced(Trainer, "compute_loss", watched))
        internals.recount_steps_of_epochs(trainer, patches, lambda: self._batch.part)

    @contextlib.contextmanager
    def showing_whole(self) -> Iterator[None]:
        """Restores the program's accumulation within a block, where the program may change it."""
        if self._shows_whole:
            yield
            return
        self._shows_whole = True
        self._set_accumulation(self._batch.whole)
        try:
            yield
        finally:
            self._shows_whole = False
            self._batch.follow(self._trainer.args.gradient_accumulation_steps)
            self._set_accumulation(self._batch.part)

    def train(self, training_step: Callable[[], torch.Tensor]) -> torch.Tensor:
        """Runs a forward and backward pass, and returns the loss at the scale of a whole batch."""
        trainer = self._trainer
        split = self._batch.split
        with self.showing_whole(), contextlib.ExitStack() as patches:
            # A subclass may clip within its step, before the gradients are multiplied below.
            patches.enter_context(replaced(self._batch.clipping, "missing_scale", split))
            # Newer versions divide the loss by this number, which is smaller at an epoch's end.
            batches = getattr(trainer, "current_gradient_accumulation_steps", None)
            if batches:
                patches.enter_context(
                    replaced(trainer, "current_gradient_accumulation_steps", batches * split)
                )
            loss = training_step()

        if trainer.accelerator.sync_gradients:  # the last batch of the part
            # The optimizer may have parameters outside the model, and the Trainer also clips those
            # that it does not optimize.
            optimized = [one for group in trainer.optimizer.param_groups for one in group["params"]]
            scale_gradients({*optimized, *trainer.model.parameters()}, split)
        return loss * split

    def loss_to_log(self, loss: torch.Tensor) -> torch.Tensor:
        """Turns the sum of a step's results of :meth:`train` into the loss of one process."""
        if self._tokens is None or not self._is_mean_over_tokens:
            return loss
        return self._tokens.mean_loss(loss / self._batch.split)

    def _watch_token_count(self, compute_loss: Callable[..., Any]) -> Callable[..., Any]:
        """Wraps ``compute_loss`` to note whether the token count reaches the model.

        A loss of the program's own may ignore the count, and is then logged as it is.
        """

        @functools.wraps(compute_loss)
        def watch(trainer: Trainer, *arguments: object, **options: object) -> object:
            has_count = options.get("num_items_in_batch") is not None
            if trainer is self._trainer and has_count and trainer.compute_loss_func is None:
                self._is_mean_over_tokens = trainer.model_accepts_loss_kwargs
            return compute_loss(trainer, *arguments, **options)

        return watch

    def _set_accumulation(self, accumulation: int) -> None:
        self._trainer.args.gradient_accumulation_steps = accumulation

    def _get_batch_samples(
        self, get_batch_samples: Callable[..., Any], *arguments: object, **options: object
    ) -> tuple[list[object], torch.Tensor | int | None]:
        """Begins a step. Returns its batches, with the token count of a whole batch."""
        self._batch.clipping.begin_step()
        self._is_mean_over_tokens = False
        batches, count = get_batch_samples(*arguments, **options)
        if count is None:
            self._tokens = None
            return batches, None
        self._tokens = self._batch.tokens
        return batches, self._tokens.count(count)
