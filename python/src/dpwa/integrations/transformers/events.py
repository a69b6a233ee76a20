"""Gives a Trainer's callbacks and logs the steps, epochs and totals of the run."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any

from transformers.trainer_callback import CallbackHandler, ExportableState, TrainerCallback

from ..._frameworks import Moment, require_members
from ..._patches import ranks
from ..._patches.members import replaced
from ...data import Feed
from ...schedules._follow import Pace
from ..history import History, HistoryPart
from .accumulation import TrainerAccumulation
from .checkpoints import TrainerWriter, with_later_ones

if TYPE_CHECKING:
    from .worker import TrainerWorker

# A worker that joins late gets this many of the last log entries, or all if it can read the last checkpoint.
MAX_LOG = 10_000

PROGRESS_BARS = {"ProgressCallback", "NotebookProgressCallback", "RichProgressCallback"}


class Passes(int):
    """The number of passes over the loader, of which a fast worker may need any number. It is printed as the run's epochs."""

    epochs: int | None

    def __format__(self, specification: str) -> str:
        return (
            "unknown (the stream has no length)"
            if self.epochs is None
            else format(self.epochs, specification)
        )


class RunEvents(CallbackHandler):
    """Takes the place of the Trainer's callback handler. The Trainer's own loop makes passes, and this class finds the epochs in them."""

    is_in_dpwa_run = True  #: read by the check for Trainers that have not joined
    worker: TrainerWorker
    _published: int  #: the length of the log when it was last published
    divided: TrainerAccumulation | None = (
        None  #: while the Trainer's loop uses a part of the accumulation
    )

    def own_accumulation(self) -> Any:
        """Shows the program's accumulation within a block, for its callbacks and checkpoints."""
        return self.divided.showing_whole() if self.divided else contextlib.nullcontext()

    def call_event(self, event: str, args: Any, state: Any, control: Any, **options: Any) -> Any:
        session = self.worker.session
        is_main = session.is_main
        state.is_world_process_zero = state.is_local_process_zero = (
            self.worker.trainer.is_world_process_zero()
        )
        if event in ("on_log", "on_save") and session.is_unchanged_program and not is_main:
            return control  # a program that runs alone has no reason to guard what it writes there
        if event in ("on_step_begin", "on_step_end") and session.is_mid_step:
            return control  # so that a callback's moving average keeps its time constant
        if event == "on_train_begin":
            self._has_loggers = is_main
        elif is_main and self.worker.trainer.dpwa and not self._has_loggers:
            self._start_loggers(args, state, control)
        with ranks.guard(is_main), self.own_accumulation():
            return super().call_event(event, args, state, control, **options)

    def on_train_begin(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        worker = self.worker
        trainer = worker.trainer
        session = worker.session
        passes = worker.require_known_loop()
        require_members(trainer, *self.callbacks, moment=Moment.TRAIN_START)
        if worker.has_lost_checkpoint():
            raise FileNotFoundError(
                f"{worker.checkpoint} was deleted while it was loaded."
            )  # the Trainer skips missing files in silence

        state.num_train_epochs = passes.epochs or int(passes)
        step = session.enter_before(
            "on_train_begin", self.callbacks, self._create_training, self._settings()
        )
        with (
            replaced(state, "global_step", step)
            if step > state.global_step
            else contextlib.nullcontext()
        ):
            control = super().on_train_begin(args, state, control, **options)
        training = self._training = trainer.dpwa = session.prepare(
            self._create_training, self._settings()
        )
        if training.core.feed.split > 1:
            divided = TrainerAccumulation(trainer, training.core.feed.split, worker.patches)
            worker.patches.enter_context(replaced(self, "divided", divided))
        worker.writer = TrainerWriter(trainer, session)
        session.begin(state.global_step, has_tracker=any(map(_is_tracker, self.callbacks)))
        self._begin_history(state)
        worker.writer.begin()
        args.ignore_data_skip |= training.core.feed.draws  # the engine knows which samples remain
        if training.done and hasattr(trainer, "_run_epoch"):
            worker.patches.enter_context(replaced(trainer, "_run_epoch", self._skip_epoch))

        # A checkpoint that was written without Dpwa has tokens that the run's totals lack.
        self._tokens_before = max(0, state.num_input_tokens_seen - training.metrics.tokens)
        self._logged = training.metrics
        self._is_in_epoch = self._is_epoch_over = False
        self._show(state)
        trainer._globalstep_last_logged = state.global_step
        if hasattr(trainer, "_initial_num_input_tokens_seen"):  # not in older versions
            trainer._initial_num_input_tokens_seen = state.num_input_tokens_seen
        if session.core.shares_steps:
            trainer._total_loss_scalar = (
                self._logged.loss_sum / max(1, self._logged.loss_steps) * int(state.global_step)
            )
        return control

    def on_epoch_begin(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        self._training.core.feed.begin_pass()
        control.should_epoch_stop, was_in_epoch, self._is_in_epoch = False, self._is_in_epoch, True
        return control if was_in_epoch else super().on_epoch_begin(args, state, control, **options)

    def on_step_begin(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        self._training.loss, self._flos = 0.0, self.worker.trainer.current_flos
        return super().on_step_begin(args, state, control, **options)

    def on_pre_optimizer_step(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        self._training.tokens += (
            state.num_input_tokens_seen - self._tokens_before - self._training.metrics.tokens
        )
        if self.divided:
            self._training.loss = self.divided.loss_to_log(self._training.loss)
        return super().on_pre_optimizer_step(args, state, control, **options)

    def on_step_end(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        trainer, session = self.worker.trainer, self.worker.session
        before, epoch = session.shown_step, int(self._epoch)
        session.stepped(self._stops(args, state))
        self._show(state)
        trainer.current_flos += (trainer.current_flos - self._flos) * (
            (session.shown_step - before) * self._training.core.feed.workers_per_step - 1
        )
        if self._training.done:
            state.max_steps = int(
                session.shown_step
            )  # makes the Trainer stop, and evaluate and save the merged model
        self.worker.writer.update_role()
        control = super().on_step_end(args, state, control, **options)
        session.is_leaving = control.should_training_stop and control.should_save
        self._is_epoch_over = int(self._epoch) > epoch
        control.should_epoch_stop |= self._is_epoch_over
        return control

    def on_epoch_end(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        if (
            self._training.core.feed.has_epochs
            and not self._is_epoch_over
            and not control.should_training_stop
        ):
            return control
        self._is_in_epoch = self._is_epoch_over = False
        self.worker.is_after_epoch = True
        return super().on_epoch_end(args, state, control, **options)

    def take_loss(self) -> float:
        """Returns the mean loss of all workers since the last call, or NaN."""
        earlier, self._logged = self._logged, self._training.metrics
        return self._logged.loss_since(earlier)

    def publish_history(self) -> None:
        """Publishes the log whenever it has grown by 1 %, so that a long one costs no more for each entry."""
        if (entries := len(self.worker.trainer.state.log_history)) > 1.01 * self._published:
            self._published = entries
            self._history.publish()

    def _begin_history(self, state: Any) -> None:
        def extend(log: list[Any]) -> None:
            last = max((entry["step"] for entry in state.log_history), default=-1)
            state.log_history += [
                entry for entry in log if last < entry["step"] <= self.worker.session.shown_step
            ]

        callbacks = [
            HistoryPart(
                type(one).__name__,
                functools.partial(lambda own: own.state()["attributes"], one),
                vars(one).update,
            )
            for one in self.callbacks
            if isinstance(one, ExportableState)
        ]
        self._history, self._published = (
            History(
                self._training,
                [HistoryPart("The log", lambda: state.log_history[-MAX_LOG:], extend), *callbacks],
            ),
            0,
        )
        self._history.load()

    def _settings(self) -> Any:
        trainer = self.worker.trainer
        return (
            trainer.model,
            trainer.optimizer,
            trainer.lr_scheduler,
            trainer.state.max_steps,
            trainer.args.gradient_accumulation_steps,
        )

    def _create_training(self) -> None:
        worker = self.worker
        trainer = worker.trainer
        args = trainer.args
        state = trainer.state
        feed = worker.describe_feed()
        # A checkpoint written without Dpwa may have had another world size, and so another number of steps per epoch.
        done = (
            state.global_step
            if args.max_steps > 0
            else round((state.epoch or 0) * worker.steps_per_epoch)
        )
        feed["is_on_policy"] = hasattr(trainer, "reward_funcs") or hasattr(trainer, "reward_model")
        obstacle = "the model generates its own data" if feed["is_on_policy"] else None
        feed["split"] = worker.session.split(
            feed["accumulation"], worker.loader, done and trainer.optimizer, obstacle
        )
        training = worker.session.create_training(
            trainer.model,
            trainer.optimizer,
            state.max_steps,
            feed=Feed(**feed, is_own=worker.session.has_own_data),
            steps_done=done,
        )
        training.core.callbacks = self.callbacks
        training.core.schedules.add(trainer.lr_scheduler, pace=Pace(False, 1))
        training.core.resumption.neighbors = with_later_ones(worker.checkpoint)

    def _skip_epoch(self, **_: Any) -> None:
        """Ends a run that has no steps left. The Trainer would take one, which changes running statistics."""
        self.worker.trainer.control.should_training_stop = True
        with self.own_accumulation():
            self.worker.writer.end()

    def _show(self, state: Any) -> None:
        step, metrics, per_epoch = (
            self.worker.session.shown_step,
            self._training.metrics,
            self._training.core.feed.steps_per_epoch,
        )
        self._epoch = step / per_epoch if per_epoch else metrics.epoch + 1e-9
        state.global_step, state.num_input_tokens_seen = step, self._tokens_before + metrics.tokens
        # Until the length of a stream is known, the Trainer shows the fraction of its steps as the epoch.
        state.epoch = self._epoch if per_epoch else metrics.epoch or step / self._training.steps

    def _stops(self, args: Any, state: Any) -> list[float | None]:
        intervals = zip(
            (args.save_strategy, args.eval_strategy, args.logging_strategy),
            (state.save_steps, state.eval_steps, state.logging_steps),
        )
        saves, evaluates, logs = (
            steps if strategy == "steps" else None for strategy, steps in intervals
        )
        return [saves, evaluates, self._training.core.feed.steps_per_epoch, logs]

    def _start_loggers(self, *arguments: Any) -> None:
        """Begins the training again for the callbacks that log, which have opened nothing while another worker was the main one."""
        loggers = [one for one in self.callbacks if _handles(one, "on_log")]
        for logger in (one for one in loggers if hasattr(one, "_initialized")):
            logger._initialized = False
        with replaced(self, "callbacks", loggers):
            self.call_event("on_train_begin", *arguments)


def _handles(callback: TrainerCallback, event: str) -> bool:
    return getattr(type(callback), event, None) is not getattr(TrainerCallback, event)


def _is_tracker(callback: TrainerCallback) -> bool:
    """Returns whether a callback opens something when the training begins, and then logs to it."""
    if any(kind.__name__ in PROGRESS_BARS for kind in type(callback).__mro__):
        return False
    return _handles(callback, "on_train_begin") and _handles(callback, "on_log")
