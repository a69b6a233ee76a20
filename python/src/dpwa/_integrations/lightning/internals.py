"""Every use of Lightning's private members and of its loops by this integration.

This module knows where Lightning keeps things, and its callers decide what to do with them. If a
release of Lightning renames a member, change it here and in ``_frameworks/private_members.py``,
whose table is checked before the first step.
"""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Protocol

import torch
from torch.optim.swa_utils import AveragedModel

from ..._frameworks import require_members
from ..._patches.members import Patch, Wrapper, replaced, wrapped
from . import package

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger, Logger
    from lightning.pytorch.strategies import Strategy


class Fetcher(Protocol):
    """Lightning's iterator over the training loaders. Calling ``iter()`` on it restarts them."""

    done: bool

    def __iter__(self) -> Iterator[object]: ...


def require_trainer_members(trainer: Trainer) -> None:
    """Raises a ``ConfigurationError`` if the Trainer or a logger lacks a member that Dpwa uses."""
    csv_logs = sys.modules.get(f"{package.name()}.loggers.csv_logs")
    require_members(trainer, package.module("trainer.call"), *trainer.loggers, csv_logs)


# Counters. Lightning counts how many steps, batches and epochs are "ready", "started", "processed"
# and "completed". Some of these may hold a Count, so the readers here convert them to int.


class Counters:
    """Overwrites the progress of a Trainer. A step or an epoch that is set may be a ``Count``.

    Args:
        is_manual: Whether to use the separate step counter of manual optimization.
    """

    def __init__(self, trainer: Trainer, is_manual: bool) -> None:
        self._fit_loop = trainer.fit_loop
        self._loop = trainer.fit_loop.epoch_loop
        if is_manual:
            self._steps = self._loop.manual_optimization.optim_step_progress.total
        else:
            self._steps = self._loop.automatic_optimization.optim_progress.optimizer.step.total

    @property
    def step(self) -> int:
        """``trainer.global_step`` as an ordinary number."""
        return int(self._steps.completed)

    @property
    def shown_step(self) -> int:
        """``trainer.global_step`` as the program sees it. Do not compute with it."""
        return self._steps.completed

    @property
    def batches(self) -> int:
        """The number of batches that have begun in this epoch."""
        return self._loop.batch_progress.current.ready

    @property
    def batch_index(self) -> int:
        """The index of the current batch in its epoch."""
        return self._loop.batch_idx

    def set_step(self, step: int) -> None:
        """Sets ``trainer.global_step``."""
        self._steps.ready = int(step)
        self._steps.completed = step

    def showing_step(self, step: int) -> Patch:
        """Sets ``trainer.global_step`` within a block."""
        return replaced(self._steps, "completed", step)

    def set_logged_step(self, step: int) -> None:
        """Sets the step that the loggers record, and that ``log_every_n_steps`` refers to."""
        self._loop._batches_that_stepped = step

    def set_epoch(self, epoch: int) -> None:
        """Sets ``trainer.current_epoch``, and moves the other counts of epochs by as much."""
        progress = self._fit_loop.epoch_progress
        for counts in (progress.current, progress.total):
            change = int(epoch) - int(counts.completed)
            counts.ready = int(counts.ready) + change
            counts.started = int(counts.started) + change
            counts.processed = int(counts.processed) + change
            counts.completed = epoch

    def set_batches(self, batches: int, is_last: bool) -> None:
        """Sets :attr:`batches`, and whether the current batch ends the epoch."""
        progress = self._loop.batch_progress
        counts = progress.current
        change = batches - counts.ready
        counts.ready = batches
        counts.started = batches
        counts.processed += change
        counts.completed += change
        progress.is_last_batch = is_last


def global_step(trainer: Trainer) -> int:
    return int(trainer.global_step)


def current_epoch(trainer: Trainer) -> int:
    return int(trainer.current_epoch)


def training_steps(trainer: Trainer) -> int:
    """Like :func:`global_step`, but a batch with manual optimization counts as one step."""
    if trainer.lightning_module.automatic_optimization:
        return global_step(trainer)
    return int(trainer.fit_loop.epoch_loop._batches_that_stepped)


def global_step_at_least(trainer: Trainer, step: int) -> Patch:
    """Raises the step counter of automatic optimization to ``step`` within a block."""
    if step <= global_step(trainer):
        return contextlib.nullcontext()
    return Counters(trainer, is_manual=False).showing_step(step)


