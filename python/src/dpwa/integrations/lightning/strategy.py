"""A strategy that turns a PyTorch Lightning ``Trainer`` into a worker."""

from __future__ import annotations

import contextlib
import functools
import importlib
import importlib.util
import math
import sys
from typing import Any, Callable

import torch
from torch.utils.data import SequentialSampler

from ... import launch
from ..._frameworks import Moment, require_members
from ..._native.engine import LOGGER, ConfigurationError
from ..._patches import ranks
from ..._patches.members import replaced, wrapped
from ..._process import identity
from ...data import Feed, length_of, share_of
from ...islands._group import current_island
from ...schedules._follow import Pace
from ..counters import make_plain
from ..session import Session
from .loops import RunLoops, averages_of
from .main_process import LightningWriter, move_records
from .ranks import AllRanks, OneProcess

# Callbacks that would make each worker train something different, with advice for the error message.
REFUSED = {
    "LearningRateFinder": "Tune with a single worker, and pass the result to all.",
    "BatchSizeFinder": "Tune with a single worker, and pass the result to all.",
    "StochasticWeightAveraging": "Use the WeightAveraging callback instead; Dpwa merges its average across workers.",
}

FIXED_SHARDS = (
    "With manual optimization that plans its steps, a changing accumulation or reloaded loaders, each worker counts its own "
    "steps on a fixed shard, as with DDP. The shard of an absent worker is not read."
)

#: ``lightning.pytorch`` or ``pytorch_lightning``, if the caller knows the class of the Trainer
used_package: str | None = None


