"""Makes the Trainer's loops follow the steps and the epochs of the whole run.

Trick: Lightning decides by its counters when an epoch ends, when to save and when to stop. After
each step, this module overwrites them with the position of the run. With four equally fast workers,
``trainer.global_step`` thus advances by about 4 at a time, and an epoch of 100 batches ends after
each worker has trained on about 25. ``_integrations/counters.py`` explains how a test such as
``global_step % 10 == 0`` still works.
"""

from __future__ import annotations

import contextlib
import enum
from typing import TYPE_CHECKING, Callable

from ..._data import share_of
from .. import trial
from ..counters import EPOCH_TOLERANCE, Count, in_step, moved, shifted
from ..session import Session
from . import internals
from .accumulation import DividedAccumulation
from .internals import Fetcher
from .loss import RunLoss
from .plan import Start

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.utilities.types import STEP_OUTPUT


class Follows(enum.Enum):
    """The counters of the Trainer that follow the run."""

    #: The run has no plan, or this worker is alone and chooses its own samples.
    NOTHING = enum.auto()
    #: The run has no epochs, as when each worker reads its own stream.
    STEPS = enum.auto()
    STEPS_AND_EPOCHS = enum.auto()

    @classmethod
    def choose(cls, session: Session) -> Follows:
        core = session.core
        if not core.position.has_plan:
            return cls.NOTHING
        if not (session.has_peers or core.feed.engine_chooses):
            return cls.NOTHING
        return cls.STEPS_AND_EPOCHS if core.feed.has_epochs else cls.STEPS


