"""The public strategy, through which Lightning calls Dpwa."""

from __future__ import annotations

import functools
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from torch.utils.data import SequentialSampler

from ..._data import share_of
from ..._frameworks import require_members
from ..._native.log import LOGGER
from ..._process import identity
from ...training import Training
from .. import files, followers
from ..counters import make_plain
from ..session import Session
from . import internals, package
from .bases import AllRanks, LateBase, choose_base, inherit_from
from .fit import Fit, FitStage
from .launcher import Launcher
from .main_process import relocate_saved_paths
from .plan import Start, make_plan, set_up_sharding

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.strategies import Strategy
    from lightning.pytorch.utilities.types import STEP_OUTPUT


class DpwaStrategy(LateBase):
    """A Lightning strategy that turns a ``Trainer`` into a worker.

    Use it in place of ``strategy="ddp"``. Each worker uses one device, unless it is an island. The
    Trainer's limits mean the same as in one process: each epoch is sharded among the workers, and
    ``max_steps`` counts the steps of all workers together. The Trainer's step, its epoch and the
    logged loss are those of the whole run. One worker logs and writes checkpoints. After ``fit()``,
    the saver has the merged model, which is also saved as the last checkpoint.

    The object is a ``SingleDeviceStrategy`` from ``lightning``, or from ``pytorch_lightning`` if
    your script has imported only that package. In an island, it has the class and the settings of
    ``strategy``.

    Args:
        strategy (Strategy | None): A ``DDPStrategy`` or a ``ModelParallelStrategy`` to use between
            the Trainer's processes, which makes them an island. Default: ``DDPStrategy()`` if the
            processes already form an island (see :func:`dpwa.init`), and otherwise none.
        seed: The seed for shuffling the data.
        **options: The same as for :func:`~dpwa.transformers.prepare_trainer`.

    Raises:
        TypeError: If an island cannot use ``strategy``.
        RuntimeError: If a process group exists that is not an island.

    Example::

        from dpwa.lightning import DpwaStrategy

        trainer = lightning.Trainer(max_epochs=10, strategy=DpwaStrategy())
        trainer.fit(module, loader)
    """

    def __init__(self, strategy: Strategy | None = None, *, seed: int = 0, **options: Any) -> None:
        base = choose_base(strategy)
        require_members(base)
        self._session = Session(**options)
        inherit_from(base, self)  # Trick: this replaces the class of self.
        self._seed = seed
        # It outlives its fit(), because the program may then save a checkpoint or fit again.
        self._last_fit: Fit | None = None

    def __repr__(self) -> str:
        # A Trainer from the other package rejects this strategy, and quotes this text.
        return (
            f"DpwaStrategy (for a Trainer from {package.name()}; import only one of lightning "
            "and pytorch_lightning)"
        )

    @property
    def training(self) -> Training | None:
        """The underlying training, or ``None`` before ``fit()`` has started."""
        return self._last_fit.training if self._last_fit else None

    @property
    def is_global_zero(self) -> bool:
        """Whether this process writes checkpoints; see :attr:`dpwa.Training.is_main`."""
        return self._session.is_main and self.global_rank == 0

    def mark_unchanged_program(self) -> None:
        """Records that ``dpwa run`` has created this strategy, without the program's knowledge.

        :meta private:
        """
        self._session.is_unchanged_program = True

    @property
    def _fit(self) -> Fit:
        assert self._last_fit is not None, "Lightning has not set this strategy up for fit()"
        return self._last_fit

    def _is_at(self, stage: FitStage) -> bool:
        return self._last_fit is not None and self._last_fit.stage is stage

    # Lightning's calls, in the order of a fit().

    @property
    def launcher(self) -> Launcher:
        # _prepare_data comes from the mixin for one process or an island; see bases.py.
        return Launcher(self._session, super().launcher, self._prepare_data, lambda: self._last_fit)

    def setup(self, trainer: Trainer) -> None:
        if trainer.state.fn != "fit":
            super().setup(trainer)
            return

        require_members(*trainer.callbacks)  # by now, they include those of the module
        start = self._last_fit.next_start(trainer) if self._last_fit else Start()
        self._last_fit = None  # the setup runs the program's hooks, and may fail
        sharding = set_up_sharding(trainer, self._session, super().setup)
        self._last_fit = Fit(trainer, self._session, make_plan(trainer, start, sharding))
        self._last_fit.require_time_left()
        self._last_fit.suspend_limits()

    def process_dataloader(self, dataloader: Iterable[object]) -> Iterable[object]:
        trainer = self.lightning_module.trainer
        if not trainer.training:
            return dataloader

        is_for_ddp = identity.has_process_group() and internals.replaces_samplers(trainer)
        loader = self._session.divide(dataloader, self._seed)
        share = share_of(loader)
        if share:
            share.epoch = internals.current_epoch(trainer)
            # Under DDP, Lightning shuffles even without shuffle=True, and scripts rely on that.
            if is_for_ddp and type(getattr(dataloader, "sampler", None)) is SequentialSampler:
                share.order.shuffles = True
        return loader

    def on_train_start(self) -> None:
        self._fit.begin()

    def on_train_batch_start(self, batch: object, *_: object, **__: object) -> None:
        self._fit.begin_batch(batch)

    def training_step(self, *args: Any) -> STEP_OUTPUT:
        return self._fit.train(super().training_step, *args)

    def optimizer_step(self, *args: Any, **kwargs: Any) -> object:
        output = super().optimizer_step(*args, **kwargs)
        self._fit.optimizer_stepped()
        return output

    def on_train_end(self) -> None:
        self._fit.finish()

    def on_exception(self, exception: BaseException) -> None:
        if not self._is_at(FitStage.FINISHED):
            self._session.abort(exception)
        super().on_exception(exception)

    def teardown(self) -> None:
        if self._is_at(FitStage.TRAINING):
            self._fit.abandon()
        super().teardown()

    # Checkpoints, which the program can also save and load outside of fit().

    def lightning_module_state_dict(self) -> dict[str, Any]:
        if self._is_at(FitStage.TRAINING):
            self._session.core.before_checkpoint()
        return super().lightning_module_state_dict()

    def save_checkpoint(
        self, checkpoint: dict[str, Any], filepath: str | Path, storage_options: object = None
    ) -> None:
        make_plain(checkpoint)
        # The state of the run normally travels in the optimizer's state. An island may shard its
        # optimizer, whose loader then drops unknown keys, so the state also gets its own entry.
        if self.training and isinstance(self, AllRanks) and "optimizer_states" in checkpoint:
            checkpoint["dpwa"] = self._session.core.resumption.state()

        write = functools.partial(self._write_checkpoint, checkpoint, storage_options)
        if identity.is_acting_as_main():
            write(filepath)  # a follower's copy of one of the saver's checkpoints
        elif self._is_at(FitStage.FINISHED):
            # If the saver fails to write, the next worker takes over.
            self._session.core.merge().save(filepath, write, all_ranks=True)
            followers.mirror(self._session.core, filepath, write, all_ranks=True)
        elif self._is_at(FitStage.STOPPED):
            # A hook at the end of the training saves, as on_train_end may.
            if self._session.is_main:
                super().save_checkpoint(checkpoint, filepath, storage_options)
            followers.mirror(self._session.core, filepath, write, all_ranks=True)
        elif self._session.is_main:
            super().save_checkpoint(checkpoint, filepath, storage_options)
            if self._is_at(FitStage.TRAINING):
                self._fit.main_process.publish(str(filepath))

        if self._last_fit:
            self._last_fit.has_saved_in_batch = True

    def _write_checkpoint(
        self, checkpoint: dict[str, Any], storage_options: object, path: str | Path
    ) -> None:
        base: Strategy = super()
        base.save_checkpoint(checkpoint, path, storage_options)
        # The model counts as saved when this function returns, so an asynchronous plugin must have
        # finished by then. Its teardown waits for that.
        if "Async" in type(base.checkpoint_io).__name__:
            base.checkpoint_io.teardown()

    def remove_checkpoint(self, filepath: str | Path) -> None:
        if not self._is_at(FitStage.TRAINING) or self._fit.main_process.may_delete(str(filepath)):
            super().remove_checkpoint(filepath)
        elif self.is_global_zero and files.exists(str(filepath)):
            LOGGER.warning("%s is not deleted, because it may belong to another run.", filepath)

    def load_checkpoint(self, *args: Any, **kwargs: Any) -> dict[str, Any]:
        checkpoint = super().load_checkpoint(*args, **kwargs)
        # Only a sharded optimizer needs this entry, and its strategy loads after setup().
        if self._last_fit and isinstance(self, AllRanks):
            self._last_fit.run_state = checkpoint.get("dpwa")
        if self.lightning_module:
            relocate_saved_paths(checkpoint, self.lightning_module.trainer)
        return checkpoint