def resumes_started_epoch(trainer: Trainer) -> bool:
    """Returns whether the loaded checkpoint is from the middle or the end of an epoch."""
    return trainer.fit_loop.restarted_mid_epoch or trainer.fit_loop.restarted_on_epoch_end


# Limits and intervals.


def set_limits(trainer: Trainer, max_epochs: int, max_steps: int) -> None:
    trainer.fit_loop.max_epochs = max_epochs
    trainer.fit_loop.epoch_loop.max_steps = max_steps


def stop_after_validation(trainer: Trainer) -> None:
    """Makes the Trainer validate, save and stop, whatever its minimum length and its intervals."""
    trainer.should_stop = True
    trainer.fit_loop.min_epochs = 0
    trainer.fit_loop.epoch_loop.min_steps = None
    if trainer.check_val_every_n_epoch:
        trainer.check_val_every_n_epoch = 1


def restore_limits_on_exit(trainer: Trainer, patches: contextlib.ExitStack) -> None:
    """Restores the settings that the two functions above change, when ``patches`` is closed."""
    for owner, name in (
        (trainer.fit_loop, "max_epochs"),
        (trainer.fit_loop, "min_epochs"),
        (trainer.fit_loop.epoch_loop, "max_steps"),
        (trainer.fit_loop.epoch_loop, "min_steps"),
        (trainer, "check_val_every_n_epoch"),
    ):
        patches.callback(setattr, owner, name, getattr(owner, name))


def validation_interval(trainer: Trainer) -> int | None:
    """Returns the batches between validations, or ``None`` if that is no fixed number."""
    batches = trainer.val_check_batch
    return batches if isinstance(batches, int) else None


def validates_in_this_epoch(trainer: Trainer) -> bool:
    return trainer.fit_loop.epoch_loop._should_check_val_epoch()


def checkpoint_intervals(trainer: Trainer) -> list[int | None]:
    """Returns the ``every_n_train_steps`` of each checkpoint callback."""
    return [getattr(one, "_every_n_train_steps", None) for one in trainer.checkpoint_callbacks]


# Methods that Dpwa wraps within a block. A wrapper receives the original, and then its arguments.


def wrap_callback_hooks(wrapper: Wrapper) -> Patch:
    """Wraps ``call(trainer, hook, ...)``, which calls a hook of all callbacks, for any Trainer."""
    return wrapped(package.module("trainer.call"), "_call_callback_hooks", wrapper)


def wrap_module_hooks(wrapper: Wrapper) -> Patch:
    """Wraps ``call(trainer, hook, ...)``, which calls a hook of the module, for any Trainer."""
    return wrapped(package.module("trainer.call"), "_call_lightning_module_hook", wrapper)


