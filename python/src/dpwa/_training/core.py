"""The life of a training, and the interface that it offers to the rest of the package."""

from __future__ import annotations

import atexit
import contextlib
import enum
import os
import sys
import weakref
from collections.abc import Mapping, Sequence
from typing import Any, Callable

import torch

from .._data import Feed, describe_samples
from .._data.position import TOLERANCE, Position
from .._islands.adapter import IslandAdapter
from .._islands.group import current_island
from .._native import abi
from .._native.log import LOGGER
from .._native.signals import TerminationWatch
from .._process import identity, machine
from .._process.randomness import seed_all
from .._schedules.decay import RepeatedUpdate, update_method
from .._schedules.factor import StepRates
from .._schedules.schedules import Schedules
from ..adapters.pytorch import DpwaPyTorchAdapter
from ..factors import StepFactors
from ..result import MergeResult
from .checks import ConsistencyChecks
from .preemption import Preemption
from .recipe import Recipe
from .resumption import Resumption
from .skipped_steps import SkippedSteps
from .steps import StepBoundaries
from .weight_copies import enter_run

# The seconds for which a worker of an unlimited run waits for the others in the final merge.
ENDLESS_WAIT = 10 * 24 * 3600

# A prefetching loader or an unfinished inner loop can explain this many steps after the merge.
USUAL_LATE_STEPS = 10

# Equally fast workers that count their own steps leave their loops after this fraction of the run.
NEARLY_DONE = 0.95

# In this many last steps of each worker, the role of the main process no longer moves.
LAST_STEPS = 4

# The open trainings of this process, by the name and the configuration file of their worker.
_open: weakref.WeakValueDictionary[object, TrainingCore] = weakref.WeakValueDictionary()


class Stage(enum.Enum):
    """The life cycle of a training. It only moves down this list."""

    #: The worker is connected, but has not joined the run. The script can still load a checkpoint.
    CREATED = enum.auto()
    TRAINING = enum.auto()
    #: The final merge has begun. If it is interrupted, the next use of the training continues it.
    MERGING = enum.auto()
    #: The run has ended, and optimizer steps have no effect.
    MERGED = enum.auto()
    #: The hooks are removed: by ``finish()``, or at any stage by ``close()``.
    RELEASED = enum.auto()