class RunLoops:
    """The patches of a Trainer's loops, from :meth:`install` until :meth:`remove`.

    ``Fit`` calls the public methods. Lightning calls the wrappers that :meth:`install` names, and
    each of these receives the original method as its first argument.
    """

    def __init__(self, trainer: Trainer, session: Session, start: Start) -> None:
        self._trainer = trainer
        self._session = session
        self._start = start
        self._training = session.training
        self._feed = session.core.feed
        self._follows = Follows.choose(session)
        self._is_manual = session.core.boundaries.is_manual
        self._counters = internals.Counters(trainer, self._is_manual)
        self._patches = contextlib.ExitStack()
        self._loss = RunLoss(trainer, session.training)
        self._accumulation: DividedAccumulation | None = None
        if self._follows is not Follows.NOTHING and self._feed.split > 1:
            self._accumulation = DividedAccumulation(trainer, session, self._counters)

        # The epoch of the run that the Trainer is in, and the step at which it began.
        self._epoch = 0
        self._epoch_start_step = 0
        self._is_validation_due = False

        self._owes_trial_validation = trial.plan_evaluations(self._count_validations)
        #: Whether Lightning validates only because ``dpwa run --estimate`` wants to time that.
        self.is_in_trial_validation = False

        # The work of this worker alone.
        self._previous_batch_index = -1
        self._own_batches = 0
        self._own_manual_steps = 0

    def install(self) -> None:
        """Patches the loops, and moves their counters to where the run is."""
        trainer = self._trainer
        patches = self._patches
        patches.enter_context(internals.wrap_epoch_start(trainer, self._begin_epoch))
        if self._follows is Follows.NOTHING:
            return

        patches.enter_context(internals.wrap_batch(trainer, self._run_batch))
        patches.enter_context(internals.wrap_should_validate(trainer, self._should_validate))
        patches.enter_context(internals.wrap_log_metrics(trainer, self._loss.log_metrics))
        if self._accumulation:
            self._accumulation.install(patches)
        patches.callback(self._show_final_position)

        self._show_step(self._session.step)
        if self._follows is Follows.STEPS_AND_EPOCHS:
            self._enter_run_epoch()

    def remove(self) -> None:
        """Removes the patches. Further calls do nothing."""
        self._patches.close()

    def _show_final_position(self) -> None:
        self._counters.set_epoch(internals.current_epoch(self._trainer))
        self._show_step(self._session.step)

    # Epochs.

    def _epoch_of_run(self) -> int:
        """Returns the epoch that the run has reached, which may be ahead of the Trainer's."""
        if self._feed.steps_per_epoch:
            return self._session.step // self._feed.steps_per_epoch
        return int(self._training.metrics.epoch + EPOCH_TOLERANCE)

    def _enter_run_epoch(self) -> None:
        """Takes a worker that joins late from its own epoch to the run's."""
        own = internals.current_epoch(self._trainer)
        reached = self._start.epochs_before + self._epoch_of_run()
        if internals.resumes_started_epoch(self._trainer):
            # The checkpoint's epoch has had its start hooks, so Lightning omits the next ones.
            self._replay_epoch_starts(range(own + 1, reached + 1))
        else:
            self._replay_epoch_starts(range(own, reached))
        self._counters.set_epoch(reached)

    def _skip_missed_epochs(self) -> None:
        """Catches up if the run has passed whole epochs during one batch of this worker."""
        own = self._start.epochs_before + self._epoch
        reached = self._start.epochs_before + self._epoch_of_run()
        if reached > own + 1:
            self._replay_epoch_starts(range(own + 1, reached))
            # Lightning now validates and saves once, for the ends of all of these epochs. It adds 1
            # when an epoch ends, so the counter is set to the last one that is over.
            self._counters.set_epoch(Count(reached - 1, before=own - 1))

    def _replay_epoch_starts(self, epochs: range) -> None:
        """Trick: calls the program's start hooks for epochs that this worker has missed.

        A callback may unfreeze layers in a certain epoch, and must do so in every worker.
        """
        for epoch in epochs:
            self._counters.set_epoch(epoch)
            internals.call_epoch_start_hooks(self._trainer)

    def _begin_epoch(self, begin: Callable[[Fetcher], None], fetcher: Fetcher) -> None:
        """Starts an epoch of the Trainer, with batches that the engine chooses."""
        self._feed.begin_pass()
        begin(fetcher)
        share = share_of(self._feed.loader)
        if share and share.next_pass:
            # The pass has not begun, so Lightning has kept an iterator from before the training.
            # That may have prefetched batches that the engine has not chosen.
            iter(fetcher)
        self._loss.begin_epoch()

        if self._follows is not Follows.NOTHING:
            self._show_step(self._session.shown_step)
        if self._follows is Follows.STEPS_AND_EPOCHS:
            self._epoch = self._epoch_of_run()
            per_epoch = self._feed.steps_per_epoch
            self._epoch_start_step = self._epoch * per_epoch if per_epoch else self._session.step
            self._counters.set_epoch(self._start.epochs_before + self._epoch)
            self._counters.set_batches(self._batches_in_epoch(), is_last=False)

    def _batches_in_epoch(self) -> int:
        """Returns the batches on which all workers have trained since the Trainer's epoch began."""
        steps = self._session.step - self._epoch_start_step
        return steps * self._trainer.accumulate_grad_batches

    # Batches.

    def _run_batch(self, run: Callable[[Fetcher], None], fetcher: Fetcher) -> None:
        self.is_in_trial_validation = False
        follows_epochs = self._follows is Follows.STEPS_AND_EPOCHS
        if follows_epochs and fetcher.done:
            # A fast worker exhausts its loader before the run's epoch ends, and needs another pass.
            self._feed.begin_pass()
            iter(fetcher)
        self._is_validation_due = False
        if self._accumulation:
            self._accumulation.skip_other_parts()

        run(fetcher)

        if follows_epochs:
            self._skip_missed_epochs()

    def index_for_hook(self, index: int) -> int:
        """Returns the ``batch_idx`` for the program's hooks, which may be a ``Count``."""
        if self._accumulation:
            return self._accumulation.index_for_hook(index)
        return index

    def train(
        self, training_step: Callable[..., STEP_OUTPUT], batch: object, *indices: int
    ) -> STEP_OUTPUT:
        """Runs the module's step. ``indices`` holds ``batch_idx`` if the module accepts it."""
        if self._follows is Follows.NOTHING:
            output = training_step(batch, *indices)
        else:
            output = self._train_with_counts(training_step, batch, indices)
        self._loss.record(output)
        return output

    def _train_with_counts(
        self, training_step: Callable[..., STEP_OUTPUT], batch: object, indices: tuple[int, ...]
    ) -> STEP_OUTPUT:
        """Shows ``batch_idx`` and ``global_step`` as counts that know this worker's own count."""
        counters = self._counters
        # The index starts again in each epoch. It then counts as having advanced by 1.
        shown_indices = [
            Count(index, before=min(self._previous_batch_index, index - 1), own=self._own_batches)
            for index in indices
        ]
        self._previous_batch_index = counters.batch_index
        self._own_batches += 1

        own_steps = self._own_manual_steps if self._is_manual else self._training.steps_taken
        step_before = counters.step
        with counters.showing_step(in_step(counters.shown_step, own_steps)):
            output = training_step(batch, *shown_indices)
            # With manual optimization, Lightning has just counted the module's optimizer steps.
            self._own_manual_steps += counters.step - step_before
        return output

    # Steps.

    def stepped(self) -> None:
        """Moves the counters to the run's position, after a step of this worker."""
        batches_before = self._batches_for_validation()
        self._loss.end_step()
        self._session.stepped(self._intervals())
        if self._follows is Follows.NOTHING:
            return

        # Lightning has yet to count this step, and will add the 1 again.
        self._show_step(shifted(self._session.shown_step, -1))
        if self._follows is Follows.STEPS_AND_EPOCHS:
            self._show_batches()
        self._is_validation_due = self._has_passed_validation(batches_before)

    def _intervals(self) -> list[float | None]:
        """Returns the steps between epochs, checkpoints, validations and logs, in this order."""
        trainer = self._trainer
        intervals: list[float | None] = [self._feed.steps_per_epoch]
        intervals += internals.checkpoint_intervals(trainer)
        batches = internals.validation_interval(trainer)
        if batches is not None and trainer.enable_validation:
            intervals.append(batches // trainer.accumulate_grad_batches)
        if trainer.loggers:
            intervals.append(trainer.log_every_n_steps)
        return intervals

    def _show_step(self, run_step: int) -> None:
        """Hands a step of the run, which may be a ``Count``, to the Trainer and its loggers."""
        shown = shifted(run_step, self._start.steps_before)
        self._counters.set_logged_step(shown)
        self._counters.set_step(self._manual_global_step() if self._is_manual else shown)

    def _manual_global_step(self) -> int:
        """Returns the ``global_step`` to show with manual optimization.

        It then counts the steps of all optimizers, whereas the run counts batches. This assumes
        that the other workers take as many optimizer steps per batch as this one.
        """
        in_run = self._session.step * self._own_manual_steps / max(1, self._own_batches)
        reached = self._start.steps_before + in_run
        if reached > self._counters.step:
            return moved(self._counters.step, reached)
        return self._counters.shown_step

    def _show_batches(self) -> None:
        """Sets the position within the epoch, which makes Lightning end it when the run has."""
        is_over = self._epoch_of_run() > self._epoch
        if is_over and self._feed.steps_per_epoch:
            batches = self._trainer.num_training_batches
        else:
            batches = self._batches_in_epoch()
        self._counters.set_batches(batches, is_last=is_over)

    # Validation.

    def _should_validate(self, decide: Callable[[Fetcher], bool], fetcher: Fetcher) -> bool:
        is_planned = self._is_validation_planned(decide, fetcher)
        # After a resume, Lightning also asks before the first batch, but does not validate.
        if self._owes_trial_validation and self._own_batches > 0:
            self._owes_trial_validation = False
            self.is_in_trial_validation = not is_planned
            return True
        return is_planned

    def _is_validation_planned(self, decide: Callable[[Fetcher], bool], fetcher: Fetcher) -> bool:
        """Replaces Lightning's test for a multiple of the interval, which a step may jump over."""
        trainer = self._trainer
        if internals.validation_interval(trainer) is None or trainer.should_stop:
            return decide(fetcher)
        return self._is_validation_due and internals.validates_in_this_epoch(trainer)

    def _count_validations(self) -> int | None:
        """Returns the validations of the whole training, or ``None`` if they are unknown."""
        trainer = self._trainer
        if not trainer.enable_validation:
            return 0
        interval = internals.validation_interval(trainer)
        if not (interval and self._feed.steps_per_epoch and self._session.core.position.has_plan):
            return None
        epochs = self._training.steps / self._feed.steps_per_epoch
        if trainer.check_val_every_n_epoch is None:
            return int(epochs * trainer.num_training_batches / interval)
        per_epoch = trainer.num_training_batches // interval
        every = trainer.check_val_every_n_epoch
        whole_epochs, rest = divmod(epochs, 1)
        validates_in_rest = (whole_epochs + 1) % every == 0
        return int((whole_epochs // every + (rest if validates_in_rest else 0)) * per_epoch)

    def _has_passed_validation(self, batches_before: int) -> bool:
        interval = internals.validation_interval(self._trainer)
        if interval is None:
            return False
        return self._batches_for_validation() // interval > batches_before // interval

    def _batches_for_validation(self) -> int:
        """Returns the batches of all workers, as ``val_check_interval`` counts them."""
        trainer = self._trainer
        restarts_each_epoch = trainer.check_val_every_n_epoch is not None
        if restarts_each_epoch and self._follows is Follows.STEPS_AND_EPOCHS:
            return min(self._batches_in_epoch(), trainer.num_training_batches)
        if not self._feed.steps_per_epoch:
            return self._session.step * trainer.accumulate_grad_batches
        epochs, steps = divmod(self._session.step, self._feed.steps_per_epoch)
        return epochs * trainer.num_training_batches + steps * trainer.accumulate_grad_batches
