"""Shows the steps, epochs, tokens and loss of the whole run in a Trainer.

The Trainer counts what its own process does, and logs, evaluates, saves and stops by these numbers.
A worker does only a part of the work, so its numbers are overwritten after each step.
"""

from __future__ import annotations

import enum
import math

import torch
from transformers import Trainer, TrainerState, TrainingArguments

from ..counters import EPOCH_TOLERANCE
from ..session import Session
from . import internals


class Passes(int):
    """The number of passes over the loader, which the Trainer takes for its number of epochs.

    Trick: a fast worker may need any number of passes, so the value is practically infinite. The
    Trainer also prints it when the training begins, so it is formatted as the run's epochs.
    """

    #: The epochs of the run, or ``None`` if the loader has no length.
    epochs: int | None

    def __new__(cls, passes: int, epochs: int | None = None) -> Passes:
        self = super().__new__(cls, passes)
        self.epochs = epochs
        return self

    def __format__(self, specification: str) -> str:
        if self.epochs is None:
            return "unknown (the stream has no length)"
        return format(self.epochs, specification)


class EpochStage(enum.Enum):
    """Where the callbacks are in an epoch of the run, which may span several passes."""

    #: They get ``on_epoch_begin`` when the next pass begins.
    NOT_BEGUN = enum.auto()
    RUNNING = enum.auto()
    #: The last step has reached the next epoch, so they get ``on_epoch_end`` when this pass ends.
    COMPLETE = enum.auto()


class Progress:
    """Keeps a Trainer's counters at the position of a run that this worker has joined."""

    def __init__(self, trainer: Trainer, session: Session, state: TrainerState) -> None:
        self._trainer = trainer
        self._session = session
        self._training = session.training
        self.epoch_stage = EpochStage.NOT_BEGUN
        self.completed_epochs = 0

        metrics = self._training.metrics
        self._metrics_at_last_log = metrics
        # A checkpoint that was written without Dpwa has tokens that the run's totals lack.
        self._tokens_before_run = max(0, state.num_input_tokens_seen - metrics.tokens)
        self._flos_before_step = 0.0

    def begin(self, state: TrainerState) -> None:
        """Makes the Trainer continue from the run's position, as if it had trained up to there."""
        self._overwrite_counters(state)
        step = self._session.step
        internals.start_log_at(self._trainer, step, state.num_input_tokens_seen)
        if self._session.core.shares_steps:
            metrics = self._metrics_at_last_log
            mean_loss = metrics.loss_sum / max(1, metrics.loss_steps)
            internals.set_total_loss(self._trainer, mean_loss * step)

    def begin_step(self) -> None:
        self._training.loss = 0.0
        self._flos_before_step = self._trainer.current_flos

    def report_tokens(self, state: TrainerState) -> None:
        """Tells the run the tokens that the Trainer has counted since the last step."""
        shown_tokens = self._tokens_before_run + self._training.metrics.tokens
        self._training.tokens += state.num_input_tokens_seen - shown_tokens

    def end_step(self, args: TrainingArguments, state: TrainerState) -> None:
        """Moves the counters to the run's position, which may be zero or many steps further."""
        session = self._session
        step_before = session.step
        session.stepped(self._intervals(args, state))
        self._overwrite_counters(state)
        self._add_flos_of_peers(session.step - step_before)
        if self._training.done:
            # Trick: the run may end at another step than planned. With this limit, the Trainer
            # stops now, and evaluates and saves the merged model as after its own last step.
            state.max_steps = session.step

    def overwrite_loss(self, loss_sum: torch.Tensor) -> None:
        """Puts the loss of all workers into the Trainer's sum, if it is about to read that.

        The Trainer divides the sum by the steps since its last log. At the end, it also adds it to
        the mean of the whole training.
        """
        trainer = self._trainer
        steps = int(trainer.state.global_step) - internals.last_logged_step(trainer)
        is_due = trainer.control.should_log or trainer.control.should_training_stop
        if not (steps > 0 and is_due and self._session.core.shares_steps):
            return
        metrics = self._training.metrics
        mean_loss = metrics.loss_since(self._metrics_at_last_log)
        self._metrics_at_last_log = metrics
        if math.isfinite(mean_loss):
            loss_sum.fill_(mean_loss * steps)

    def _overwrite_counters(self, state: TrainerState) -> None:
        # Trick: the run's step may skip numbers, so the Trainer gets it as a Count, with which
        # `global_step % save_steps == 0` is true whenever a multiple has been passed.
        state.global_step = self._session.shown_step
        metrics = self._training.metrics
        state.num_input_tokens_seen = self._tokens_before_run + metrics.tokens

        step = self._session.step
        steps_per_epoch = self._training.core.feed.steps_per_epoch
        if steps_per_epoch:
            state.epoch = step / steps_per_epoch
            self.completed_epochs = int(state.epoch)
        else:
            # Until the length of a stream is known, the epoch is the fraction of the steps, as it
            # is without Dpwa.
            state.epoch = metrics.epoch or step / self._training.steps
            self.completed_epochs = int(metrics.epoch + EPOCH_TOLERANCE)

    def _add_flos_of_peers(self, global_steps: int) -> None:
        """Estimates the run's floating-point operations: each step costs as much as this one."""
        flos_of_own_step = self._trainer.current_flos - self._flos_before_step
        steps_of_peers = global_steps * self._training.core.feed.workers_per_step - 1
        self._trainer.current_flos += flos_of_own_step * steps_of_peers

    def _intervals(self, args: TrainingArguments, state: TrainerState) -> list[float | None]:
        """Returns the intervals at whose multiples the step stops, the most important first."""
        return [
            _interval(args.save_strategy, state.save_steps),
            _interval(args.eval_strategy, state.eval_steps),
            self._training.core.feed.steps_per_epoch,
            _interval(args.logging_strategy, state.logging_steps),
        ]


def _interval(strategy: str, steps: float) -> float | None:
    return steps if strategy == "steps" else None
