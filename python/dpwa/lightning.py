"""Dpwa for PyTorch Lightning."""
from __future__ import annotations

import functools
import math
from typing import Any, Callable

import torch
from lightning.pytorch.callbacks import GradientAccumulationScheduler
from lightning.pytorch.strategies import SingleDeviceStrategy
from lightning.pytorch.strategies.launchers.launcher import _Launcher
from lightning.pytorch.utilities import rank_zero_only

from ._feed import Feed
from ._place import Place, place
from ._sharing import Share, divide
from .training import Training, require_no_process_group


class DpwaStrategy(SingleDeviceStrategy):
    """Makes a Trainer a worker: ``Trainer(strategy=DpwaStrategy())``. Each worker uses one device.

    The limits mean what they mean with DistributedDataParallel: epochs are divided among the workers, and ``max_steps`` is for each of
    them, on average. Each worker keeps its checkpoints in a folder ``workerN``, and only worker 0 uses the loggers. After ``fit()``, all
    have the merged model, and ``save_checkpoint()`` saves it in one of them.

    :param divide_data: False if each worker has its own data, of any size. The learning rate then stays as it is.
    :param seed: the seed of the order of the data. That of the first worker applies.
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
        self._launcher = _Fit(self._place, self._begin_pass)
        self._is_batch_new = False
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
        trainer = self.lightning_module.trainer
        if trainer.training:
            share = divide(dataloader, self._place, self._seed, is_own=not self._divides_data)
            if share is not None:
                share.epoch = trainer.current_epoch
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
        steps_per_epoch = -(-trainer.num_training_batches // trainer.accumulate_grad_batches)
        feed = self._create_feed(trainer, steps_per_epoch)
        self.training = Training(self.lightning_module, self.optimizers, self._steps, _feed=feed, **self._options)
        # Another fit() begins new schedules, which a worker that trains alone leaves to the Trainer.
        follows = math.isfinite(self._steps) and (self._place.count > 1 or not self._state)
        for config in self.lr_scheduler_configs if follows else []:
            steps = config.frequency * (1 if config.interval == "step" else steps_per_epoch)
            if math.isfinite(steps):
                self.training.follow(config.scheduler, 1 / steps)
        self.training._begin()
        self._follow_training()

    def on_train_batch_start(self, *args: Any, **kwargs: Any) -> None:
        self._is_batch_new = True

    def training_step(self, *args: Any, **kwargs: Any) -> Any:
        # An optimizer such as LBFGS runs this several times for one batch.
        if self._is_batch_new:
            self._is_batch_new = False
            self.training._feed.consume()
        output = super().training_step(*args, **kwargs)
        loss = output.get("loss") if isinstance(output, dict) else output
        self.training.loss = loss.detach() if isinstance(loss, torch.Tensor) and loss.numel() == 1 else None
        return output

    def optimizer_step(self, *args: Any, **kwargs: Any) -> Any:
        output = super().optimizer_step(*args, **kwargs)
        self._follow_training()
        return output

    def on_train_end(self) -> None:
        # A worker that has only reached its own limits waits for the others.
        if self.lightning_module.trainer.should_stop:
            self.training._end_early("its Trainer stopped early")
        self.training.finish()
        self._has_ended = True

    def save_checkpoint(self, checkpoint: dict[str, Any], filepath: Any, storage_options: Any = None) -> None:
        def write(path: Any) -> None:
            self.checkpoint_io.save_checkpoint(checkpoint, path, storage_options=storage_options)

        if self._has_ended:
            self.training.finish()._save_in_place(filepath, write)
        else:
            write(filepath)

    def teardown(self) -> None:
        # A worker that is done stays until it has saved the model.
        if self.training and not self.training.done:
            self.training.close()
        super().teardown()

    def _create_feed(self, trainer: Any, steps_per_epoch: float) -> Feed:
        """The engine chooses the samples of a single loader that is read in full. Otherwise, each worker reads a fixed share."""
        loader, share = _only_loader(trainer)
        if share is not None and trainer.num_training_batches != len(share):
            share = None
        epochs = self._limits[0] if self._limits[0] * steps_per_epoch == self._steps else None
        feed = Feed(loader, share, epochs=epochs, accumulation=trainer.accumulate_grad_batches, is_own=not self._divides_data)
        feed.steps_done = trainer.global_step
        return feed

    def _begin_pass(self, start: Callable[[Any], None], fetcher: Any) -> None:
        """Starts an epoch of the Trainer with batches that the engine chooses."""
        feed, (_, share) = self.training._feed, _only_loader(self.lightning_module.trainer)
        if not feed.draws or share is None:
            return start(fetcher)
        feed.share = share  # reload_dataloaders_every_n_epochs
        feed.begin_pass()
        start(fetcher)
        if share.next_pass is not None:
            # The Trainer may keep an iterator that it has created, and that has prefetched, before the training began.
            fetched = fetcher.fetched
            iter(fetcher)
            fetcher.fetched = fetched

    def _follow_training(self) -> None:
        self._extend_limits()
        if self.training.done:
            # It then validates the merged model, and saves its last checkpoint.
            trainer = self.lightning_module.trainer
            trainer.should_stop, trainer.fit_loop.min_epochs, trainer.fit_loop.epoch_loop.min_steps = True, 0, None
            trainer.check_val_every_n_epoch = trainer.check_val_every_n_epoch and 1

    def _common_steps(self, trainer: Any) -> float:
        """Returns the steps of each worker on average. If that is unknown, each worker trains until it reaches the Trainer's limits."""
        has_regular_steps = self.lightning_module.automatic_optimization and not any(
            isinstance(callback, GradientAccumulationScheduler) for callback in trainer.callbacks)
        steps = trainer.estimated_stepping_batches if has_regular_steps else 0
        return steps if steps > 0 else math.inf

    def _extend_limits(self) -> None:
        """A fast worker goes beyond the Trainer's limits. They stay the user's until it would stop there, because callbacks read them."""
        trainer, (epochs, steps) = self.lightning_module.trainer, self._limits
        if math.isfinite(self._steps):
            trainer.fit_loop.max_epochs = epochs if epochs < 0 else max(epochs, trainer.current_epoch + 1 + trainer.is_last_batch)
            trainer.fit_loop.epoch_loop.max_steps = steps if steps < 0 else max(steps, trainer.global_step + 2)


