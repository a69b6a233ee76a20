"""Gives Lightning's loops the steps, epochs and loss of the run. These are all the members of its loops that Dpwa patches."""
from __future__ import annotations

import functools
import importlib
import math
from typing import Any, Callable

import torch

from .._patches.members import replaced
from ..data import share_of
from ..training import Training
from .counters import Count, in_step, moved

PATCHED = ("on_run_start", "advance", "_should_check_val_fx")

# The private members of a Trainer that Dpwa patches or sets.
USED = (*(f"fit_loop.epoch_loop.{name}" for name in (*PATCHED, "_batches_that_stepped", "batch_progress", "_should_check_val_epoch",
                                                     "automatic_optimization.optim_progress")),
        "fit_loop.epoch_progress", "fit_loop.restarted_mid_epoch", "fit_loop._combined_loader", "_logger_connector.log_metrics",
        "_logger_connector._first_loop_iter", "_data_connector.prepare_data", "_accelerator_connector.use_distributed_sampler")


class RunLoops:
    """Sets the counters of a Trainer's loops after each optimizer step, so that Lightning itself ends epochs, validates and saves.

    Args:
        loader: The Trainer's loader, or ``None`` if it combines several.
        before: The steps and the epochs of earlier calls of ``fit()``.
        is_shown: ``False`` to leave the counters alone, because the run has no plan or only this worker.
    """

    def __init__(self, trainer: Any, training: Training, loader: Any, before: tuple[int, int], is_shown: bool) -> None:
        self._trainer, self._training, self._loader, self._is_shown = trainer, training, loader, is_shown
        self._steps_before, self._epochs_before = before
        self._loop, self._per_epoch = trainer.fit_loop.epoch_loop, training._feed.steps_per_epoch
        self._has_epochs = is_shown and (self._per_epoch is not None or (training._feed.is_common_stream and training._feed.draws))
        resumed = min(trainer.global_step - self._steps_before, int(training._resumption.clock + 1e-6))
        self._step = self._epoch_start = max(int(training.clock + 1e-6), resumed)
        self._epoch = self._run_epoch()
        self._is_validation_due = False
        self._index, self._own_batches = -1, 0
        self._losses: set[str] = set()  #: the names under which the module logs the loss that it returns
        self._logged = self._epoch_began = training.metrics
        for name in PATCHED:
            setattr(self._loop, name, functools.partial(getattr(self, f"_{name.lstrip('_')}"), getattr(self._loop, name)))
        if is_shown:
            connector = trainer._logger_connector
            connector.log_metrics = functools.partial(self._log_metrics, connector.log_metrics)
            self._begin()

    @property
    def step(self) -> float:
        return self._step if self._is_shown else self._training.clock

    def remove(self) -> None:
        for name in PATCHED:
            vars(self._loop).pop(name, None)
        vars(self._trainer._logger_connector).pop("log_metrics", None)
        if self._is_shown:
            self._set_step(int(self._trainer.global_step))
            self._set_epoch(int(self._trainer.current_epoch))

    def train(self, training_step: Callable[..., Any], batch: Any, *index: int) -> Any:
        """Runs the module's step, in which ``batch_idx`` and ``global_step`` skip the numbers that other workers have trained on."""
        if not self._is_shown:
            return training_step(batch, *index)
        counts = [Count(one, self._index if self._index < one else one - 1, self._own_batches) for one in index]
        self._index, self._own_batches = self._loop.batch_idx, self._own_batches + 1
        total = self._loop.automatic_optimization.optim_progress.optimizer.step.total
        with replaced(total, "completed", in_step(total.completed, self._training.steps_taken)):
            return training_step(batch, *counts)

    def trained(self, loss: torch.Tensor) -> None:
        """Finds the metrics that are the loss, in the first steps only, because that waits for the device."""
        if self._is_shown and self._training.steps_taken < 2:
            for metric in self._loop._results.values():
                if metric.is_tensor and metric.meta.fx == "training_step" and _is_loss(metric, loss):
                    self._losses.add(metric.meta.name)

    def stepped(self) -> None:
        """Moves the counters after an optimizer step. Lightning then adds 1 to its step counts."""
        if not self._is_shown:
            return
        trainer, training = self._trainer, self._training
        validated = self._batches()
        self._step = moved(self._step, training.clock, () if training.done else self._stops())
        self._set_step(self._step + self._steps_before - 1)
        if self._has_epochs:
            is_over = self._run_epoch() > self._epoch
            self._set_batches(trainer.num_training_batches if is_over and self._per_epoch else None, is_last=is_over)
        every = trainer.val_check_batch
        self._is_validation_due = isinstance(every, int) and self._batches() // every > validated // every

    def _begin(self) -> None:
        """Starts at the run's step and epoch. Layers that a callback has unfrozen by then must be unfrozen here too."""
        trainer, epoch = self._trainer, self._epoch + self._epochs_before
        self._set_step(self._step + self._steps_before)
        if not self._has_epochs:
            return
        finetuning = [one for one in trainer.callbacks if hasattr(one, "finetune_function")]
        was_resumed = trainer.fit_loop.restarted_mid_epoch or trainer.fit_loop.restarted_on_epoch_end
        for skipped in range(trainer.current_epoch + was_resumed, epoch + was_resumed) if finetuning else ():
            self._set_epoch(skipped)
            for callback in finetuning:
                callback.on_train_epoch_start(trainer, trainer.lightning_module)
        self._set_epoch(epoch)

    def _on_run_start(self, start: Callable[[Any], None], fetcher: Any) -> None:
        """Starts an epoch of the Trainer with batches that the engine chooses."""
        self._training._feed.begin_pass()
        start(fetcher)
        if (share := share_of(self._loader)) is not None and share.next_pass is not None:
            # The Trainer may keep an iterator that it has created, and that has prefetched, before the training began.
            iter(fetcher)
        self._epoch_began = self._training.metrics
        if self._is_shown:
            self._set_step(self._step + self._steps_before if self._training.steps_taken else int(self._step) + self._steps_before)
        if self._has_epochs:
            self._epoch = self._run_epoch()
            self._epoch_start = self._epoch * self._per_epoch if self._per_epoch else int(self._step)
            self._set_epoch(self._epoch + self._epochs_before)
            self._set_batches(None, is_last=False)

    def _advance(self, advance: Callable[[Any], None], fetcher: Any) -> None:
        if self._has_epochs and fetcher.done:
            self._training._feed.begin_pass()  # a fast worker needs more than one pass for an epoch of the run
            iter(fetcher)
        self._is_validation_due = False
        advance(fetcher)
        if self._has_epochs and self._run_epoch() > self._epoch + 1:
            self._skip_epochs(self._epoch + self._epochs_before, self._run_epoch() - 1 + self._epochs_before)

    def _skip_epochs(self, own: int, last: int) -> None:
        """Starts the epochs that the run has passed during one step. Their ends, with validation and checkpoints, happen once."""
        call = importlib.import_module(type(self._trainer.fit_loop).__module__).call
        for epoch in range(own + 1, last + 1):
            self._set_epoch(epoch)
            call._call_callback_hooks(self._trainer, "on_train_epoch_start")
            call._call_lightning_module_hook(self._trainer, "on_train_epoch_start")
        self._set_epoch(Count(last, own - 1))

    def _should_check_val_fx(self, should_check: Callable[[Any], bool], fetcher: Any) -> bool:
        trainer = self._trainer
        if not self._is_shown or not isinstance(trainer.val_check_batch, int) or trainer.should_stop:
            return should_check(fetcher)
        return self._is_validation_due and self._loop._should_check_val_epoch()

    def _log_metrics(self, log: Callable[..., None], metrics: dict[str, Any], *arguments: Any, **options: Any) -> None:
        now, metrics = self._training.metrics, dict(metrics)
        is_step = self._trainer._logger_connector._first_loop_iter is not None
        names = {name + suffix for name in self._losses for suffix in ("", "_step" if is_step else "_epoch")} & metrics.keys()
        loss = now.loss_since(self._logged if is_step else self._epoch_began)
        if names and self._trainer.training and math.isfinite(loss):
            metrics.update(dict.fromkeys(names, torch.tensor(loss, device="cpu")))
            self._logged = now if is_step else self._logged
        log(metrics, *arguments, **options)

    def _stops(self) -> list[float | None]:
        trainer, every = self._trainer, self._trainer.val_check_batch
        saves = [getattr(one, "_every_n_train_steps", None) for one in trainer.checkpoint_callbacks]
        validates = every // trainer.accumulate_grad_batches if isinstance(every, int) and trainer.enable_validation else None
        return [self._per_epoch, *saves, validates, trainer.log_every_n_steps if trainer.loggers else None]

    def _run_epoch(self) -> int:
        return int(self._step) // self._per_epoch if self._per_epoch else int(self._training.metrics.epoch + 1e-9)

    def _batches(self) -> int:
        """Returns the batches of the run that ``val_check_interval`` counts."""
        trainer, accumulation = self._trainer, self._trainer.accumulate_grad_batches
        if trainer.check_val_every_n_epoch is not None and self._has_epochs:
            return min((int(self._step) - self._epoch_start) * accumulation, trainer.num_training_batches)
        if not self._per_epoch:
            return int(self._step) * accumulation
        epochs, steps = divmod(int(self._step), self._per_epoch)
        return epochs * trainer.num_training_batches + steps * accumulation

    def _set_step(self, step: int) -> None:
        total = self._loop.automatic_optimization.optim_progress.optimizer.step.total
        total.ready, total.completed, self._loop._batches_that_stepped = int(step), step, step

    def _set_epoch(self, epoch: int) -> None:
        progress = self._trainer.fit_loop.epoch_progress
        for counts in progress.current, progress.total:
            change = int(epoch) - int(counts.completed)
            counts.ready, counts.started, counts.processed = (int(one) + change for one in (counts.ready, counts.started, counts.processed))
            counts.completed = epoch

    def _set_batches(self, batches: int | None, is_last: bool) -> None:
        progress = self._loop.batch_progress
        counts = progress.current
        if batches is None:
            batches = (int(self._step) - self._epoch_start) * self._trainer.accumulate_grad_batches
        change = batches - counts.ready
        counts.ready, counts.started = batches, batches
        counts.processed, counts.completed, progress.is_last_batch = counts.processed + change, counts.completed + change, is_last


def _is_loss(metric: Any, loss: torch.Tensor) -> bool:
    value = metric._forward_cache if metric.meta.on_step else metric.value / getattr(metric, "cumulated_batch_size", 1)
    return value is not None and math.isclose(float(value.detach()), float(loss), rel_tol=1e-6)
