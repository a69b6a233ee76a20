"""What the integrations of the Trainer and of Lightning have in common."""

from __future__ import annotations

import logging
import signal
from collections.abc import Iterable
from typing import Any, Callable

from .. import launch
from .._native.engine import ConfigurationError, tell
from .._process import identity
from .._process.options import OPTIONS
from .._training.resumption import saved_split
from ..adapters._changes import sample_of
from ..data import Feed, divide, workers_per_step
from ..islands._group import current_island
from ..training import Stage, Training
from . import standby
from .accumulation import choose_split, why_loader_keeps
from .counters import moved

FRAMEWORKS = ("transformers.", "lightning.", "pytorch_lightning.")


class Session:
    """The options of a framework's trainer, its current training, and the global step that it shows."""

    training: Any = None
    _prepared: Any = None  #: what a training that has not begun was created for
    stands_by = False  #: whether the program is unchanged, so that only the saver runs its rest
    #: whether a callback has saved and stopped. It then expects a resume, as after a preemption notice, so the others train on.
    is_leaving = False
    is_mid_step = False  #: whether this worker's last step was a part of a divided one, which it has not completed
    vanished_checkpoint: str | None = (
        None  #: the checkpoint that the program has asked for, if it no longer exists
    )

    def __init__(
        self,
        ddp_ranks: int | None = None,
        divide_data: bool | None = None,
        divide_accumulation: bool | None = None,
        **options: Any,
    ) -> None:
        if unknown := options.keys() - OPTIONS:
            raise TypeError(
                f"Unknown argument {unknown.pop()!r}. The options are {', '.join(sorted(OPTIONS))}."
            )
        launch.require_no_group_of_workers()
        self.ddp_ranks, self._divide_data, self._options = ddp_ranks, divide_data, options
        self._divide_accumulation = divide_accumulation
        self.info = identity.worker_info(options.get("name"), options.get("config_file"))
        self.has_own_data = divide_data is False
        self.has_peers = self.info.world_size > 1

    @property
    def is_main(self) -> bool:
        return identity.is_main_worker(self.info)

    @property
    def shares_steps(self) -> bool:
        """Whether the steps of this worker differ from those that the framework shows."""
        return self.has_peers or self.training._feed.split > 1

    def divide(self, loader: Any, seed: int) -> Any:
        self.ddp_ranks = current_island().size if self.ddp_ranks is None else self.ddp_ranks
        return divide(
            loader, self.info, divide_data=self._divide_data, seed=seed, ddp_ranks=self.ddp_ranks
        )

    def split(
        self,
        accumulation: int,
        loader: Any,
        resumed: Any,
        obstacle: str | None = None,
        doubt: str | None = None,
    ) -> int:
        """Returns the number of steps into which the workers divide a step of the recipe, so that it keeps its steps in a row.

        Args:
            resumed (Optimizer | None): The optimizer if the run resumes. Its moments belong to the split of its checkpoint.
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
        if split == 1 or self._divide_accumulation is False:
            return 1

        obstacle = obstacle or why_loader_keeps(loader)
        if obstacle:
            tell(
                logging.INFO,
                "Each worker keeps the gradient accumulation of %d, because %s. %s does not override this.",
                accumulation,
                obstacle,
                self._switch(True),
            )
            return 1

        if self._options.get("scale_lr") is False:
            doubt = "scale_lr is off"  # with absent workers, the additional steps need a lower rate
        if doubt and not self._divide_accumulation:
            tell(
                logging.INFO,
                "Each worker keeps the gradient accumulation of %d, because %s. To divide it anyway, set %s.",
                accumulation,
                doubt,
                self._switch(True),
            )
            return 1

        tell(
            logging.INFO,
            "Gradient accumulation: %d instead of %d on each worker, so the run has %d times the optimizer steps and up to "
            "%d times the traffic. To keep it, set %s.",
            accumulation // split,
            accumulation,
            split,
            split,
            self._switch(False),
        )
        return split

    def _switch(self, divides: bool) -> str:
        """Returns the setting for the accumulation in the form that this program can use."""
        return (
            f"DPWA_DIVIDE_ACCUMULATION={int(divides)}"
            if self.stands_by
            else f"divide_accumulation={divides}"
        )

    def create_training(self, *arguments: Any, feed: dict[str, Any], **defaults: Any) -> Any:
        self.training = Training(
            *arguments,
            _feed=Feed(**feed, is_own=self.has_own_data),
            ddp_ranks=self.ddp_ranks,
            _is_automatic=self.stands_by,
            **defaults | self._options,
        )
        return self.training

    def prepare(self, create: Callable[[], None], settings: Any) -> Any:
        """Creates the training, and again if a start hook has changed its settings or its model, or has overwritten the run's weights."""
        is_current = (
            self.training
            and self.training._stage is Stage.CREATED
            and self._prepared == self._signature(settings)
        )
        if not all(current_island().gather("begin the training", bool(is_current))):
            create()
            self._prepared = self._signature(settings)
        return self.training

    def enter_before(
        self, hook: str, owners: Iterable[Any], create: Callable[[], None], settings: Any
    ) -> int:
        """Gives a start hook of the program the weights of a run that is under way, as a resume does. Returns the run's step, or 0."""
        modules = (getattr(getattr(one, hook, None), "__module__", None) or "" for one in owners)
        has_own_hook = any(
            current_island().gather(
                "begin the training", not all(one.startswith(FRAMEWORKS) for one in modules)
            )
        )
        if not (
            self.has_peers and has_own_hook and self.prepare(create, settings)._enter_if_under_way()
        ):
            return 0
        self._prepared, training = self._signature(settings), self.training
        position = current_island().lead(
            "read the position of the run", training.worker.core.position
        )
        return int(
            position.progress * training.steps + 1e-6
            if training._position.known_steps
            else position.step
        )

    def _signature(self, settings: Any) -> Any:
        training = self.training
        return (
            settings,
            [len(one.param_groups) for one in training._optimizers],
            [
                (
                    name,
                    one.shape,
                    one.dtype,
                    one.requires_grad,
                    training._has_entered and one.requires_grad and sample_of(one),
                )
                for name, one in training.worker.core.tensors().items()
            ],
        )

    def begin(self, resumed_step: int, has_tracker: bool) -> None:
        """Joins the run. The step of a checkpoint may be a little ahead of its ledger."""
        if self.vanished_checkpoint:
            self._enter_without_checkpoint()
        self.training.worker.core.step_state.has_tracker = has_tracker
        self.step = int(
            max(self.training.clock, min(resumed_step, self.training._resumption.clock)) + 1e-6
        )
        self.is_mid_step = False
        self.stand_by()

    def _enter_without_checkpoint(self) -> None:
        """Takes the run's model instead. If there is none, the path is probably wrong, and the run must not start from the beginning."""
        training = self.training
        was_found = training._enter_if_under_way()
        training._enter(
            will_train=True
        )  # this also waits for a busy relay, and gives the reason for a refusal
        position = current_island().lead(
            "read the position of the run", training.worker.core.position
        )
        if not was_found and position.step == 0:
            raise ConfigurationError(
                f"Cannot resume: the checkpoint {self.vanished_checkpoint} does not exist or is incomplete, and no "
                "peer or relay has a model of this experiment. Check the path. If only one machine has the "
                "checkpoint, start that one first."
            )
        tell(
            logging.INFO,
            "The checkpoint %s does not exist here, or no longer does. This worker continues from the run's model instead.",
            self.vanished_checkpoint,
        )
        self.vanished_checkpoint = None

    def stepped(self, intervals: list[Any]) -> None:
        before, self.step = (
            self.step,
            moved(self.step, self.training.clock, () if self.training.done else intervals),
        )
        self.is_mid_step = (
            self.training._feed.split > 1
            and int(self.step) == int(before)
            and not self.training.done
        )
        self.stand_by()

    def stand_by(self) -> None:
        if self.stands_by and self.training.done:
            standby.stand_by(self.training)

    def end(self, save: Callable[[], Any], is_stopped: bool = True) -> None:
        """Ends the run if a callback has stopped the trainer, and lets the saver write the last checkpoint."""
        if is_stopped and not self.is_leaving:
            self.training.stop("its Trainer stopped early")
        result = self.training._merge(self.is_leaving)
        self.stand_by()
        if self.has_peers:
            save() if self.stands_by else result.core.save_in_place(
                "the last checkpoint", save, all_ranks=True
            )

    def abort(self, error: BaseException) -> None:
        """Leaves the run. In a rejected or preempted worker, an unchanged program must not handle the error, because it might save."""
        if not (training := self.training):
            return
        if self.stands_by and isinstance(error, ConfigurationError):
            standby.fail(training, error)
        if self.stands_by and training.is_terminated and not training.is_main_worker:
            standby.exit_now(training, 128 + signal.SIGTERM)
        training.close()

    def finish(self) -> None:
        self.training.finish()
        if self.stands_by:
            standby.keep_final_model(self.training)
        else:
            self.training.worker.core.keep_final_model()
            self.training.worker.core.release_model()
