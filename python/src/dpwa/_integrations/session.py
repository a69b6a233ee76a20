"""What the integrations of the Trainer and of Lightning have in common."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import Any, Callable

import torch

from .. import launch
from .._adapters.changes import sample_of
from .._data import Feed, divide, workers_per_step
from .._data.loaders import LoaderT
from .._data.position import TOLERANCE
from .._islands.group import current_island
from .._native import abi
from .._native.engine import ConfigurationError
from .._native.log import LOGGER
from .._process import identity, program
from .._process.options import OPTIONS, with_environment
from .._training.core import Stage, TrainingCore
from .._training.resumption import saved_split
from ..training import Training
from . import standby
from .accumulation import choose_split, why_loader_keeps
from .counters import moved

# A hook that is defined in one of these packages is not the program's own.
FRAMEWORKS = ("transformers.", "lightning.", "pytorch_lightning.")


class LoopEnd(enum.Enum):
    """The reason why a framework has ended this worker's loop, unless the run has ended first."""

    #: The worker has reached a limit of its own. The others train on.
    OWN_LIMIT = enum.auto()
    #: The framework's early stopping has ended the training for all, and the run is complete.
    EARLY_STOPPING = enum.auto()
    #: Any other stop, such as a time limit. It ends the training for all, but a later job may
    #: continue the run.
    OTHER_STOP = enum.auto()