def wrap_prepare_data(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps ``prepare()``, which calls the program's ``prepare_data`` hooks."""
    return wrapped(trainer._data_connector, "prepare_data", wrapper)


def wrap_checkpoint_load(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps ``load(checkpoint_path, ...)``, which reads the file and sets ``trainer.ckpt_path``."""
    return wrapped(trainer._checkpoint_connector, "resume_start", wrapper)


def wrap_epoch_start(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps ``begin(fetcher)``, which follows the program's ``on_train_epoch_start`` hooks."""
    return wrapped(trainer.fit_loop.epoch_loop, "on_run_start", wrapper)


def wrap_batch(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps ``run(fetcher)``, which fetches one batch, trains on it and calls its hooks."""
    return wrapped(trainer.fit_loop.epoch_loop, "advance", wrapper)


def wrap_should_validate(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps ``decide(fetcher)``, which returns whether to validate after this batch."""
    return wrapped(trainer.fit_loop.epoch_loop, "_should_check_val_fx", wrapper)


def wrap_make_zero_grad(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps ``make(batch_index, optimizer)``, which decides whether to clear the gradients."""
    optimization = trainer.fit_loop.epoch_loop.automatic_optimization
    return wrapped(optimization, "_make_zero_grad_fn", wrapper)


def wrap_scheduler_update(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps the method that steps the schedulers that are due."""
    return wrapped(trainer.fit_loop.epoch_loop, "update_lr_schedulers", wrapper)


def wrap_step_logging(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps the method that logs the metrics of a step if that is due."""
    return wrapped(trainer._logger_connector, "update_train_step_metrics", wrapper)


def wrap_log_metrics(trainer: Trainer, wrapper: Wrapper) -> Patch:
    """Wraps ``log(metrics, ...)``, which passes any metrics to the loggers."""
    return wrapped(trainer._logger_connector, "log_metrics", wrapper)


# Loaders and processes.


def has_train_loaders(trainer: Trainer) -> bool:
    """Returns whether Lightning has already asked the program for its training loaders."""
    return trainer.fit_loop._combined_loader is not None


def train_loaders(trainer: Trainer) -> list[Iterable[object]]:
    return list(trainer.fit_loop._combined_loader.flattened)


def set_strategy(trainer: Trainer, strategy: Strategy) -> None:
    trainer._accelerator_connector.strategy = strategy


def replaces_samplers(trainer: Trainer) -> bool:
    """Returns the Trainer's argument ``use_distributed_sampler``."""
    return trainer._accelerator_connector.use_distributed_sampler


def start_method(strategy: Strategy) -> str:
    """Returns how a parallel strategy starts its processes. Only DDP offers a choice."""
    return getattr(strategy, "_start_method", "popen")


def restore_signal_handlers(trainer: Trainer) -> None:
    trainer._signal_connector.teardown()


# Callbacks.


def call_epoch_start_hooks(trainer: Trainer) -> None:
    call = importlib.import_module(type(trainer.fit_loop).__module__).call
    call._call_callback_hooks(trainer, "on_train_epoch_start")
    call._call_lightning_module_hook(trainer, "on_train_epoch_start")


def moving_averages(trainer: Trainer) -> list[AveragedModel]:
    """Returns the models of the Trainer's ``WeightAveraging`` callbacks."""
    models = [getattr(callback, "_average_model", None) for callback in trainer.callbacks]
    return [model for model in models if isinstance(model, AveragedModel)]


class CheckpointSaves:
    """The ways in which a ``ModelCheckpoint`` can save the current model.

    Attributes:
        metrics: The values that the callback can monitor, and can put into the name of a file.
    """

    def __init__(self, trainer: Trainer, callback: ModelCheckpoint) -> None:
        self._trainer = trainer
        self._callback = callback
        self.metrics: dict[str, torch.Tensor] = callback._monitor_candidates(trainer)

    def has_saved_this_step(self) -> bool:
        return int(self._callback._last_global_step_saved) == global_step(self._trainer)

    def save_as_best(self) -> None:
        """Saves a checkpoint and makes it the best one, whatever its score."""
        self._callback._save_none_monitor_checkpoint(self._trainer, self.metrics)

    def save_top_k(self) -> None:
        """Saves a checkpoint as the callback's ``save_top_k`` demands."""
        self._callback._save_topk_checkpoint(self._trainer, self.metrics)

    def save_last(self) -> None:
        """Saves ``last.ckpt`` if the callback has ``save_last``."""
        self._callback._save_last_checkpoint(self._trainer, self.metrics)


def forget_last_saved_step(callback: ModelCheckpoint) -> None:
    callback._last_global_step_saved = 0


# Metrics and loggers.


def training_step_metrics(trainer: Trainer) -> Iterator[tuple[str, float]]:
    """Yields the names and values that ``training_step`` has logged. This waits for the device."""
    metrics = trainer.fit_loop.epoch_loop._results.values()
    require_members(*metrics)
    for metric in metrics:
        if not metric.is_tensor or metric.meta.fx != "training_step":
            continue
        if metric.meta.on_step:
            value = metric._forward_cache
        else:
            value = metric.value / getattr(metric, "cumulated_batch_size", 1)
        if value is not None:
            yield metric.meta.name, float(value.detach())


def is_logging_step(trainer: Trainer) -> bool:
    """Returns whether the metrics that are being logged belong to a step, and not to an epoch."""
    return trainer._logger_connector._first_loop_iter is not None


def overwrites_files(callback: ModelCheckpoint) -> bool:
    """Returns whether a callback replaces a file whose name it wants, instead of adding "-v1"."""
    return not callback._enable_version_counter


def logger_version(logger: Logger) -> int | str | None:
    """Returns the version if the logger has one. Reading ``logger.version`` would choose one."""
    return vars(logger).get("_version")


def set_logger_version(logger: Logger, version: int | str | None) -> None:
    logger._version = version


def keeping_csv_file(logger: CSVLogger) -> Patch:
    """Within a block, keeps the first use of ``logger.experiment`` from deleting its file."""
    modules = (sys.modules[kind.__module__] for kind in type(logger).__mro__)
    experiment_class = next(
        one.ExperimentWriter for one in modules if "ExperimentWriter" in vars(one)
    )
    return replaced(experiment_class, "_check_log_dir_exists", lambda _: None)