class TrainingCore:
    """Drives a run from the hooks of a PyTorch optimizer.

    :class:`dpwa.Training` is the users' view of this class. The loader of :func:`dpwa.join` and the
    integrations need more, and get it as ``training.core``. Their interface is the attributes below
    and the methods without an underscore. The methods stand in the order of a run: :meth:`begin`,
    the steps, :meth:`merge` and :meth:`finish`.

    Attributes:
        recipe: The model, the optimizers and their settings.
        feed: The link between the loader and the engine, which chooses the samples.
        position: The length and the progress of the run, as of this worker's last step.
        schedules: The schedulers that follow that position.
        rates: The hooks that scale the optimizer's settings during each step.
        boundaries: Counts this worker's steps, and finds where each one ends.
        skips: Notices the steps that a scaler or the loop skips.
        resumption: The state of the run in checkpoints.
        worker: The adapter, which connects the model to the engine.
        engine: The adapter's calls to the engine.
        island: The processes that form this worker. Usually, that is only this one.
        stage: How far the training is in its life cycle.
        result: The result of the final merge, or ``None`` until then.
        has_entered: Whether this worker has peers, and has got the run's weights.
        callbacks: Set by an integration: the callbacks, which may hold copies of the weights.
        frozen_models: Set by an integration: the models beside the trained one, by their names.
        is_unchanged_program: Set by an integration: whether the script knows nothing of Dpwa.
        on_next_training: Set while workers stand by: called if the script creates another training.
    """

    def __init__(
        self,
        recipe: Recipe,
        feed: Feed,
        name: str | None,
        config_file: str | os.PathLike[str] | None,
        adapter_options: dict[str, Any],
    ) -> None:
        info = identity.worker_info(name, config_file)
        self.rank = info.rank
        self.world_size = info.world_size
        self.has_peers = info.world_size > 1
        self.island = current_island()
        self.recipe = recipe
        self.feed = feed
        self.position = Position(feed, recipe.steps)

        self.stage = Stage.CREATED
        self.result: MergeResult | None = None
        self.has_entered = False
        self.loss: torch.Tensor | float | None = None
        self.tokens = 0
        self.callbacks: Sequence[object] = ()
        self.frozen_models: Mapping[str, torch.nn.Module] = {}
        self.is_unchanged_program = False
        self.on_next_training: Callable[[], None] | None = None
        self._preemption: Preemption | None = None
        self._is_main = identity.starts_run(info)
        self._seed = torch.initial_seed()
        self._process_id = os.getpid()

        _close_earlier_trainings((name, config_file))
        optimizers = recipe.optimizers
        self.schedules = Schedules(
            optimizers, feed, self.position, self.world_size, recipe.ema, begin_run=self.begin
        )
        try:
            self.schedules.add_all(recipe.schedulers, recipe.scheduler_interval)
            self.worker = self._connect(name, config_file, adapter_options)
        except BaseException:
            self.schedules.release()
            raise
        self.engine = self.worker.core

        self._checks = ConsistencyChecks(self.worker, feed, recipe.models if self.has_peers else [])
        self.resumption = Resumption(
            self.worker, recipe, feed, self.position, self.schedules, self.world_size
        )
        self.boundaries = StepBoundaries(optimizers, feed, self._end_step)
        self.skips = SkippedSteps(optimizers, feed)
        self.rates = StepRates(
            optimizers,
            is_scaled=recipe.may_scale,
            measures_slope=not feed.has_own_data,
            before=self._before_step,
            after=self._after_step,
        )
        self.engine.step_state.optimizer = self.rates.kind
        self.engine.step_state.scaling_mode = recipe.scaling_mode(feed)
        self._ema_updates = self._hook_ema_updates()
        _open[name, config_file] = self

    def _connect(
        self, name: str | None, config_file: str | os.PathLike[str] | None, options: dict[str, Any]
    ) -> DpwaPyTorchAdapter:
        recipe = self.recipe
        options = dict(same_start=True, optimizer=recipe.optimizers, ema=recipe.ema, **options)
        if self.island.world:
            return IslandAdapter(self.island, recipe.model, name, config_file, **options)
        return DpwaPyTorchAdapter(recipe.model, name, config_file, **options)

    def _hook_ema_updates(self) -> list[RepeatedUpdate]:
        """Makes each moving average advance once per step of the recipe, not of this worker."""
        if not self.shares_steps:
            return []
        minimum = int(self.feed.workers_per_step <= 1)
        # An update may read state_dict(), whose check would wait for the GPU in each step.
        no_save = self.engine.save_hooks.suspended
        updates = []
        for average in self.recipe.ema:
            method = update_method(average)
            if method:
                updates.append(RepeatedUpdate(average, method, self._ema_steps, minimum, no_save))
        return updates

    # The state of this worker.

    @property
    def is_main(self) -> bool:
        """See :attr:`dpwa.Training.is_main`."""
        if self.result is not None:
            return self.result.core.local.read().saves
        return self._is_main and self.island.rank == 0

    @property
    def is_main_worker(self) -> bool:
        """See :attr:`dpwa.Training.is_main_worker`."""
        if self.result is not None:
            return self.result.core.collective.read().saves
        return self._is_main

    @property
    def is_terminated(self) -> bool:
        """Whether this worker has received SIGTERM."""
        return self.engine.is_terminated

    @property
    def is_forked(self) -> bool:
        """Whether this is a forked child, such as a loader's process, which has no engine."""
        return self._process_id != os.getpid()

    @property
    def is_in_run(self) -> bool:
        """Whether this worker has joined the run, and has neither merged nor left."""
        return self.stage in (Stage.TRAINING, Stage.MERGING)

    @property
    def shares_steps(self) -> bool:
        """Whether the steps of this worker differ from the global steps of the run."""
        return self.has_peers or self.feed.split > 1 or self.feed.workers_per_step > 1

    # Joining the run.

    def enter_if_under_way(self) -> bool:
        """Enters the run ahead of :meth:`begin` if it is under way. Returns :attr:`has_entered`.

        A framework's start hooks should see the run's weights, as they do after a resume. Nothing
        happens if the model does not fit the run's, because these hooks may still change it.
        """
        if self.has_entered:
            return True
        self._checks.describe_experiment(self.recipe, self.frozen_models)
        if self.engine.find_run():
            self._declare_plan(will_train=True)
            self._take_run_weights()
        return self.has_entered

    def enter(self, will_train: bool = True) -> None:
        """Continues from the loaded checkpoint, or from a peer or the relay if that is ahead.

        This is the first half of :meth:`begin`. Further calls do nothing.
        """
        self._declare_plan(will_train)
        if self.has_peers and not self.has_entered:
            self._checks.describe_experiment(self.recipe, self.frozen_models)
            self._take_run_weights()

    def _declare_plan(self, will_train: bool) -> None:
        # The ranks of an island compare this text, which shows whether they run the same training.
        purpose = f"train {self.position.steps} steps as worker {self.rank} of {self.world_size}"
        if self.island.size > 1:
            purpose += describe_samples(self.feed)
        self.resumption.resume(purpose, will_train)

    def _take_run_weights(self) -> None:
        enter_run(self.worker, self.recipe.optimizers, self.callbacks)
        self.has_entered = True

    def begin(self, will_train: bool = True) -> None:
        """Joins the run, unless this worker already has.

        Scripts load their checkpoints before or after they create the training, so this happens as
        late as possible: at the first batch, the first step or the first read of the progress.

        Args:
            will_train: ``False`` if the script ends the training without a step. The checkpoint of
                a finished run is then resumed, instead of being the start of a new run.
        """
        if self.stage is Stage.MERGING:
            self.merge()
        if self.stage is not Stage.CREATED:
            return
        if self.engine.termination is None:
            self._watch_signals()
        identity.set_training(self)
        machine.preparation.end()
        self.enter(will_train)
        if self.has_peers or self.feed.engine_chooses:
            self._checks.begin()

        # The engine's first step has nothing to end. It only reads the position of the run.
        step = self._step(loss=None, consumed=0, counted=0, tokens=0)
        self.stage = Stage.TRAINING
        self.position.clock_before = self.position.clock
        self.resumption.begin()
        peer_schedules = self.engine.take_state(abi.SCHEDULES) if step.has_schedules else ""
        self.schedules.copy(peer_schedules, catch_up=self.schedules.begin)
        self._publish_schedules()

        # So far, all workers have the same random state, from their seed or from a checkpoint. The
        # rank makes them differ, and the step keeps a restarted worker from repeating its numbers.
        # The ranks of an island stay equal if the script seeded them alike, which LayerDrop needs.
        if self.has_peers:
            seed_all(self._seed + 10_007 * self.rank + 1_000_003 * int(self.position.clock))
        if not step.continues:
            self.merge()

    def _watch_signals(self) -> None:
        if self.has_peers:
            self._preemption = Preemption(self, handles_interrupt=self.is_unchanged_program)
        self.engine.termination = self._preemption or TerminationWatch()

    # One step.

    def observe_batch(self, batch: object) -> None:
        """Shows Dpwa a training batch, so that it notices if two workers get the same ones."""
        self._checks.batches.observe(batch)

    def marked_step(self) -> contextlib.AbstractContextManager[StepFactors]:
        """See :meth:`dpwa.Training.step`."""
        optimizer = self.recipe.foreign_optimizer
        if optimizer is None:
            raise TypeError(
                "training.step() is only for optimizers that are not PyTorch's. Call "
                "optimizer.step() without it, because Dpwa sees and scales that by itself."
            )
        return self.rates.marked_step(optimizer)

    def _before_step(self, optimizer: torch.optim.Optimizer) -> None:
        if torch.cuda.is_initialized() and torch.cuda.is_current_stream_capturing():
            raise RuntimeError(
                "optimizer.step() is being captured in a CUDA graph, but replaying the graph "
                "would bypass Dpwa. Capture only the forward and backward passes, and call "
                "optimizer.step() after each replay."
            )
        self.begin()
        if self.stage is not Stage.TRAINING:
            return
        # A hook usually checks this, but the load_state_dict() of bitsandbytes runs no hooks.
        self.resumption.check_load()
        self.boundaries.require_batch()
        if not self.boundaries.taken:
            self.engine.require_averaged_parameters()
        if optimizer is self.recipe.optimizers[-1]:
            self.schedules.warn_if_local()

    def _after_step(self, optimizer: torch.optim.Optimizer) -> None:
        self.skips.stepped(optimizer)
        if self.stage is Stage.TRAINING:
            self.boundaries.stepped(optimizer)
            return
        if self.on_next_training:
            return  # an unchanged script cannot know of the end, and only passes its last epochs
        if optimizer is self.recipe.optimizers[-1] and self.rates.frozen_steps == USUAL_LATE_STEPS:
            LOGGER.warning(
                "optimizer.step() is still being called after the final merge, and these steps "
                "have no effect. Exit your loop when training.done is True. To continue training "
                "on this worker alone, call training.finish() first."
            )

    def _end_step(self) -> None:
        """Ends a step once all of its optimizers have stepped. The last one performs the merge."""
        self._checks.stepped()
        self.position.clock_before = self.position.clock
        tokens = int(self.tokens)
        self.tokens = 0
        consumed, counted = self.feed.end_step()
        step = self._step(self.loss, consumed, counted, tokens)
        if step.has_schedules:
            self.schedules.copy(self.engine.take_state(abi.SCHEDULES))
        if not step.continues:
            self.merge()
        elif self._preemption:
            self._preemption.leave_if_due()

    def _step(
        self, loss: torch.Tensor | float | None, consumed: int, counted: int, tokens: int
    ) -> abi.StepState:
        """Lets the engine average the model, and moves all parts to the run's new position."""
        self._publish_schedules()
        self.engine.step_state.slope = self.rates.take_slope()
        step = self.engine.step(loss, consumed, counted, tokens)
        # With its own data, the engine has already weighted the worker by its samples.
        counts_ranks = self.recipe.may_scale and not self.feed.has_own_data
        self.rates.scale(step.scale, step.relative_size if counts_ranks else 1)
        self.position.move_to_step(step)
        self._is_main = bool(step.is_main) and self._may_be_main()
        self.schedules.move(ends_step=self.stage is Stage.TRAINING)
        return step

    def _may_be_main(self) -> bool:
        """Returns whether this worker accepts the role of the main process if it is elected.

        The main process often reaches the end a moment before the others. The next worker would
        then start its loggers for nothing, so it declines the role in its last steps.
        """
        if self._is_main or self.stage is Stage.CREATED:
            return True
        steps_left = self.position.steps - self.position.clock
        if self.feed.workers_per_step:
            steps_left *= self.feed.workers_per_step / self.world_size
        return steps_left > LAST_STEPS

    def resign_as_main(self) -> None:
        """Gives up the role of the main process until the next step."""
        self._is_main = False

    def before_checkpoint(self) -> None:
        """Does for an island what ``state_dict()`` does in other workers. All its ranks call it."""
        if self.island.world and self.stage is Stage.TRAINING:
            self.engine.restore_if_not_finite()

    def _publish_schedules(self) -> None:
        if not self.has_peers:
            return
        state = self.schedules.changed_state()
        if state:
            self.engine.publish_state(abi.SCHEDULES, state.encode())

    def _ema_steps(self) -> tuple[int, int] | None:
        """Returns this worker's steps and the recipe's, or ``None`` if updates are not repeated."""
        if not self.position.has_plan:
            return None
        # The merge makes the averages of all workers equal, and different numbers of updates would
        # undo that. Only an average that has missed the merge still has to catch up.
        is_stale = self.result is not None and self.result.core.local.read().has_stale_averages
        if self.stage is not Stage.TRAINING and not is_stale:
            return None
        recipe_steps = int(self.position.clock * self.schedules.stretch() + TOLERANCE)
        return self.boundaries.taken, recipe_steps

    # The end.

    def merge(self, leaving: bool = False) -> MergeResult:
        """Performs the final merge. Further calls return the same result.

        Args:
            leaving: Whether this worker leaves and lets the others train on, instead of waiting.
        """
        if self.stage is Stage.CREATED:
            self.begin(will_train=False)
        if self.result:
            return self.result
        if self.stage is Stage.TRAINING:
            self.stage = Stage.MERGING
        wait = None if self.position.has_plan else ENDLESS_WAIT
        result = self.worker.final_merge(wait=wait, leaving=leaving)
        if self.result:
            return self.result  # a signal handler has finished the training meanwhile

        self.result = result
        self.stage = Stage.MERGED
        summary = result.summary
        if self.position.has_plan:
            totals = self.island.lead("read the totals of the run", self.engine.position)
            self.position.move_to_end(summary, totals)
            self.schedules.move(ends_step=False)
        self._leave(summary.outcome)
        self.rates.freeze(self.recipe.models)
        self.engine.linger()
        if self._preemption:
            self._preemption.leave_if_due()
        return result

    def finish(self) -> MergeResult:
        """See :meth:`dpwa.Training.finish`."""
        if self._has_left_loop_early():
            LOGGER.warning(
                "This worker has left its loop at %.0f%% of the run, and is idle while the "
                "others go on. If the loop has its own step counter, remove its break: a fast "
                "worker must take more steps. To stop all workers, call stop().",
                100 * self.position.progress,
            )
        result = self.merge()
        if self.stage is Stage.MERGED:
            result.core.collective.keep_final_model()
            self.engine.release_model()  # a worker that has replaced the saver has taken it again
        self._release()
        return result

    def _has_left_loop_early(self) -> bool:
        if self.stage is not Stage.TRAINING or self.is_terminated:
            return False
        return (
            self.has_peers and self.position.has_plan and 0 < self.position.progress < NEARLY_DONE
        )

    def close(self) -> None:
        """See :meth:`dpwa.Training.close`."""
        # The merge needs all ranks of an island, and they may not all get here.
        if self.is_terminated and self.island.size == 1:
            self.hand_over(is_mid_step=True)
        if self.is_in_run:
            self._leave("left")
        self._release()
        # While workers stand by, the connection must stay open to tell them how the script goes on.
        # The next training or the exit closes it.
        if not self.on_next_training:
            self.worker.close()

    def hand_over(self, is_mid_step: bool = False) -> bool:
        """Sends a preempted worker's residual to its peers, or its model to the relay if all leave.

        Args:
            is_mid_step: Whether a signal has interrupted the script. It may have swapped other
                weights in for an evaluation.

        Returns:
            ``False`` if that has to wait for the end of the step.
        """
        if self.stage is not Stage.TRAINING or not self.has_peers or not self.boundaries.taken:
            return True
        if not self.position.has_plan:
            return True  # without a plan, a worker that merges would look finished
        try:
            if is_mid_step and not self.engine.try_undo_changes():
                return False
            self.merge(leaving=True)
        except Exception as error:  # a signal handler may have interrupted another call
            LOGGER.warning(
                "This worker could not pass its last updates on before leaving: %s", error
            )
        return True

    def _leave(self, outcome: str) -> None:
        self.resumption.end(outcome)
        self.boundaries.discard()
        self.skips.end()
        self.feed.end()
        self._checks.end()
        if self.engine.termination:
            self.engine.termination.remove()
        # The script may go on to split a dataset at random, so all workers need one seed again.
        if self.has_peers or self.island.size > 1:
            seed_all(self._seed + self.world_size)

    def _release(self) -> None:
        if self.stage is Stage.RELEASED:
            return
        if self.stage is Stage.CREATED and self.engine.termination:
            self.engine.termination.remove()  # the join has failed
        self.stage = Stage.RELEASED
        self.rates.remove()
        self.skips.end()
        for update in self._ema_updates:
            update.remove()
        self.schedules.release()
        self.resumption.release()
        self._checks.end()


def _close_earlier_trainings(new_key: object) -> None:
    """Closes the trainings that have ended, and one of the same worker.

    When a notebook cell runs again, its previous training still holds the port and the hooks.
    """
    for key, earlier in list(_open.items()):
        if earlier.on_next_training:
            earlier.on_next_training()
        if earlier.result or key == new_key:
            earlier.close()


@atexit.register
def _warn_of_unfinished() -> None:
    if hasattr(sys, "last_value"):
        return  # the script has ended with an exception, which is the explanation
    for training in list(_open.values()):
        if training.is_forked or training.is_terminated:
            continue
        if training.is_in_run and training.has_peers and training.boundaries.taken:
            LOGGER.warning(
                "The script exited at %.0f%% of the run without calling finish(), so this "
                "worker's model was not merged with the others. Call finish() after your loop "
                "and before you save the model.",
                100 * training.position.progress,
            )
