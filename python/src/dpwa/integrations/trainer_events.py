"""Gives a Trainer's callbacks and logs the steps, epochs and totals of the run."""
from __future__ import annotations

import copy
from typing import Any

from transformers.trainer_callback import CallbackHandler

from ..data import Feed, length_of
from ..metrics import Metrics
from ..schedules._follow import Pace
from ..training import Training
from .counters import moved


class Passes(int):
    """The number of passes over the loader, of which a fast worker may need any number. It is printed as the run's epochs."""

    epochs: int | None

    def __format__(self, specification: str) -> str:
        return "unknown (the stream has no length)" if self.epochs is None else format(self.epochs, specification)


class RunEvents(CallbackHandler):
    """Takes the place of the Trainer's callback handler. The Trainer's own loop makes passes, and this class finds the epochs in them."""

    trainer: Any

    def on_train_begin(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        state.num_train_epochs = self.trainer._passes.epochs or int(self.trainer._passes)
        control = super().on_train_begin(args, state, control, **options)
        training = self._training = self.trainer.dpwa = self._create_training(args, state)
        training._schedules.add(self.trainer.lr_scheduler, pace=Pace(False, 1))
        training.begin()
        self.trainer._earlier.joined_at(training.clock)
        if training._feed.draws:
            args.ignore_data_skip = True  # the engine knows which samples remain

        # A checkpoint that was written without Dpwa has tokens that the run's totals lack.
        self._tokens_before = max(0, state.num_input_tokens_seen - training.metrics.tokens)
        self._step = min(max(int(training.clock + 1e-6), min(state.global_step, int(training._resumption.clock + 1e-6))), training.steps)
        self._logged, self._flos = training.metrics, self.trainer.current_flos
        self._is_in_epoch = self._is_epoch_over = False
        self._show(state)
        self.trainer._globalstep_last_logged, self.trainer._initial_num_input_tokens_seen = self._step, state.num_input_tokens_seen
        return control

    def on_epoch_begin(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        self._training._feed.begin_pass()
        control.should_epoch_stop, was_in_epoch, self._is_in_epoch = False, self._is_in_epoch, True
        return control if was_in_epoch else super().on_epoch_begin(args, state, control, **options)

    def on_step_begin(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        self._training.loss, self._flos = 0.0, self.trainer.current_flos
        return super().on_step_begin(args, state, control, **options)

    def on_pre_optimizer_step(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        self._training.tokens += state.num_input_tokens_seen - self._tokens_before - self._training.metrics.tokens
        return super().on_pre_optimizer_step(args, state, control, **options)

    def on_step_end(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        training, before, epoch = self._training, self._step, int(self._epoch)
        self._step = moved(before, training.clock, () if training.done else self._stops(args, state))
        self._show(state)
        self.trainer.current_flos = self._flos + (self.trainer.current_flos - self._flos) * int(self._step - before) * training.world_size
        if training.done:
            state.max_steps = int(self._step)  # makes the Trainer stop, and evaluate and save the merged model
        control = super().on_step_end(args, state, control, **options)
        self._is_epoch_over = int(self._epoch) > epoch
        control.should_epoch_stop |= self._is_epoch_over
        return control

    def on_epoch_end(self, args: Any, state: Any, control: Any, **options: Any) -> Any:
        feed = self._training._feed
        has_epochs = feed.steps_per_epoch is not None or (feed.is_common_stream and feed.draws)
        if has_epochs and not self._is_epoch_over and not control.should_training_stop:
            return control
        self._is_in_epoch = self._is_epoch_over = False
        self.trainer._is_after_epoch = True
        return super().on_epoch_end(args, state, control, **options)

    def on_log(self, args: Any, state: Any, control: Any, logs: Any, **options: Any) -> Any:
        control = super().on_log(args, state, control, logs, **options)
        # If rank 0 is gone, the next rank continues its curve. Other loggers cannot start in the middle of a run.
        if self._is_standing_in(state):
            for callback in (one for one in self.callbacks if type(one).__name__ == "TensorBoardCallback"):
                callback.on_log(args, _as_rank_zero(state), control, logs=logs)
        return control

    def take_loss(self) -> float:
        """Returns the mean loss of all workers since the last call, or NaN."""
        earlier, self._logged = self._logged, self._training.metrics
        return self._logged.loss_since(earlier)

    def _create_training(self, args: Any, state: Any) -> Training:
        trainer = self.trainer
        steps_per_epoch = trainer._steps_per_epoch if length_of(trainer._loader) else None
        feed = Feed(trainer._loader, epochs=None if args.max_steps > 0 else args.num_train_epochs, steps_per_epoch=steps_per_epoch,
                    accumulation=args.gradient_accumulation_steps, is_own=trainer._divide_data is False)
        # A checkpoint written without Dpwa may have had another world size, and so another number of steps per epoch.
        done = state.global_step if feed.epochs is None else round((state.epoch or 0) * trainer._steps_per_epoch)
        return Training(trainer.model, trainer.optimizer, state.max_steps, _feed=feed, steps_done=done, **trainer._options)

    def _show(self, state: Any) -> None:
        metrics: Metrics = self._training.metrics
        per_epoch = self._training._feed.steps_per_epoch
        self._epoch = self._step / per_epoch if per_epoch else metrics.epoch + 1e-9
        state.global_step, state.num_input_tokens_seen = self._step, self._tokens_before + metrics.tokens
        # Until the length of a stream is known, the Trainer shows the fraction of its steps as the epoch.
        state.epoch = self._epoch if per_epoch else metrics.epoch or self._step / self._training.steps

    def _stops(self, args: Any, state: Any) -> list[float | None]:
        intervals = zip((args.save_strategy, args.eval_strategy, args.logging_strategy),
                        (state.save_steps, state.eval_steps, state.logging_steps))
        saves, evaluates, logs = (steps if strategy == "steps" else None for strategy, steps in intervals)
        return [saves, evaluates, self._training._feed.steps_per_epoch, logs]

    def _is_standing_in(self, state: Any) -> bool:
        training = self.trainer.dpwa
        if training is None or state.is_world_process_zero or self.trainer._island.rank > 0:
            return False
        return training.is_main if training.done else training._is_first


def _as_rank_zero(state: Any) -> Any:
    state = copy.copy(state)
    state.is_world_process_zero, state.global_step = True, int(state.global_step)
    return state
