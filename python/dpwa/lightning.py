"""Dpwa for PyTorch Lightning."""
from __future__ import annotations

import math
from typing import Any, Callable

import torch
from lightning.pytorch.callbacks import GradientAccumulationScheduler
from lightning.pytorch.strategies import SingleDeviceStrategy
from lightning.pytorch.strategies.launchers.launcher import _Launcher
from lightning.pytorch.utilities import rank_zero_only

from ._place import Place, place
from ._sharing import Share, divide
from .training import Training, require_no_process_group


class DpwaStrategy(SingleDeviceStrategy):
    """Makes a Trainer a worker: ``Trainer(strategy=DpwaStrategy())``. Each worker uses one device.

    The limits mean what they mean with DistributedDataParallel: epochs are divided among the workers, and ``max_steps`` is for each of
    them, on average. Each worker keeps its checkpoints in a folder ``workerN``, and only worker 0 uses the loggers. After ``fit()``, all
    have the merged model, and ``save_checkpoint()`` saves it in one of them.

    :param divide_data: False if each worker has its own data. The learning rate then stays as it is.
    :param seed: the seed of the order of the data, the same in all workers
    :param options: passed to :class:`dpwa.training.Training`, such as ``scale_lr``
    """

    strategy_name = "dpwa"
    parallel_devices: list[torch.device] | None = None  # the Trainer sets them

    def __init__(self, *, divide_data: bool = True, seed: int = 0, **options: Any) -> None:
        super().__init__()
        require_no_process_group()
        self._place = place(options.get("name"), options.get("config_file"))
        self._divides_data, self._seed, self._options = divide_data, seed, {"scale_lr": divide_data, **options}
        self.global_rank = rank_zero_only.rank = self._place.index
        self.world_size = self._place.count
        self.training: Training | None = None  #: once it has begun
        self._launcher = _OwnCheckpoints(self._place)
        self._shares: list[Share] = []
        self._state: dict[str, Any] | None = None
        self._steps, self._limits, self._has_ended = math.inf, (-1, -1), False

    @property
    def root_device(self) -> torch.device:
        return self.parallel_devices[0] if self.parallel_devices else self._root_device

    @property
    def is_global_zero(self) -> bool:
        """Every worker writes its own checkpoints. After the training, only one saves."""
        return not self._has_ended or self.training.finish().saves

    def process_dataloader(self, dataloader: Any) -> Any:
        if self._divides_data and self.lightning_module.trainer.training:
            share = divide(dataloader, self._place, self._seed)
            if share is not None and self.training and not self.training.done:
                share.follow(self.training, self.lightning_module.trainer.accumulate_grad_batches)  # reload_dataloaders_every_n_epochs
            elif share is not None:
                self._shares.append(share)
        return dataloader

    def setup(self, trainer: Any) -> None:
        if trainer.state.fn == "fit":
            # Another fit() continues the clock, as it continues the Trainer's own counters.
            continues = self.training and trainer.global_step > 0 and not trainer.ckpt_path
            self._state, self.training, self._has_ended = self.training._state if continues else None, None, False
        super().setup(trainer)
        if trainer.state.fn == "fit":
            self._steps, self._limits = self._common_steps(trainer), (trainer.max_epochs or -1, trainer.max_steps)
            if math.isfinite(self._steps) and (trainer.ckpt_path or self._state):
                # A fast worker may continue from beyond its own limits.
                trainer.fit_loop.max_epochs = trainer.fit_loop.epoch_loop.max_steps = -1

    def on_train_start(self) -> None:
        trainer = self.lightning_module.trainer
        if self._state:
            self.optimizers[-1].param_groups[0]["dpwa"] = self._state
        self.training = Training(self.lightning_module, self.optimizers, self._steps, **self._options)
        steps_per_epoch = -(-trainer.num_training_batches // trainer.accumulate_grad_batches)
        for config in self.lr_scheduler_configs if math.isfinite(self._steps) else []:
            steps = config.frequency * (1 if config.interval == "step" else steps_per_epoch)
            if math.isfinite(steps):
                self.training.follow(config.scheduler, 1 / steps)
        for share in self._shares:
            share.follow(self.training, trainer.accumulate_grad_batches)
        self._extend_limits()

    def training_step(self, *args: Any, **kwargs: Any) -> Any:
        output = super().training_step(*args, **kwargs)
        loss = output.get("loss") if isinstance(output, dict) else output
        self.training.loss = loss.detach() if isinstance(loss, torch.Tensor) and loss.numel() == 1 else None
        return output

    def optimizer_step(self, *args: Any, **kwargs: Any) -> Any:
        output = super().optimizer_step(*args, **kwargs)
        self._extend_limits()
        if self.training.done:
            # It then validates the merged model, and saves its last checkpoint.
            trainer = self.lightning_module.trainer
            trainer.should_stop, trainer.fit_loop.min_epochs, trainer.fit_loop.epoch_loop.min_steps = True, 0, None
            trainer.check_val_every_n_epoch = trainer.check_val_every_n_epoch and 1
        return output

    def on_train_end(self) -> None:
        self.training.finish()  # after early stopping
        self._has_ended = True

    def save_checkpoint(self, checkpoint: dict[str, Any], filepath: Any, storage_options: Any = None) -> None:
        if path := self.training.finish().save_path(filepath) if self._has_ended else filepath:
            self.checkpoint_io.save_checkpoint(checkpoint, path, storage_options=storage_options)

    def teardown(self) -> None:
        if self.training:
            self.training.close()
        super().teardown()

    def _common_steps(self, trainer: Any) -> float:
        """Returns the clock at which the training ends. If that is unknown, the first worker that reaches the Trainer's limits ends it."""
        has_regular_steps = self.lightning_module.automatic_optimization and not any(
            isinstance(callback, GradientAccumulationScheduler) for callback in trainer.callbacks)
        steps = trainer.estimated_stepping_batches if has_regular_steps and self._place.count > 1 else 0
        return steps if steps > 0 else math.inf

    def _extend_limits(self) -> None:
        """A fast worker goes beyond the Trainer's limits. They stay the user's until it would stop there, because callbacks read them."""
        trainer, (epochs, steps) = self.lightning_module.trainer, self._limits
        if math.isfinite(self._steps):
            trainer.fit_loop.max_epochs = epochs if epochs < 0 else max(epochs, trainer.current_epoch + 1 + trainer.is_last_batch)
            trainer.fit_loop.epoch_loop.max_steps = steps if steps < 0 else max(steps, trainer.global_step + 2)


class _OwnCheckpoints(_Launcher):
    """Gives each worker its own folder. A launcher is the only part of a strategy that runs before ``ckpt_path="last"`` is looked up."""

    is_interactive_compatible = True

    def __init__(self, worker: Place) -> None:
        self._place, self._moved = worker, set()

    def launch(self, function: Callable[..., Any], *args: Any, trainer: Any, **kwargs: Any) -> Any:
        for callback in set(trainer.checkpoint_callbacks) - self._moved if self._place.count > 1 else ():
            callback.dirpath = self._place.folder(callback.dirpath or f"{trainer.default_root_dir}/checkpoints")
            self._moved.add(callback)
        loop = trainer.fit_loop
        limits = loop.max_epochs, loop.min_epochs, loop.epoch_loop.max_steps, loop.epoch_loop.min_steps
        validation = trainer.check_val_every_n_epoch
        try:
            return function(*args, **kwargs)
        finally:
            loop.max_epochs, loop.min_epochs, loop.epoch_loop.max_steps, loop.epoch_loop.min_steps = limits
            trainer.check_val_every_n_epoch = validation

    def kill(self, signum: Any) -> None:
        """There are no other processes."""