class DpwaStrategy:
    """A Lightning strategy that turns a ``Trainer`` into a worker. Use it in place of ``strategy="ddp"``.

    Each worker uses one device, unless it is an island. The Trainer's limits mean the same as in one process: each epoch is
    sharded among the workers, and ``max_steps`` counts the steps of all workers together. The Trainer's step, its epoch and the
    logged loss are those of the whole run. One worker logs and writes checkpoints.
    After ``fit()``, the main process has the merged model, which is also saved as the last checkpoint.

    The object is a ``SingleDeviceStrategy`` from ``lightning``, or from ``pytorch_lightning`` if your script has
    imported only that package. In an island, it has the class and the settings of ``strategy``.

    Args:
        strategy (Strategy | None): A ``DDPStrategy`` or a ``ModelParallelStrategy`` to use between the Trainer's
            processes, which makes them an island. Default: ``DDPStrategy()`` if the processes already form an island
            (see :func:`dpwa.init`), and otherwise none.
        seed: The seed for shuffling the data.
        **options: The same as for :func:`~dpwa.transformers.prepare_trainer`.

    Attributes:
        training (Training | None): The underlying training, or ``None`` before ``fit()`` has started.

    Raises:
        TypeError: If an island cannot use ``strategy``.
        RuntimeError: If a process group exists that is not an island.

    Example::

        from dpwa.lightning import DpwaStrategy

        trainer = lightning.Trainer(max_epochs=10, strategy=DpwaStrategy())
        trainer.fit(module, loader)
    """

    # Provided by the base classes, which are chosen at run time.
    global_rank: int
    world_size: int
    lightning_module: Any
    optimizers: list[torch.optim.Optimizer]
    lr_scheduler_configs: list[Any]

    def __init__(self, strategy: Any = None, *, seed: int = 0, **options: Any) -> None:
        base = _base_for(strategy)
        require_members(base)
        self._session = Session(**options)
        kinds: tuple[type, ...] = (
            type(self),
            AllRanks if identity.is_island() else OneProcess,
            type(base),
        )
        self.__class__ = _derived(*kinds)
        vars(self).update(vars(base))
        self.training: Any = None
        self._base: Any = super()
        self._seed = seed
        self._loops: Any = None
        self._state: str | None = None
        self._steps, self._limits = math.inf, (-1, -1)
        self._is_batch_new = self._has_ended = self._has_saved = False
        self._epochs_before = self._steps_before = 0  #: completed by earlier calls to fit()

    def __repr__(self) -> str:
        return f"DpwaStrategy (for a Trainer from {_package()}; import only one of lightning and pytorch_lightning)"

    @property
    def is_global_zero(self) -> bool:
        """Whether this process writes checkpoints; see :attr:`dpwa.Training.is_main`."""
        return self._session.is_main and self.global_rank == 0

    @property
    def launcher(self) -> _Launcher:
        return _Launcher(self, self._base.launcher)

    def process_dataloader(self, dataloader: Any) -> Any:
        trainer = self.lightning_module.trainer
        if not trainer.training:
            return dataloader
        is_for_ddp = (
            identity.has_process_group() and trainer._accelerator_connector.use_distributed_sampler
        )
        loader = self._session.divide(dataloader, self._seed)
        if share := share_of(loader):
            share.epoch = trainer.current_epoch
            if is_for_ddp and type(getattr(dataloader, "sampler", None)) is SequentialSampler:
                share.order.shuffles = True  # under DDP, Lightning shuffles even without shuffle=True, and scripts rely on that
        return loader

    def setup(self, trainer: Any) -> None:
        if trainer.state.fn != "fit":
            self._base.setup(trainer)
            return
        require_members(*trainer.callbacks)  # by now, they include those of the module
        # A second fit() resumes an interrupted run. After a completed run, it trains for the increase in the limits.
        last, self.training, self._has_ended = (
            self.training if trainer.global_step > 0 and not trainer.ckpt_path else None,
            None,
            False,
        )
        self._state = last.core.resumption.state() if last and not last.done else None
        if last is None:
            self._epochs_before = self._steps_before = 0
        elif last.done:
            self._epochs_before, self._steps_before = trainer.current_epoch, trainer.global_step
        self._set_up_shards(trainer)
        self._steps, self._limits = (
            self._common_steps(trainer),
            (trainer.max_epochs or -1, trainer.max_steps),
        )
        if math.isfinite(self._steps) and (trainer.ckpt_path or last):
            # A checkpoint of fewer workers may have a step beyond the Trainer's limits. They are restored with the run's step.
            trainer.fit_loop.max_epochs = trainer.fit_loop.epoch_loop.max_steps = (
                -1 if self._steps > 0 else 0
            )

    def on_train_start(self) -> None:
        trainer, session = self.lightning_module.trainer, self._session
        require_members(trainer, moment=Moment.TRAIN_START)
        training = self.training = session.prepare(self._create_training, self._settings())
        if training.core.position.has_plan and session.has_peers and not self.lr_scheduler_configs:
            training.core.schedules.watch([self.lightning_module, *trainer.callbacks])
        self._writer = LightningWriter(trainer, session)
        session.begin(
            trainer.global_step - self._steps_before,
            has_tracker=any(map(_is_tracker, trainer.loggers)),
        )
        self._writer.begin()
        self._loops = RunLoops(trainer, session, self._steps_before, self._epochs_before)
        trainer.fit_loop.max_epochs, trainer.fit_loop.epoch_loop.max_steps = self._limits
        self._follow_training()

    def on_train_batch_start(self, batch: Any, *_: Any, **__: Any) -> None:
        self._is_batch_new, self._has_saved = True, False
        self.training.core.boundaries.end_iteration()
        self._follow_training()
        self.training.core.observe_batch(batch)

    def training_step(self, *args: Any) -> Any:
        # An optimizer such as LBFGS runs this several times for one batch.
        feed, module, is_new, self._is_batch_new = (
            self.training.core.feed,
            self.lightning_module,
            self._is_batch_new,
            False,
        )
        if is_new:
            feed.consume()
        output = self._loops.train(self._base.training_step, *args)
        if is_new and output is None and module.automatic_optimization:
            feed.skip()
        if self.training.core.boundaries.is_manual and not self.training.done:
            self.training.core.boundaries.end()  # each batch is a step of the run, however many optimizers it steps
            self._stepped()
        return output

    def optimizer_step(self, *args: Any, **kwargs: Any) -> Any:
        output = self._base.optimizer_step(*args, **kwargs)
        if not self.training.core.boundaries.is_manual:
            self._stepped()
        return output

    def on_train_end(self) -> None:
        # Lightning would restore the script's SIGTERM handler after our last hook, so that a preemption would go unnoticed.
        self.lightning_module.trainer._signal_connector.teardown()
        self._session.finish()
        self._has_ended = True

    def save_checkpoint(
        self, checkpoint: dict[str, Any], filepath: Any, storage_options: Any = None
    ) -> None:
        def write(path: Any) -> None:
            self._base.save_checkpoint(checkpoint, path, storage_options)
            if self._has_ended and "Async" in type(self._base.checkpoint_io).__name__:
                self._base.checkpoint_io.teardown()  # only a write that has returned counts as saved

        make_plain(checkpoint)
        if self.training and isinstance(self, AllRanks) and "optimizer_states" in checkpoint:
            checkpoint["dpwa"] = (
                self.training.core.resumption.state()
            )  # the loader of a sharded optimizer drops keys that it does not know
        if self._has_ended:
            self.training.core.merge().save(filepath, write, all_ranks=True)
        elif self._session.is_main:
            write(filepath)
            if self._loops:
                self._writer.publish(str(filepath))
        self._has_saved = True

    def load_checkpoint(self, *args: Any, **kwargs: Any) -> Any:
        checkpoint = self._base.load_checkpoint(*args, **kwargs)
        for callback in (
            self.lightning_module.trainer.checkpoint_callbacks if self.lightning_module else ()
        ):
            move_records(
                (checkpoint.get("callbacks") or {}).get(callback.state_key, {}),
                getattr(callback, "dirpath", None),
            )
        return checkpoint

    def on_exception(self, exception: BaseException) -> None:
        if not self._has_ended:
            self._session.abort(exception)
        self._base.on_exception(exception)

    def teardown(self) -> None:
        if self._loops:
            self._loops.remove()
            self._loops = None
        self._base.teardown()

    def _resume_start(
        self, load: Callable[..., None], checkpoint_path: Any = None, *args: Any, **kwargs: Any
    ) -> None:
        """Loads a checkpoint, unless the main process has replaced it with a newer one since the program has found it."""
        try:
            load(checkpoint_path, *args, **kwargs)
            is_loaded = True
        except FileNotFoundError:
            is_loaded = False
        loaded_by = current_island().gather("load the checkpoint", is_loaded)
        if all(loaded_by):
            return
        if any(loaded_by):
            raise ConfigurationError(
                f"{checkpoint_path} was deleted while the ranks of this island loaded it. Start the worker again."
            )
        self._session.vanished_checkpoint = str(checkpoint_path)
        load(None)

    def _call_hooks(
        self, call: Callable[..., Any], trainer: Any, name: str, *args: Any, **kwargs: Any
    ) -> Any:
        """Calls a hook of the callbacks or of the module. Those that may write a checkpoint first check the role."""
        if name in ("on_fit_start", "on_train_start"):
            return self._call_start_hooks(call, trainer, name, *args, **kwargs)
        if not (self._loops and name.startswith("on_")):
            return call(trainer, name, *args, **kwargs)
        if name == "on_train_end":
            self._loops.remove()
            self._session.end(
                self._writer.save_last, trainer.should_stop
            )  # one that has only reached its own limits waits for the others
            self._writer.end()
            self._loops = None
        elif name in ("on_train_batch_end", "on_validation_end", "on_train_epoch_end"):
            self._writer.update_role()
        if name in ("on_train_batch_start", "on_train_batch_end"):
            args = (*args[:-1], self._loops.index_in_hook(args[-1]))
        with ranks.guard(self.training.is_main_worker):
            output = call(trainer, name, *args, **kwargs)
        if name in ("on_validation_end", "on_train_epoch_start", "on_train_batch_start"):
            self._writer.publish_history(is_due=name != "on_train_batch_start")
        if name == "on_train_batch_end":
            self._session.is_leaving = trainer.should_stop and self._has_saved
        return output

    def _call_start_hooks(
        self, call: Callable[..., Any], trainer: Any, name: str, *args: Any, **kwargs: Any
    ) -> Any:
        """Calls them with the run's weights and step. Lightning restores a checkpoint's optimizer only after ``on_fit_start``."""
        loop = trainer.fit_loop
        is_ready = (
            loop._combined_loader is not None
            and self._steps > 0
            and (name == "on_train_start" or not trainer.ckpt_path)
        )
        owners = trainer.callbacks if "callback" in call.__name__ else [self.lightning_module]
        step = self._steps_before + self._session.enter_before(
            name, owners if is_ready else [], self._create_training, self._settings()
        )
        total = loop.epoch_loop.automatic_optimization.optim_progress.optimizer.step.total
        with (
            replaced(total, "completed", step)
            if step > trainer.global_step
            else contextlib.nullcontext()
        ):
            return call(trainer, name, *args, **kwargs)

    def _settings(self) -> Any:
        trainer = self.lightning_module.trainer
        return [*self.optimizers, *self.lr_scheduler_configs, trainer.accumulate_grad_batches]

    def _create_training(self) -> None:
        trainer, session = self.lightning_module.trainer, self._session
        feed = self._describe_feed(trainer)
        # A checkpoint written without Dpwa may have had another world size, and so another number of steps per epoch.
        per_epoch = feed["epochs"] and feed["steps_per_epoch"]
        done = (
            trainer.global_step
            if self.lightning_module.automatic_optimization
            else trainer.fit_loop.epoch_loop._batches_that_stepped
        )
        if per_epoch and not 0 <= done - trainer.current_epoch * per_epoch <= per_epoch:
            done = max(min(1, done), trainer.current_epoch * per_epoch)
        if self._state:
            self.optimizers[-1].param_groups[0]["dpwa"] = self._state
        is_planned = (
            self._is_regular
            and feed["is_read_fully"]
            and (feed["epochs"] or math.isfinite(self._steps))
        )
        feed["split"] = session.split(
            feed["accumulation"],
            feed["loader"],
            (trainer.ckpt_path or self._state) and self.optimizers[-1],
            obstacle=None if is_planned else "it counts its own steps",
            doubt=_why_clipping_keeps(trainer),
        )
        training = session.create_training(
            self.lightning_module,
            self.optimizers,
            self._steps,
            feed=Feed(**feed, is_own=session.has_own_data),
            steps_done=done if trainer.ckpt_path else 0,
            ema=averages_of(trainer),
            include_frozen="BaseFinetuning" in _callbacks_of(trainer),
        )  # that callback will unfreeze layers
        training.core.callbacks = trainer.callbacks
        training.core.boundaries.is_manual = (
            self._is_regular and not self.lightning_module.automatic_optimization
        )
        has_epochs = feed["steps_per_epoch"] or (
            training.core.feed.is_common_stream and session.has_peers
        )
        for config in self.lr_scheduler_configs if training.core.position.has_plan else []:
            if config.interval == "step" or has_epochs:
                training.core.schedules.add(
                    config.scheduler, pace=Pace(config.interval == "epoch", 1 / config.frequency)
                )

    def _set_up_shards(self, trainer: Any) -> None:
        """Sets up the optimizers. They may ask for the loader's length, but only they show whether the shards must be fixed."""
        session, is_manual = self._session, not self.lightning_module.automatic_optimization
        given, all_ranks = session.ddp_ranks, session.info.world_size * self.world_size
        is_changing = (
            "GradientAccumulationScheduler" in _callbacks_of(trainer)
            or trainer.reload_dataloaders_every_n_epochs
        )
        session.ddp_ranks = all_ranks if is_manual or is_changing else given
        self._base.setup(trainer)
        has_own_steps = (
            self.lr_scheduler_configs
            or trainer.max_steps > 0
            or trainer.fit_loop._combined_loader is not None
        )
        self._is_regular = not (is_changing or (is_manual and has_own_steps))
        if self._is_regular and is_manual:
            session.ddp_ranks = given
        elif not self._is_regular and session.has_peers and given != all_ranks:
            if trainer.max_steps > 0:
                raise RuntimeError(
                    "Dpwa cannot count max_steps with manual optimization, a changing accumulation or reloaded loaders. Use "
                    "max_epochs, or divide max_steps by the number of workers and set DPWA_DDP_RANKS to that number."
                )
            LOGGER.warning(FIXED_SHARDS)

    def _describe_feed(self, trainer: Any) -> dict[str, Any]:
        """The engine chooses the samples of a single loader that is read in full. Otherwise, each worker reads a fixed share."""
        loader, *others = trainer.fit_loop._combined_loader.flattened
        batches, per_epoch, epochs = (
            trainer.num_training_batches,
            _steps_per_epoch(trainer),
            self._limits[0] - self._epochs_before,
        )
        if share := not others and self._session.has_peers and share_of(loader):
            share.limit(batches)
        # If a stream has no length, only the engine can find the ends of its epochs.
        is_in_epochs = epochs * per_epoch == self._steps and (
            batches < math.inf or (share and self._is_regular)
        )
        return dict(
            loader=None if others else loader,
            parts=[loader, *others],
            epochs=epochs if is_in_epochs else None,
            accumulation=trainer.accumulate_grad_batches,
            is_read_fully=batches == (length_of(loader) or math.inf),
            steps_per_epoch=per_epoch if batches < math.inf else None,
        )

    def _stepped(self) -> None:
        self._loops.stepped()
        self._follow_training()

    def _follow_training(self) -> None:
        self._session.stand_by()
        if self.training.done and self.training.summary.outcome != "completed":
            # The Trainer then validates the merged model and saves its last checkpoint. A complete run ends at its limits.
            trainer = self.lightning_module.trainer
            (
                trainer.should_stop,
                trainer.fit_loop.min_epochs,
                trainer.fit_loop.epoch_loop.min_steps,
            ) = True, 0, None
            trainer.check_val_every_n_epoch = trainer.check_val_every_n_epoch and 1

    def _common_steps(self, trainer: Any) -> float:
        """Returns the global steps of the run. If they are unknown, each worker trains until it reaches the Trainer's limits."""
        if not self._is_regular or not 0 < trainer.estimated_stepping_batches < math.inf:
            return math.inf
        epochs = (
            trainer.max_epochs - self._epochs_before if (trainer.max_epochs or -1) > 0 else math.inf
        )
        steps = trainer.max_steps - self._steps_before if trainer.max_steps > 0 else math.inf
        return min(steps, epochs * _steps_per_epoch(trainer)) if epochs > 0 else 0