def _only_loader(trainer: Any) -> tuple[Any, Share | None]:
    """Returns the Trainer's loader and its share, unless it combines several."""
    loader, *others = trainer.fit_loop._combined_loader.flattened
    parts = (getattr(loader, name, None) for name in ("batch_sampler", "sampler"))
    return (None, None) if others else (loader, next((part for part in parts if isinstance(part, Share)), None))


class _Fit(_Launcher):
    """Changes the Trainer for the time of a run, and gives each worker its own folder for checkpoints.

    A launcher is the only part of a strategy that runs before ``ckpt_path="last"`` is looked up.
    """

    is_interactive_compatible = True

    def __init__(self, worker: Place, begin_pass: Callable[[Callable[[Any], None], Any], None]) -> None:
        self._place, self._begin_pass, self._moved = worker, begin_pass, set()

    def launch(self, function: Callable[..., Any], *args: Any, trainer: Any, **kwargs: Any) -> Any:
        for callback in set(trainer.checkpoint_callbacks) - self._moved if self._place.count > 1 else ():
            callback.dirpath = self._place.folder(callback.dirpath or f"{trainer.default_root_dir}/checkpoints")
            self._moved.add(callback)
        loop = trainer.fit_loop
        limits = loop.max_epochs, loop.min_epochs, loop.epoch_loop.max_steps, loop.epoch_loop.min_steps
        validation = trainer.check_val_every_n_epoch
        # No hook of a strategy runs between the callbacks, which may read the loader too, and the start of an epoch.
        loop.epoch_loop.on_run_start = functools.partial(self._begin_pass, loop.epoch_loop.on_run_start)
        try:
            return function(*args, **kwargs)
        finally:
            vars(loop.epoch_loop).pop("on_run_start", None)
            loop.max_epochs, loop.min_epochs, loop.epoch_loop.max_steps, loop.epoch_loop.min_steps = limits
            trainer.check_val_every_n_epoch = validation

    def kill(self, signum: Any) -> None:
        """There are no other processes."""
