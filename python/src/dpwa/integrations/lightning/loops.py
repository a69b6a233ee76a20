"""Gives Lightning's loops the steps, epochs and loss of the run. These are all the members of its loops that Dpwa patches."""

from __future__ import annotations

import contextlib
import importlib
import math
from typing import Any, Callable

import torch
from torch.optim.swa_utils import AveragedModel

from ..._frameworks import require_members
from ..._patches.members import replaced, wrapped
from ...data import share_of
from ..accumulation import DividedBatch
from ..counters import Count, in_step, moved


class RunLoops:
    """Sets the counters of a Trainer's loops after each optimizer step, so that Lightning itself ends epochs, validates and saves.

    Args:
        steps_before: The steps of earlier calls of ``fit()``.
        epochs_before: Their epochs.
    """

    def __init__(self, trainer: Any, session: Any, steps_before: int, epochs_before: int) -> None:
        training = self._training = session.training
        self._trainer, self._session, self._steps_before, self._epochs_before = (
            trainer,
            session,
            steps_before,
            epochs_before,
        )
        self._loop, self._per_epoch = (
            trainer.fit_loop.epoch_loop,
            training.core.feed.steps_per_epoch,
        )
        self._is_manual = training.core.boundaries.is_manual
        self._total = (
            self._loop.manual_optimization.optim_step_progress
            if self._is_manual
            else self._loop.automatic_optimization.optim_progress.optimizer.step
        ).total
        # The counters are left alone if the run has no plan, or only this worker.
        self._is_shown = training.core.position.has_plan and (
            session.has_peers or training.core.feed.draws
        )
        self._has_epochs = self._is_shown and training.core.feed.has_epochs
        self._is_validation_due = False
        self._index, self._own_batches, self._own_steps = -1, 0, 0
        self._step_losses: list[torch.Tensor] = []
        self._is_new_step = True
        self._skipped = 0  #: the batches of the current step that other workers train on
        self._losses: set[str] = (
            set()
        )  #: the names under which the module logs the loss that it returns
        self._logged = self._epoch_began = training.metrics
        self._patches = contextlib.ExitStack()
        self.remove = self._patches.close
        self._patches.enter_context(wrapped(self._loop, "on_run_start", self._on_run_start))
        if self._is_shown:
            self._begin()

    def train(self, training_step: Callable[..., Any], batch: Any, *index: int) -> Any:
        """Runs the module's step, in which ``batch_idx`` and ``global_step`` skip the numbers that other workers have trained on."""
        if self._is_shown:
            counts = [Count(one, min(self._index, one - 1), self._own_batches) for one in index]
            self._index, self._own_batches = self._loop.batch_idx, self._own_batches + 1
            before = in_step(
                self._total.completed,
                self._own_steps if self._is_manual else self._training.steps_taken,
            )
            with replaced(self._total, "completed", before):
                output = training_step(batch, *counts)
                self._own_steps += int(self._total.completed) - int(before)
        else:
            output = training_step(batch, *index)
        loss = output.get("loss") if isinstance(output, dict) else output
        loss = loss.detach() if isinstance(loss, torch.Tensor) and loss.numel() == 1 else None
        self._step_losses += [] if loss is None else [loss.float().reshape(())]
        self._training.loss = torch.stack(self._step_losses).mean() if self._step_losses else None
        if (
            loss is not None and self._training.steps_taken < 2
        ):  # only at first, because it waits for the device
            require_members(*self._loop._results.values())
            self._losses |= {
                one.meta.name for one in self._loop._results.values() if _is_loss(one, loss)
            }
        return output

    def index_in_hook(self, index: int) -> int:
        """Lets this worker's first batch of a step stand for the indices before it, in tests such as ``batch_idx % 100 == 0``."""
        is_first = (
            self._skipped
            and self._is_new_step
            and index % self._trainer.accumulate_grad_batches == self._skipped
        )
        return Count(index, index - self._skipped - 1) if is_first else index

    def stepped(self) -> None:
        """Moves the counters after an optimizer step. Lightning then adds 1 to its step counts."""
        trainer, validated = self._trainer, self._batches()
        self._step_losses = []
        self._session.stepped(self._stops())
        if not self._is_shown:
            return
        self._set_step(self._session.shown_step - 1)
        if self._has_epochs:
            is_over = self._run_epoch() > self._epoch
            self._set_batches(
                trainer.num_training_batches if is_over and self._per_epoch else None,
                is_last=is_over,
            )
        every = trainer.val_check_batch
        self._is_validation_due = (
            isinstance(every, int) and self._batches() // every > validated // every
        )

    def _begin(self) -> None:
        """Starts at the run's step and epoch. Layers that a callback has unfrozen by then must be unfrozen here too."""
        trainer, patches = self._trainer, self._patches
        patches.enter_context(wrapped(self._loop, "advance", self._advance))
        patches.enter_context(wrapped(self._loop, "_should_check_val_fx", self._should_validate))
        patches.enter_context(wrapped(trainer._logger_connector, "log_metrics", self._log_metrics))
        if (split := self._training.core.feed.split) > 1:
            self._batch = DividedBatch(
                trainer.lightning_module, trainer.accumulate_grad_batches, split
            )
            self._batch.patch_clipping(patches)
            optimization = self._loop.automatic_optimization
            patches.enter_context(
                wrapped(
                    optimization,
                    "_make_zero_grad_fn",
                    lambda make, index, one: make(index - self._skipped, one),
                )
            )
            patches.enter_context(wrapped(trainer.strategy, "backward", self._backward))
            patches.enter_context(wrapped(self._loop, "update_lr_schedulers", self._once_per_step))
            patches.enter_context(
                wrapped(trainer._logger_connector, "update_train_step_metrics", self._once_per_step)
            )
        patches.callback(lambda: self._set_step(self._step))
        patches.callback(lambda: self._set_epoch(int(trainer.current_epoch)))
        self._set_step(self._step)
        if self._has_epochs:
            epoch = self._run_epoch() + self._epochs_before
            was_resumed = (
                trainer.fit_loop.restarted_mid_epoch or trainer.fit_loop.restarted_on_epoch_end
            )
            self._start_epochs(trainer.current_epoch + was_resumed, epoch + was_resumed)
            self._set_epoch(epoch)

    @property
    def _step(self) -> int:
        return int(self._session.shown_step)

    def _on_run_start(self, start: Callable[[Any], None], fetcher: Any) -> None:
        """Starts an epoch of the Trainer with batches that the engine chooses."""
        self._training.core.feed.begin_pass()
        start(fetcher)
        if (share := share_of(self._training.core.feed.loader)) and share.next_pass:
            # The Trainer may keep an iterator that it has created, and that has prefetched, before the training began.
            iter(fetcher)
        self._epoch_began = self._training.metrics
        if self._is_shown:
            self._set_step(self._session.shown_step)
        if self._has_epochs:
            self._epoch = self._run_epoch()
            self._epoch_start = self._epoch * self._per_epoch if self._per_epoch else self._step
            self._set_epoch(self._epoch + self._epochs_before)
            self._set_batches(None, is_last=False)

    def _advance(self, advance: Callable[[Any], None], fetcher: Any) -> None:
        if self._has_epochs and fetcher.done:
            self._training.core.feed.begin_pass()  # a fast worker needs more than one pass for an epoch of the run
            iter(fetcher)
        self._is_validation_due = False
        if self._training.core.feed.split > 1:
            self._skip_other_parts()
        advance(fetcher)
        if self._has_epochs and self._run_epoch() > self._epoch + 1:
            own, now = self._epoch + self._epochs_before, self._run_epoch() + self._epochs_before
            self._start_epochs(own + 1, now)
            self._set_epoch(Count(now - 1, own - 1))

    def _start_epochs(self, first: int, end: int) -> None:
        """Starts the epochs that the run has passed without this worker. Their ends, with validation and checkpoints, happen once."""
        call = importlib.import_module(type(self._trainer.fit_loop).__module__).call
        for epoch in range(first, end):
            self._set_epoch(epoch)
            call._call_callback_hooks(self._trainer, "on_train_epoch_start")
            call._call_lightning_module_hook(self._trainer, "on_train_epoch_start")

    def _should_validate(self, should_check: Callable[[Any], bool], fetcher: Any) -> bool:
        trainer = self._trainer
        if not isinstance(trainer.val_check_batch, int) or trainer.should_stop:
            return should_check(fetcher)
        return self._is_validation_due and self._loop._should_check_val_epoch()

    def _skip_other_parts(self) -> None:
        """Gives this worker the last batch indices of a step, so that Lightning and the program find its end where they expect it."""
        whole, ready = (
            self._trainer.accumulate_grad_batches,
            self._loop.batch_progress.current.ready,
        )
        if ready % whole == 0:
            self._batch.follow(whole)
            self._batch.clipping.begin_step()
            self._is_new_step = not self._session.is_mid_step
            self._skipped = max(
                0, min(whole, self._trainer.num_training_batches - ready) - self._batch.part
            )
            self._set_batches(ready + self._skipped, is_last=False)

    def _backward(
        self, backward: Callable[..., torch.Tensor], loss: torch.Tensor, *arguments: object
    ) -> torch.Tensor:
        """Lightning has divided the loss by the whole accumulation, but this worker adds up only a part of it."""
        return backward(loss * self._batch.split, *arguments)

    def _once_per_step(self, call: Callable[..., None], *arguments: Any, **options: Any) -> None:
        if not self._session.is_mid_step:
            call(*arguments, **options)

    def _log_metrics(
        self, log: Callable[..., None], metrics: dict[str, Any], *arguments: Any, **options: Any
    ) -> None:
        now, metrics = self._training.metrics, dict(metrics)
        is_step = self._trainer._logger_connector._first_loop_iter is not None
        names = {
            name + suffix
            for name in self._losses
            for suffix in ("", "_step" if is_step else "_epoch")
        } & metrics.keys()
        loss = now.loss_since(self._logged if is_step else self._epoch_began)
        if names and self._trainer.training and math.isfinite(loss):
            metrics.update(dict.fromkeys(names, torch.tensor(loss, device="cpu")))
            self._logged = now if is_step else self._logged
        log(metrics, *arguments, **options)

    def _stops(self) -> list[float | None]:
        trainer, every = self._trainer, self._trainer.val_check_batch
        saves = [getattr(one, "_every_n_train_steps", None) for one in trainer.checkpoint_callbacks]
        validates = (
            every // trainer.accumulate_grad_batches
            if isinstance(every, int) and trainer.enable_validation
            else None
        )
        return [
            self._per_epoch,
            *saves,
            validates,
            trainer.log_every_n_steps if trainer.loggers else None,
        ]

    def _run_epoch(self) -> int:
        return (
            self._step // self._per_epoch
            if self._per_epoch
            else int(self._training.metrics.epoch + 1e-9)
        )

    def _batches(self) -> int:
        """Returns the batches of the run that ``val_check_interval`` counts."""
        trainer, accumulation = self._trainer, self._trainer.accumulate_grad_batches
        if trainer.check_val_every_n_epoch is not None and self._has_epochs:
            return min(
                (self._step - self._epoch_start) * accumulation, trainer.num_training_batches
            )
        if not self._per_epoch:
            return self._step * accumulation
        epochs, steps = divmod(self._step, self._per_epoch)
        return epochs * trainer.num_training_batches + steps * accumulation

    def _set_step(self, step: int) -> None:
        step = self._loop._batches_that_stepped = step + self._steps_before
        if self._is_manual:
            # The global step counts the steps of all optimizers, of which the other workers take as many per batch as this one.
            reached = self._steps_before + self._step * self._own_steps / max(1, self._own_batches)
            step = (
                moved(self._total.completed, reached)
                if reached > self._total.completed
                else self._total.completed
            )
        self._total.ready, self._total.completed = int(step), step

    def _set_epoch(self, epoch: int) -> None:
        progress = self._trainer.fit_loop.epoch_progress
        for counts in progress.current, progress.total:
            change = int(epoch) - int(counts.completed)
            counts.ready, counts.started, counts.processed = (
                int(one) + change for one in (counts.ready, counts.started, counts.processed)
            )
            counts.completed = epoch

    def _set_batches(self, batches: int | None, is_last: bool) -> None:
        progress = self._loop.batch_progress
        counts = progress.current
        if batches is None:
            batches = (self._step - self._epoch_start) * self._trainer.accumulate_grad_batches
        change = batches - counts.ready
        counts.ready, counts.started = batches, batches
        counts.processed, counts.completed, progress.is_last_batch = (
            counts.processed + change,
            counts.completed + change,
            is_last,
        )


def averages_of(trainer: Any) -> list[AveragedModel]:
    """Returns the moving averages of the Trainer's ``WeightAveraging`` callbacks."""
    return [
        one._average_model
        for one in trainer.callbacks
        if isinstance(getattr(one, "_average_model", None), AveragedModel)
    ]


def _is_loss(metric: Any, loss: torch.Tensor) -> bool:
    if not metric.is_tensor or metric.meta.fx != "training_step":
        return False
    value = (
        metric._forward_cache
        if metric.meta.on_step
        else metric.value / getattr(metric, "cumulated_batch_size", 1)
    )
    return value is not None and math.isclose(float(value.detach()), float(loss), rel_tol=1e-6)