class _Launcher:
    """Patches the Trainer for the duration of a run. The launcher is the only part of a strategy that runs before ``prepare_data``."""

    is_interactive_compatible = True

    def __init__(self, strategy: Any, inner: Any) -> None:
        self._strategy = strategy
        self.inner = inner  #: the launcher that starts the other ranks of an island

    def launch(self, function: Callable[..., Any], *args: Any, trainer: Any, **kwargs: Any) -> Any:
        strategy, loop, call = (
            self._strategy,
            trainer.fit_loop,
            sys.modules[f"{_package()}.trainer.call"],
        )
        require_members(
            trainer, call, *trainer.loggers, sys.modules.get(f"{_package()}.loggers.csv_logs")
        )
        strategy._session.vanished_checkpoint = None
        with contextlib.ExitStack() as patches:
            if strategy._session.has_peers:
                for name in REFUSED.keys() & _callbacks_of(trainer):
                    raise RuntimeError(
                        f"{name} is not supported with several workers, because it would run separately in each of them. "
                        f"{REFUSED[name]}"
                    )
                patches.enter_context(
                    wrapped(trainer._data_connector, "prepare_data", strategy._prepare_data)
                )
                if trainer.state.fn == "fit":
                    patches.enter_context(
                        wrapped(
                            trainer._checkpoint_connector, "resume_start", strategy._resume_start
                        )
                    )
            for name in "_call_callback_hooks", "_call_lightning_module_hook":
                patches.enter_context(wrapped(call, name, strategy._call_hooks))
            for owner, name in (
                (loop, "max_epochs"),
                (loop, "min_epochs"),
                (loop.epoch_loop, "max_steps"),
                (loop.epoch_loop, "min_steps"),
                (trainer, "check_val_every_n_epoch"),
            ):
                patches.callback(setattr, owner, name, getattr(owner, name))
            return (
                self.inner.launch(function, *args, trainer=trainer, **kwargs)
                if self.inner
                else function(*args, **kwargs)
            )

    def kill(self, signum: Any) -> None:
        if self.inner:
            self.inner.kill(signum)


