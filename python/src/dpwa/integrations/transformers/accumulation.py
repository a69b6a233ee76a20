"""Lets a Trainer take an optimizer step after each part of its gradient accumulation.

Only the Trainer's loop sees the smaller accumulation. The program computes each loss as it would in one process, so it does not matter
whether that divides by the token count, by the accumulation, by an earlier copy of it, or by nothing. A part then has 1/split of the
gradient of a whole batch, and is multiplied by the split.
"""

from __future__ import annotations

import contextlib
import functools
import math
from collections.abc import Iterator
from typing import Any, Callable

import torch
from transformers import Trainer

from ..._patches.members import replaced, wrapped
from ..accumulation import DividedBatch
from ..whole_batch import WholeBatchTokens, scale_gradients


class TrainerAccumulation:
    """Patches a Trainer that has already computed the steps of its run and of its schedule, until ``patches`` is closed."""

    def __init__(self, trainer: Trainer, split: int, patches: contextlib.ExitStack) -> None:
        self._trainer = trainer
        self._batch = DividedBatch(trainer.model, trainer.args.gradient_accumulation_steps, split)
        self._tokens: WholeBatchTokens | None = (
            None  #: None if the Trainer has not counted the tokens of the current step
        )
        self._is_mean_over_tokens = False
        self._shows_whole = False

        self._show(self._batch.part)
        patches.callback(lambda: self._show(self._batch.whole))
        self._batch.patch_clipping(patches)
        patches.enter_context(wrapped(trainer, "get_batch_samples", self._get_batch_samples))
        patches.enter_context(
            replaced(Trainer, "compute_loss", self._watched(Trainer.compute_loss))
        )
        if hasattr(
            trainer, "_run_epoch"
        ):  # older versions compute the steps of an epoch from the current accumulation
            patches.enter_context(wrapped(trainer, "_run_epoch", self._run_epoch))

    @contextlib.contextmanager
    def showing_whole(self) -> Iterator[None]:
        """Shows the program's own accumulation within a block, and follows it if the program changes it there."""
        if self._shows_whole:
            yield
            return
        self._shows_whole = True
        self._show(self._batch.whole)
        try:
            yield
        finally:
            self._shows_whole = False
            self._batch.follow(self._trainer.args.gradient_accumulation_steps)
            self._show(self._batch.part)

    def train(self, training_step: Callable[[], torch.Tensor]) -> torch.Tensor:
        """Runs the program's forward and backward pass, and returns the loss at the scale of a whole batch."""
        trainer = self._trainer
        split = self._batch.split
        with self.showing_whole(), contextlib.ExitStack() as patches:
            patches.enter_context(
                replaced(self._batch.clipping, "missing_scale", split)
            )  # a subclass may clip in this step
            # Newer versions divide the loss by this number, which is smaller in the last step of an epoch.
            if batches := getattr(trainer, "current_gradient_accumulation_steps", None):
                patches.enter_context(
                    replaced(trainer, "current_gradient_accumulation_steps", batches * split)
                )
            loss = training_step()

        if trainer.accelerator.sync_gradients:  # the last batch of the part
            # The optimizer may have parameters outside the model, and the Trainer also clips those that it does not optimize.
            optimized = [one for group in trainer.optimizer.param_groups for one in group["params"]]
            scale_gradients({*optimized, *trainer.model.parameters()}, split)
        return loss * split

    def loss_to_log(self, loss: torch.Tensor) -> torch.Tensor:
        """Returns a loss that is comparable with that of one process, given the sum of the step's results of :meth:`train`."""
        if self._tokens is None or not self._is_mean_over_tokens:
            return loss
        return self._tokens.mean_loss(loss / self._batch.split)

    def _watched(self, compute_loss: Callable[..., Any]) -> Callable[..., Any]:
        """Notes whether the token count reaches the model. A loss of the program's own may ignore it, and is logged as it is."""

        @functools.wraps(compute_loss)
        def watch(trainer: Trainer, *arguments: object, **options: object) -> Any:
            if options.get("num_items_in_batch") is not None and trainer.compute_loss_func is None:
                self._is_mean_over_tokens = trainer.model_accepts_loss_kwargs
            return compute_loss(trainer, *arguments, **options)

        return watch

    def _show(self, accumulation: int) -> None:
        self._trainer.args.gradient_accumulation_steps = accumulation

    def _get_batch_samples(
        self, get_batch_samples: Callable[..., Any], *arguments: object, **options: object
    ) -> Any:
        self._batch.clipping.begin_step()
        self._is_mean_over_tokens = False
        batches, count = get_batch_samples(*arguments, **options)
        if count is None:
            self._tokens = None
            return batches, None
        self._tokens = self._batch.tokens
        return batches, self._tokens.count(count)

    def _run_epoch(self, run_epoch: Callable[..., None], **options: Any) -> None:
        options["num_update_steps_per_epoch"] = math.ceil(
            options["steps_in_epoch"] / self._batch.part
        )
        run_epoch(**options)
