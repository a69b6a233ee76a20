"""The state that Dpwa adds to a Trainer, and how it creates a training and joins the run."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from transformers import Trainer, TrainerState

from ..._data import Feed, length_of
from ..._islands.group import current_island
from ..._native.engine import ConfigurationError
from ..._patches.members import replaced
from ..._schedules.follow import Pace
from ...training import Training
from .. import evaluations, trial
from ..overrides import Function, Overrides
from ..session import Session
from . import internals, trial_evaluation
from .accumulation import TrainerAccumulation
from .callbacks import TrainerHistory, is_tracker
from .checkpoints import has_vanished, with_later_ones
from .main_process import TrainerMainProcess
from .progress import Passes, Progress


class Run(NamedTuple):
    """The parts of a :class:`TrainerWorker` that exist only once it has joined a run."""

    training: Training
    progress: Progress
    main_process: TrainerMainProcess
    history: TrainerHistory


class TrainerWorker:
    """The state of the integration, which ``methods`` and ``events`` share.

    It is not kept in attributes of the Trainer, whose subclasses may use any name.

    Args:
        methods: The overrides by name. Each receives this object and the Trainer's own method.
    """

    def __init__(self, trainer: Trainer, session: Session, methods: Mapping[str, Function]) -> None:
        self.trainer = trainer
        self.session = session
        bound = {name: functools.partial(method, self) for name, method in methods.items()}
        self.overrides = Overrides(trainer, bound, reentrant={"train"})

        # Set by train().
        self.is_in_train = False
        #: The checkpoint to resume from.
        self.checkpoint: str | None = None

        # Set while the Trainer prepares its loop.
        #: Undoes the patches that last as long as the loop.
        self.patches = contextlib.ExitStack()
        #: Whether the next loader that the Trainer creates is the one that it trains with.
        self.awaits_loader = False
        self.loader: Iterable[object] | None = None
        self.passes: Passes | None = None
        self.steps_per_epoch = 0

        # Set from on_train_begin on.
        #: Whether the loggers have begun the training with this worker as the main process.
        self.has_loggers = False
        #: Whether an epoch has ended, and its log, evaluation and checkpoint are still to come.
        self.is_after_epoch = False
        #: ``None`` unless the loop is running with a part of the program's gradient accumulation.
        self.divided: TrainerAccumulation | None = None
        self._run: Run | None = None
        self._owes_trial_evaluation = False

    @property
    def run(self) -> Run:
        """The run that this worker has joined last. It outlives ``train()``."""
        assert self._run is not None, "The Trainer has not begun to train."
        return self._run

    def showing_whole_accumulation(self) -> contextlib.AbstractContextManager[None]:
        """Restores the program's accumulation within a block, for its callbacks and checkpoints."""
        return self.divided.showing_whole() if self.divided else contextlib.nullcontext()

    def has_lost_checkpoint(self) -> bool:
        """Returns whether :attr:`checkpoint` is gone. All ranks of an island must call it."""
        checkpoint = self.checkpoint
        if checkpoint is None:
            return False
        return current_island().lead("look for the checkpoint", lambda: has_vanished(checkpoint))

    def own_loop_error(self) -> ConfigurationError:
        """Returns the error for a subclass whose ``train()`` bypasses the overrides."""
        return ConfigurationError(
            f"{type(self.trainer).__name__}.train() has a loop of its own, which trains without "
            "the other workers. Add dpwa.join() to that loop, and remove any call to "
            "prepare_trainer(). Under dpwa run, also set DPWA_AUTO=0."
        )

    # Creating the training.

    def create_feed(self, split: int = 1, is_on_policy: bool = False) -> Feed:
        args = self.trainer.args
        return Feed(
            self.loader,
            epochs=None if args.max_steps > 0 else args.num_train_epochs,
            # For a stream without a length, the Trainer's number is not that of an epoch.
            steps_per_epoch=length_of(self.loader) and self.steps_per_epoch,
            accumulation=args.gradient_accumulation_steps,
            is_own=self.session.has_own_data,
            split=split,
            is_on_policy=is_on_policy,
        )

    def training_settings(self) -> tuple[object, ...]:
        """Returns the inputs of :meth:`create_training` that a callback may still change."""
        trainer = self.trainer
        return (
            trainer.model,
            trainer.optimizer,
            trainer.lr_scheduler,
            trainer.state.max_steps,
            trainer.args.gradient_accumulation_steps,
        )

    def create_training(self) -> None:
        """Creates the session's training. The session decides when, and may do so twice."""
        assert self.loader is not None
        trainer = self.trainer
        steps_done = self._resumed_steps()
        # TRL's trainers for reinforcement learning have one of these attributes.
        is_on_policy = hasattr(trainer, "reward_funcs") or hasattr(trainer, "reward_model")
        split = self.session.split(
            trainer.args.gradient_accumulation_steps,
            self.loader,
            resumed=trainer.optimizer if steps_done else None,
            obstacle="the model generates its own data" if is_on_policy else None,
        )
        training = self.session.create_training(
            trainer.model,
            trainer.optimizer,
            trainer.state.max_steps,
            feed=self.create_feed(split, is_on_policy),
            steps_done=steps_done,
        )
        training.core.callbacks = trainer.callback_handler.callbacks
        training.core.schedules.add(trainer.lr_scheduler, pace=Pace(is_by_epoch=False, rate=1))
        training.core.resumption.loaded = with_later_ones(self.checkpoint)

    def _resumed_steps(self) -> int:
        """Returns the global steps that the loaded checkpoint stands for, or 0 without one."""
        state = self.trainer.state
        if self.trainer.args.max_steps > 0:
            return state.global_step
        # A checkpoint that was written without Dpwa may have had another world size, and so another
        # number of steps per epoch. Its epoch is still right.
        return round((state.epoch or 0) * self.steps_per_epoch)

    # Joining the run.

    def join_run(self, state: TrainerState) -> None:
        """Joins the run, and moves the Trainer to its position. Callbacks must have begun."""
        trainer = self.trainer
        session = self.session
        training = session.prepare(self.create_training, self.training_settings())
        trainer.dpwa = training
        if training.core.feed.split > 1:
            divided = TrainerAccumulation(trainer, training.core.feed.split, self.patches)
            self.patches.enter_context(replaced(self, "divided", divided))

        main_process = TrainerMainProcess(trainer, session, self.patches)
        callbacks = trainer.callback_handler.callbacks
        session.begin(state.global_step, has_tracker=any(map(is_tracker, callbacks)))

        history = TrainerHistory(session, state, callbacks)
        history.load()
        main_process.begin()
        if training.core.feed.engine_chooses:
            self.disable_data_skip()
        if training.done:
            # Trick: the run has no steps left, but the Trainer would take one before it notices.
            # That would change the final model's running statistics, so its epoch is replaced.
            internals.replace_epochs(trainer, self.patches, self._end_without_step)

        progress = Progress(trainer, session, state)
        progress.begin(state)
        self._run = Run(training, progress, main_process, history)
        self._owes_trial_evaluation = trial.plan_evaluations(
            lambda: trial_evaluation.count(trainer, state, training.core.feed.steps_per_epoch)
        )

    def evaluate_if_trial(self) -> None:
        """Runs the evaluation that ``dpwa run --estimate`` times. Call it after each step."""
        if self._owes_trial_evaluation:
            self._owes_trial_evaluation = False
            with evaluations.evaluating(self.run.training):
                trial_evaluation.run_batches(self.trainer)

    def disable_data_skip(self) -> None:
        """Keeps a resumed Trainer from skipping the batches that its checkpoint has trained on.

        Call it if the engine chooses the samples, because the loader then yields only those that
        remain. That is certain in :meth:`join_run`. Before transformers 4.57, however, the loop has
        read the setting by then, so ``methods.load_optimizer_and_scheduler`` predicts it.
        """
        self.trainer.args.ignore_data_skip = True

    def _end_without_step(self) -> None:
        self.trainer.control.should_training_stop = True
        with self.showing_whole_accumulation():
            self.run.main_process.end()
