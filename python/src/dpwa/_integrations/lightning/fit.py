"""The state and the life cycle of one ``trainer.fit()``."""

from __future__ import annotations

import dataclasses
import enum
import math
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Callable

from ..._frameworks import Moment, require_members
from ..._native.engine import ConfigurationError
from ...training import Training
from .. import evaluations
from ..session import LoopEnd, Session
from . import internals, package
from .creation import create_training, settings_of
from .loops import RunLoops
from .main_process import LightningMainProcess, is_tracker
from .plan import UNLIMITED, Plan, Start

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.utilities.types import STEP_OUTPUT


class FitStage(enum.Enum):
    """The life cycle of a ``fit()``. Lightning's tuners repeat it from ``TRAINING`` on."""

    #: Lightning restores its checkpoint and runs the program's start hooks.
    STARTING = enum.auto()
    #: The worker has joined the run, and the Trainer's loops follow it.
    TRAINING = enum.auto()
    #: The loops are Lightning's own again. After an exception, this is the last stage.
    STOPPED = enum.auto()
    #: The training is finished, so any further checkpoint holds the final model.
    FINISHED = enum.auto()


class Fit:
    """One call of ``trainer.fit()``, from the strategy's setup on.

    The strategy and the module ``hooks`` call its methods, which stand in the order of these calls.

    Attributes:
        plan: The start, the length and the sharding of the run.
        stage: How far the call has come.
        training: The training, or ``None`` until :meth:`begin`.
        run_state: The state of the run to resume, unless it comes with the optimizer's state.
        has_saved_in_batch: Whether the program has saved a checkpoint since this batch began.
    """

    def __init__(self, trainer: Trainer, session: Session, plan: Plan) -> None:
        self.plan = plan
        self.stage = FitStage.STARTING
        self.training: Training | None = None
        self.run_state = plan.start.run_state
        self.has_saved_in_batch = False
        self._trainer = trainer
        self._session = session
        self._loops: RunLoops | None = None
        self._main_process: LightningMainProcess | None = None
        self._is_batch_new = False
        self._restored_stops: set[tuple[int, int]] = set()
        self._metrics_before_validation: dict[str, object] = {}

    @property
    def loops(self) -> RunLoops:
        """The patches of the Trainer's loops. They exist in the stage ``TRAINING``."""
        assert self._loops is not None
        return self._loops

    @property
    def main_process(self) -> LightningMainProcess:
        """The role of logging and writing checkpoints. It exists from :meth:`begin` on."""
        assert self._main_process is not None
        return self._main_process

    @property
    def is_main_worker(self) -> bool:
        """See :attr:`dpwa.Training.is_main_worker`."""
        return self._session.training.is_main_worker

    # The start.

    def require_time_left(self) -> None:
        """Fails if the checkpoint has used up ``max_time``.

        Lightning would skip the training, so each worker would go on as if it had the final model.
        """
        trainer = self._trainer
        if not self._session.has_peers or trainer.min_epochs or trainer.min_steps:
            return
        timers: list[Any] = [c for c in trainer.callbacks if "Timer" in package.class_names(c)]
        for timer in timers:
            remaining = timer.time_remaining()
            if remaining is not None and remaining <= 0:
                raise ConfigurationError(
                    f"Cannot resume: the checkpoint has trained for {timer.time_elapsed():.0f} s, "
                    "which has used up max_time. Lightning counts it across all jobs, so raise it."
                )

    def suspend_limits(self) -> None:
        """Lets the plan alone decide whether a Trainer that resumes has anything left to train.

        Trick: a checkpoint of fewer workers may have a step beyond the Trainer's limits, and
        Lightning would then not train. The limits are therefore lifted until :meth:`begin` has
        replaced that step with the run's.
        """
        resumes = self._trainer.ckpt_path or self.plan.start.follows_fit
        if resumes and math.isfinite(self.plan.steps):
            limit = UNLIMITED if self.plan.steps > 0 else 0
            internals.set_limits(self._trainer, max_epochs=limit, max_steps=limit)

    def enter_before(self, hook: str, owners: Iterable[object]) -> int:
        """Calls :meth:`Session.enter_before`, and returns the global step for the start hook."""
        settings = settings_of(self._trainer)
        run_step = self._session.enter_before(hook, owners, self._create_training, settings)
        return self.plan.start.steps_before + run_step

    def begin(self) -> None:
        """Joins the run, after the program's last start hook."""
        trainer = self._trainer
        session = self._session
        require_members(trainer, moment=Moment.TRAIN_START)
        self.training = session.prepare(self._create_training, settings_of(trainer))
        self._watch_own_schedulers()

        self._main_process = LightningMainProcess(trainer, session)
        resumed_step = internals.global_step(trainer) - self.plan.start.steps_before
        session.begin(resumed_step, has_tracker=any(map(is_tracker, trainer.loggers)))
        self._main_process.begin()
        self._restored_stops = _early_stops(trainer)

        loops = RunLoops(trainer, session, self.plan.start)
        loops.install()
        self._loops = loops
        self.stage = FitStage.TRAINING
        internals.set_limits(trainer, self.plan.max_epochs, self.plan.max_steps)
        self._stop_if_run_has_ended()

    def _create_training(self) -> None:
        create_training(self._trainer, self._session, self.plan, self.run_state)

    def _watch_own_schedulers(self) -> None:
        """If Lightning knows of no scheduler, this looks for one that the program steps itself."""
        trainer = self._trainer
        core = self._session.core
        if core.position.has_plan and self._session.has_peers and not trainer.lr_scheduler_configs:
            core.schedules.watch([trainer.lightning_module, *trainer.callbacks])

    # One batch.

    def begin_batch(self, batch: object) -> None:
        """Starts a batch, after the program's ``on_train_batch_start`` hooks."""
        core = self._session.core
        self._is_batch_new = True
        self.has_saved_in_batch = False
        core.boundaries.end_iteration()
        self._stop_if_run_has_ended()
        core.observe_batch(batch)

    def train(self, training_step: Callable[..., STEP_OUTPUT], *args: Any) -> STEP_OUTPUT:
        """Runs the module's ``training_step``, and records that its batch has been trained on."""
        training = self._session.training
        core = training.core

        # An optimizer such as LBFGS evaluates a batch several times, but it counts only once.
        is_new = self._is_batch_new
        self._is_batch_new = False
        if is_new:
            core.feed.consume()

        output = self.loops.train(training_step, *args)

        # With automatic optimization, a module skips a batch by returning None.
        if is_new and output is None and self._trainer.lightning_module.automatic_optimization:
            core.feed.skip()
            core.skips.count_batch()  # with a scaler, the optimizer is not even called then
        # With manual optimization, each batch is one step, however many optimizers have stepped.
        if core.boundaries.is_manual and not training.done:
            core.boundaries.end()
            self._stepped()
        return output

    def optimizer_stepped(self) -> None:
        """Follows the run after an optimizer step, unless :meth:`train` ends the steps."""
        if not self._session.core.boundaries.is_manual:
            self._stepped()

    def _stepped(self) -> None:
        self.loops.stepped()
        self._stop_if_run_has_ended()

    def _stop_if_run_has_ended(self) -> None:
        """Stops the Trainer if the run has ended early. A complete run reaches its limits."""
        self._session.stand_by()
        training = self._session.training
        if not training.done:
            return
        summary = training.summary
        assert summary is not None
        if summary.outcome != "completed":
            internals.stop_after_validation(self._trainer)

    def update_role(self) -> None:
        """Finds out whether this is the main process, before a hook that may save a checkpoint."""
        self.main_process.update_role()

    def end_batch(self) -> None:
        """Notices if the program has saved and stopped; see ``Session.is_leaving``."""
        self._session.is_leaving = self._trainer.should_stop and self.has_saved_in_batch

    def publish_history(self) -> None:
        """Offers the metrics and the callbacks' state to the workers that join later."""
        self.main_process.publish_history()

    def publish_history_if_due(self) -> None:
        """Like :meth:`publish_history`, but cheap enough for every batch."""
        if self.main_process.is_history_due():
            self.main_process.publish_history()

    # A validation.

    def begin_validation(self) -> None:
        self._session.core.engine.set_evaluating(True)
        self._metrics_before_validation = dict(self._trainer.callback_metrics)

    def end_validation(self) -> None:
        """Reports the validation, before a hook that may save a checkpoint."""
        session = self._session
        session.core.engine.set_evaluating(False)
        # Lightning keeps all metrics together. Those of the training are still the same tensors.
        metrics = {
            name: value
            for name, value in self._trainer.callback_metrics.items()
            if value is not self._metrics_before_validation.get(name)
        }
        evaluations.report(session.training, session.step, metrics)
        self.update_role()

    # The end.

    def end(self) -> None:
        """Merges and saves the final model, before the program's ``on_train_end`` hooks."""
        self.loops.remove()
        self._session.end(self.main_process.save_last, self._cause_of_end())
        self.main_process.end()
        self._loops = None
        self.stage = FitStage.STOPPED

    def _cause_of_end(self) -> LoopEnd:
        if not self._trainer.should_stop:
            return LoopEnd.OWN_LIMIT
        # A checkpoint may have restored the state of an earlier early stop.
        if _early_stops(self._trainer) - self._restored_stops:
            return LoopEnd.EARLY_STOPPING
        return LoopEnd.OTHER_STOP

    def finish(self) -> None:
        """Finishes the training, after the program's ``on_train_end`` hooks."""
        # Trick: the session may go on watching for SIGTERM. Lightning would undo that when it
        # restores the script's handlers after this last hook, so it has to restore them now.
        internals.restore_signal_handlers(self._trainer)
        self._session.finish()
        self.stage = FitStage.FINISHED

    def abandon(self) -> None:
        """Removes the patches of the loops if an exception has prevented :meth:`end`."""
        self.loops.remove()
        self._loops = None
        self.stage = FitStage.STOPPED

    def next_start(self, trainer: Trainer) -> Start:
        """Returns the start of the ``fit()`` that follows this one."""
        step = internals.global_step(trainer)
        if self.training is None or step <= 0 or trainer.ckpt_path:
            return Start()
        if self.training.done:
            # The next run trains for as long as the program has raised the limits.
            epoch = internals.current_epoch(trainer)
            return Start(follows_fit=True, steps_before=step, epochs_before=epoch)
        # This run was interrupted, so the next call resumes it.
        run_state = self.training.core.resumption.state()
        return dataclasses.replace(self.plan.start, follows_fit=True, run_state=run_state)


def _early_stops(trainer: Trainer) -> set[tuple[int, int]]:
    """Returns the index and the epoch of each ``EarlyStopping`` callback that has stopped."""
    stops = set()
    for index, callback in enumerate(trainer.early_stopping_callbacks):
        # The epoch is also 0 before any stop, and older versions record no reason.
        reason = getattr(callback, "stopping_reason", None)
        has_reason = reason is not None and reason.name != "NOT_STOPPED"
        is_out_of_patience = callback.wait_count >= max(1, callback.patience)
        if callback.stopped_epoch > 0 or has_reason or is_out_of_patience:
            stops.add((index, callback.stopped_epoch))
    return stops
