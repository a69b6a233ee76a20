"""Follows a Trainer's loop through its events, and shows its callbacks those of the run."""

from __future__ import annotations

import contextlib
from typing import Any, cast

import torch
from transformers import TrainerControl, TrainerState, TrainingArguments
from transformers.trainer_callback import CallbackHandler

from ..._frameworks import Moment, require_members
from ..._patches import ranks
from ..._patches.members import replaced
from . import internals
from .callbacks import is_logger
from .progress import EpochStage
from .worker import TrainerWorker


def install(worker: TrainerWorker) -> None:
    """Makes the Trainer's callback handler a :class:`RunEvents`, unless it already is."""
    handler = worker.trainer.callback_handler
    if not isinstance(handler, RunEvents):
        # Trick: the handler gets a new class instead of being replaced. That keeps its callbacks,
        # all references to it, and the behavior of a subclass that the program may have used.
        handler.__class__ = type(type(handler).__name__, (RunEvents, type(handler)), {})
    handler.worker = worker


def uninstall(worker: TrainerWorker) -> None:
    """Gives the Trainer's callback handler its own class back."""
    handler = worker.trainer.callback_handler
    if isinstance(handler, RunEvents):
        handler.__class__ = type(handler).__bases__[-1]


class RunEvents(CallbackHandler):
    """Stands between the Trainer's loop and its callbacks.

    Unlike a callback, it can act both before and after all callbacks, and withhold an event from
    them. Each ``super()`` call passes the event on, by way of :meth:`call_event`.
    """

    #: Read by ``_patches/transformers.py``, which rejects a Trainer that has not been prepared.
    is_in_dpwa_run = True
    #: Set by :func:`install`, because this class is never constructed.
    worker: TrainerWorker

    def on_train_begin(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **options: Any
    ) -> TrainerControl:
        worker = self.worker
        # A library may have rewritten the loop. That works as long as it still asks the Trainer
        # for its loader and its length.
        if worker.loader is None or worker.passes is None:
            raise worker.own_loop_error()
        require_members(worker.trainer, *self.callbacks, moment=Moment.TRAIN_START)
        # The Trainer silently skips the missing files of a checkpoint. train() handles this error.
        if worker.has_lost_checkpoint():
            raise FileNotFoundError(f"{worker.checkpoint} was deleted while it was loaded.")
        state.num_train_epochs = worker.passes.epochs or int(worker.passes)

        run_step = worker.session.enter_before(
            "on_train_begin", self.callbacks, worker.create_training, worker.training_settings()
        )
        with contextlib.ExitStack() as patches:
            if run_step > state.global_step:
                # Trick: in a worker that joins late, the callbacks see the run's step, as after a
                # resume. It is restored because the join needs the step of the checkpoint.
                patches.enter_context(replaced(state, "global_step", run_step))
            control = super().on_train_begin(args, state, control, **options)

        worker.join_run(state)
        return control

    def on_epoch_begin(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **options: Any
    ) -> TrainerControl:
        """Begins a pass. The callbacks hear of it only if it is the first one of an epoch."""
        run = self.worker.run
        run.training.core.feed.begin_pass()
        control.should_epoch_stop = False
        if run.progress.epoch_stage is not EpochStage.NOT_BEGUN:
            return control
        run.progress.epoch_stage = EpochStage.RUNNING
        return super().on_epoch_begin(args, state, control, **options)

    def on_step_begin(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **options: Any
    ) -> TrainerControl:
        self.worker.run.progress.begin_step()
        return super().on_step_begin(args, state, control, **options)

    def on_pre_optimizer_step(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **options: Any
    ) -> TrainerControl:
        """Completes the step's tokens and loss, which the optimizer's hook gives to the engine."""
        worker = self.worker
        worker.run.progress.report_tokens(state)
        if worker.divided:
            training = worker.run.training
            training.loss = worker.divided.loss_to_log(cast(torch.Tensor, training.loss))
        return super().on_pre_optimizer_step(args, state, control, **options)

    def on_step_end(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **options: Any
    ) -> TrainerControl:
        worker = self.worker
        progress = worker.run.progress
        epochs_before = progress.completed_epochs
        progress.end_step(args, state)
        worker.run.main_process.update_role()

        control = super().on_step_end(args, state, control, **options)

        worker.session.is_leaving = control.should_training_stop and control.should_save
        if progress.completed_epochs > epochs_before:
            # Trick: the Trainer evaluates and saves for an epoch only when a pass ends. So the pass
            # is cut short when the run completes an epoch.
            progress.epoch_stage = EpochStage.COMPLETE
            control.should_epoch_stop = True
        else:
            progress.epoch_stage = EpochStage.RUNNING
        return control

    def on_epoch_end(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **options: Any
    ) -> TrainerControl:
        """Ends a pass. The callbacks hear of it only if it ends an epoch or the training."""
        run = self.worker.run
        is_complete = run.progress.epoch_stage is EpochStage.COMPLETE
        is_mid_epoch = run.training.core.feed.has_epochs and not is_complete
        if is_mid_epoch and not control.should_training_stop:
            return control
        run.progress.epoch_stage = EpochStage.NOT_BEGUN
        self.worker.is_after_epoch = True
        return super().on_epoch_end(args, state, control, **options)

    def on_train_end(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **options: Any
    ) -> TrainerControl:
        if self.worker.trainer.dpwa:
            self.worker.run.main_process.clean_up()
        return super().on_train_end(args, state, control, **options)

    def call_event(
        self,
        event: str,
        args: TrainingArguments,
        state: TrainerState,
        control: TrainerControl,
        **options: Any,
    ) -> TrainerControl:
        """Calls the callbacks. Every event comes through here, also outside of a training."""
        worker = self.worker
        is_main = worker.session.is_main
        # The Trainer sets these flags once, but the role of the main process can move.
        state.is_world_process_zero = worker.trainer.is_world_process_zero()
        state.is_local_process_zero = state.is_world_process_zero
        if self._is_withheld(event, is_main):
            return control

        if event == "on_train_begin":
            worker.has_loggers = is_main
        elif is_main and worker.trainer.dpwa and not worker.has_loggers:
            self._start_loggers(args, state, control)

        # Trick: every worker has rank 0, but in a callback only the main process passes that test.
        with ranks.guard(is_main), worker.showing_whole_accumulation():
            return super().call_event(event, args, state, control, **options)

    def _is_withheld(self, event: str, is_main: bool) -> bool:
        session = self.worker.session
        if event in ("on_log", "on_save"):
            # A program that was written for one process does not guard what it writes there.
            return session.is_unchanged_program and not is_main
        if event in ("on_step_begin", "on_step_end"):
            # A divided accumulation has more optimizer steps. Callbacks see only the whole steps,
            # so that a moving average keeps its time constant.
            return session.is_mid_step
        return False

    def _start_loggers(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl
    ) -> None:
        """Starts the loggers in a worker that has become the main process during the training.

        Trick: loggers open their files and services in ``on_train_begin``, and only in the main
        process. So they get that event a second time, while the other callbacks are hidden.
        """
        loggers = [callback for callback in self.callbacks if is_logger(callback)]
        for logger in loggers:
            internals.reset_logger(logger)
        with replaced(self, "callbacks", loggers):
            self.call_event("on_train_begin", args, state, control)