def _package() -> str:
    is_older = "lightning" not in sys.modules and (
        "pytorch_lightning" in sys.modules or not importlib.util.find_spec("lightning")
    )
    return used_package or ("pytorch_lightning" if is_older else "lightning.pytorch")


def _base_for(strategy: Any) -> Any:
    """Returns the Lightning strategy that ``DpwaStrategy`` extends."""
    strategies = importlib.import_module(f"{_package()}.strategies")
    if strategy is None:
        return (
            strategies.DDPStrategy() if identity.is_island() else strategies.SingleDeviceStrategy()
        )
    is_known = isinstance(strategy, (strategies.DDPStrategy, strategies.ModelParallelStrategy))
    if (
        not is_known
        or isinstance(strategy, strategies.DeepSpeedStrategy)
        or getattr(strategy, "_start_method", "popen") != "popen"
    ):
        raise TypeError(
            f"An island cannot use the strategy {strategy!r}. Pass a DDPStrategy with the default start_method, or a "
            "ModelParallelStrategy with fully_shard."
        )
    launch.init(island=True)
    return strategy


@functools.cache
def _derived(kind: type, mixin: type, base: type) -> type:
    return (
        kind
        if issubclass(kind, mixin)
        else type(base)(kind.__name__, (kind, mixin, base), {"__module__": kind.__module__})
    )


def _callbacks_of(trainer: Any) -> set[str]:
    """Returns the names of the callbacks' classes and of their base classes."""
    return {kind.__name__ for callback in trainer.callbacks for kind in type(callback).__mro__}


def _is_tracker(logger: object) -> bool:
    """Returns whether another main process would open another run. The loggers that write files continue in the same folder."""
    return not any(
        kind.__name__ in ("CSVLogger", "TensorBoardLogger") for kind in type(logger).__mro__
    )


def _why_clipping_keeps(trainer: Any) -> str | None:
    """Dpwa adapts only ``clip_grad_norm_`` to a divided batch, so other ways to clip would change the objective."""
    if trainer.gradient_clip_val and trainer.gradient_clip_algorithm == "value":
        return "the gradients are clipped by value"
    default = importlib.import_module(_package()).LightningModule.configure_gradient_clipping
    if type(trainer.lightning_module).configure_gradient_clipping is not default:
        return "the module overrides configure_gradient_clipping"
    return None


def _steps_per_epoch(trainer: Any) -> Any:
    batches = trainer.num_training_batches
    return (
        math.ceil(batches / trainer.accumulate_grad_batches) if math.isfinite(batches) else math.inf
    )