class Session:
    """Connects a framework's trainer to one :class:`dpwa.Training` after another.

    It holds the user's options for as long as the trainer lives. In each ``train()`` or ``fit()``,
    an integration calls these methods, in this order:

    1. :meth:`divide`, when the framework asks for its loader.
    2. :meth:`enter_before` each start hook, and :meth:`prepare` after the last. Both may call the
       integration back, to :meth:`split` the accumulation and to :meth:`create_training`.
    3. :meth:`begin`, and then :meth:`stepped` after each step.
    4. :meth:`end` and :meth:`finish`, or :meth:`abort` after an exception.

    Attributes:
        last_training: The training that was created last, or ``None``.
        is_unchanged_program: Whether ``dpwa run`` has applied the integration. Only the saver then
            runs the rest of the program; see ``standby``.
        shown_step: The global step for the framework's counters. It may be a ``Count``, which
            compares in unusual ways, so compute with :attr:`step`.
        is_mid_step: Whether this worker's last step was a part of a divided step, and has not
            completed that.
        is_leaving: Whether a callback has saved and stopped. It then expects a resume, as after a
            preemption notice, so the other workers train on.
        vanished_checkpoint: The checkpoint that the program has asked for, if it no longer exists.
    """

    def __init__(self, **options: Any) -> None:
        if unknown := options.keys() - OPTIONS:
            raise TypeError(
                f"Unknown argument {unknown.pop()!r}. The options are {', '.join(sorted(OPTIONS))}."
            )
        launch.require_no_group_of_workers(options.get("name"), options.get("config_file"))
        given = {name: value for name, value in options.items() if value is not None}
        options = with_environment(**given)
        self.ddp_ranks: int | None = options.pop("ddp_ranks", None)
        self._given_ddp_ranks = self.ddp_ranks or 1
        self._divide_data: bool | None = options.pop("divide_data", None)
        self._divide_accumulation: bool | None = options.pop("divide_accumulation", None)
        self._training_options = options
        self.info = identity.worker_info(options.get("name"), options.get("config_file"))
        self.has_own_data = self._divide_data is False
        self.has_peers = self.info.world_size > 1

        self.last_training: Training | None = None
        self.is_unchanged_program = False
        self.shown_step = 0
        self.is_mid_step = False
        self.is_leaving = False
        self.vanished_checkpoint: str | None = None
        self._prepared_for: object = None
        self._has_divided: bool | None = None

    @property
    def training(self) -> Training:
        """The current training. It exists from :meth:`prepare` on."""
        assert self.last_training is not None
        return self.last_training

    @property
    def core(self) -> TrainingCore:
        """The current training's interface for integrations."""
        return self.training.core

    @property
    def step(self) -> int:
        """The global step that the framework shows, as an ordinary number."""
        return int(self.shown_step)

    @property
    def is_main(self) -> bool:
        """Whether this worker is the main process. In an island, it is the same in all ranks."""
        return identity.is_main_worker(self.info)

    # Before the training.

    def divide(self, loader: LoaderT, seed: int) -> LoaderT:
        """Returns a loader like the given one that yields this worker's batches."""
        if self.ddp_ranks is None:
            self.ddp_ranks = current_island().size
        return divide(
            loader, self.info, divide_data=self._divide_data, seed=seed, ddp_ranks=self.ddp_ranks
        )

    def split(
        self,
        accumulation: int,
        loader: Iterable[Any] | None,
        resumed: torch.optim.Optimizer | None,
        obstacle: str | None = None,
        doubt: str | None = None,
    ) -> int:
        """Returns the number of steps into which the workers divide a step of the recipe.

        N workers that each keep the whole accumulation take N times fewer steps in a row than one
        process. Dividing it restores that number; see docs/concepts/recipes.md.

        Args:
            resumed: The optimizer if the run resumes. Its moments belong to the split of its
                checkpoint.
            obstacle: Why the accumulation cannot be divided.
            doubt: Why it is divided only if the user asks for that.
        """
        if resumed:
            split = choose_split(accumulation, saved_split(resumed))
        else:
            split = choose_split(
                accumulation,
                self.info.world_size / workers_per_step(self.ddp_ranks or current_island().size),
            )
        obstacle = obstacle or why_loader_keeps(loader)
        has_choice = split > 1 and not obstacle
        self._has_divided = False if has_choice else None
        if split == 1 or self._divide_accumulation is False:
            return 1

        if obstacle:
            LOGGER.debug(
                "Each worker keeps the gradient accumulation of %d, because %s. %s does not "
                "override this.",
                accumulation,
                obstacle,
                self._switch(True),
            )
            return 1

        if self._training_options.get("scale_lr") is False:
            doubt = "scale_lr is off"  # with absent workers, the additional steps need a lower rate
        if doubt and not self._divide_accumulation:
            LOGGER.debug(
                "Each worker keeps the gradient accumulation of %d, because %s. To divide it "
                "anyway, set %s.",
                accumulation,
                doubt,
                self._switch(True),
            )
            return 1

        LOGGER.debug(
            "Gradient accumulation: %d instead of %d on each worker, so the run has %d times the "
            "optimizer steps and up to %d times the traffic. To keep it, set %s.",
            accumulation // split,
            accumulation,
            split,
            split,
            self._switch(False),
        )
        self._has_divided = True
        return split

    def _switch(self, divides: bool) -> str:
        """Returns the setting for the accumulation in the form that suits this program."""
        if self.is_unchanged_program:
            return f"DPWA_DIVIDE_ACCUMULATION={int(divides)}"
        return f"divide_accumulation={divides}"

    def create_training(
        self,
        model: torch.nn.Module,
        optimizers: torch.optim.Optimizer | Sequence[torch.optim.Optimizer],
        steps: float,
        feed: Feed,
        **defaults: Any,
    ) -> Training:
        """Creates the training. The user's options override the integration's ``defaults``."""
        options = defaults | self._training_options
        feed.given_ddp_ranks = self._given_ddp_ranks
        feed.divides_accumulation = self._has_divided
        try:
            self.last_training = Training(
                model, optimizers, steps, ddp_ranks=self.ddp_ranks, _feed=feed, **options
            )
        except ConfigurationError as error:
            # An unchanged program might catch the refusal, and save its untrained model.
            if self.is_unchanged_program:
                LOGGER.error("%s", error)
                program.exit_abruptly(1)
            raise
        self.core.is_unchanged_program = self.is_unchanged_program
        return self.last_training

    def enter_before(
        self, hook: str, owners: Iterable[object], create: Callable[[], None], settings: object
    ) -> int:
        """Takes the weights of a run that is under way, before a start hook of the program runs.

        Such a hook may copy the weights, for example into a moving average. In a worker that joins
        late, it must see the run's weights, as it would after a resume.

        Args:
            hook: The name of the hook.
            owners: The callbacks or modules on which the framework is about to call it.
            create: As for :meth:`prepare`.
            settings: As for :meth:`prepare`.

        Returns:
            The global step of the run, or 0 if this worker has not entered it.
        """
        has_own_hook = any(_is_own_hook(owner, hook) for owner in owners)
        in_any_rank = any(current_island().gather("begin the training", has_own_hook))
        if not (self.has_peers and in_any_rank):
            return 0
        training = self.prepare(create, settings)
        has_entered = training.core.enter_if_under_way()
        if not has_entered:
            return 0

        self._prepared_for = self._signature(settings)
        position = self._read_position()
        if training.core.position.known_steps:
            return int(position.progress * training.steps + TOLERANCE)
        return int(position.step)

    def prepare(self, create: Callable[[], None], settings: object) -> Training:
        """Returns a training that has not begun, and that fits the trainer as it is now.

        :meth:`enter_before` may have created one. It is replaced if a start hook has since changed
        the settings or the model, or has overwritten the run's weights.

        Args:
            create: Calls :meth:`create_training`.
            settings: Everything that ``create`` depends on. It is compared with ``==``.
        """
        if not all(current_island().gather("begin the training", self._is_prepared(settings))):
            create()
            self._prepared_for = self._signature(settings)
        return self.training

    def _is_prepared(self, settings: object) -> bool:
        if self.last_training is None or self.core.stage is not Stage.CREATED:
            return False
        return self._prepared_for == self._signature(settings)

    def _signature(self, settings: object) -> object:
        """Returns a value that changes when the training no longer fits the trainer."""
        core = self.core
        group_counts = [len(optimizer.param_groups) for optimizer in core.recipe.optimizers]
        tensors: list[object] = []
        for name, tensor in core.engine.tensors().items():
            tensors.append((name, tensor.shape, tensor.dtype, tensor.requires_grad))
            if core.has_entered and tensor.requires_grad:
                tensors.append(sample_of(tensor))
        return settings, group_counts, tensors

    def _read_position(self) -> abi.Position:
        return current_island().lead("read the position of the run", self.core.engine.position)

    # The training.

    def begin(self, resumed_step: int, has_tracker: bool) -> None:
        """Joins the run.

        Args:
            resumed_step: The step that the framework has restored from its checkpoint, or 0.
            has_tracker: Whether the program logs to a service such as Weights & Biases.
        """
        if self.vanished_checkpoint:
            self._enter_without_checkpoint()
        self.core.engine.step_state.has_tracker = has_tracker
        run_step = self.training.clock  # the first read joins the run

        # A checkpoint's step may be a little ahead of its ledger, and the counter must not go back.
        checkpoint_step = min(resumed_step, self.core.resumption.clock)
        self.shown_step = int(max(run_step, checkpoint_step) + TOLERANCE)
        self.is_mid_step = False
        self.stand_by()

    def _enter_without_checkpoint(self) -> None:
        """Takes the run's model in place of a checkpoint that has vanished.

        If the run has no model, the path is probably wrong, and it must not start from step 0.
        """
        was_found = self.core.enter_if_under_way()
        self.core.enter()  # this also waits for a busy relay, and gives the reason for a refusal
        position = self._read_position()
        if not was_found and position.step == 0:
            raise ConfigurationError(
                f"Cannot resume: the checkpoint {self.vanished_checkpoint} does not exist or is "
                "incomplete, and no peer or relay has a model of this experiment. Check the "
                "path. If only one machine has the checkpoint, start that one first."
            )
        LOGGER.info(
            "The checkpoint %s does not exist here, or no longer does. This worker continues "
            "from the run's model instead.",
            self.vanished_checkpoint,
        )
        self.vanished_checkpoint = None

    def stepped(self, intervals: Sequence[float | None]) -> None:
        """Moves :attr:`shown_step` to the run's position, after a step of this worker.

        Args:
            intervals: The steps between checkpoints, evaluations and logs, the most important
                first. The counter stops at their multiples.
        """
        before = self.step
        clock = self.training.clock
        if self.training.done:
            self.shown_step = moved(before, clock)
            self.is_mid_step = False
            self.stand_by()
        else:
            self.shown_step = moved(before, clock, intervals)
            self.is_mid_step = self.core.feed.split > 1 and self.step == before

    # The end.

    def stand_by(self) -> None:
        """Once the run of an unchanged program has ended, waits for the saver; see ``standby``."""
        if self.is_unchanged_program and self.training.done:
            standby.stand_by(self.core)

    def end(self, save: Callable[[], str | None], cause: LoopEnd) -> None:
        """Performs the final merge if that is still due, and writes the last checkpoint.

        Args:
            save: Writes the checkpoint if this worker is the saver.
            cause: Why the loop has ended.
        """
        stops_all = cause is not LoopEnd.OWN_LIMIT and not self.is_leaving
        if stops_all and not self.training.done:
            self.core.engine.stop("its Trainer stopped early", suspends=cause is LoopEnd.OTHER_STOP)
        result = self.core.merge(self.is_leaving)
        self.stand_by()
        if not self.has_peers:
            return
        if self.is_unchanged_program:
            save()  # if this fails, the workers that stand by learn it from the exit
        else:
            result.core.save_in_place("the last checkpoint", save, all_ranks=True)

    def finish(self) -> None:
        """Removes Dpwa's hooks, just before ``train()`` or ``fit()`` returns."""
        if self.is_unchanged_program:
            standby.watch_termination(self.core)
        self.training.finish()

    def abort(self, error: BaseException) -> None:
        """Leaves the run after an exception."""
        if self.last_training is None:
            return
        # An unchanged program might catch the error and save. A worker that was rejected or
        # preempted does not have the run's model, so it exits here.
        if self.is_unchanged_program:
            if isinstance(error, ConfigurationError):
                standby.fail(self.core, error)
            standby.exit_if_preempted(self.core)
        self.training.close()


def _is_own_hook(owner: object, hook: str) -> bool:
    method = getattr(owner, hook, None)
    module = getattr(method, "__module__", None) or ""
    return not module.startswith(FRAMEWORKS)
