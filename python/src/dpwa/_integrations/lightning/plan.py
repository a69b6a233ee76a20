"""Decides where a ``fit()`` starts, how its data is sharded, and how many steps its run has.

The strategy does this once per ``fit()``, when Lightning sets it up.
"""

from __future__ import annotations

import dataclasses
import enum
import math
from typing import TYPE_CHECKING, Callable

from ..._native.log import LOGGER
from ..session import Session
from . import internals, package

if TYPE_CHECKING:
    from lightning.pytorch import Trainer

# Lightning's value of max_epochs and max_steps for "no limit".
UNLIMITED = -1


class Sharding(enum.Enum):
    """How the workers divide the training."""

    #: The workers count their steps together, so a faster worker trains on more batches.
    DYNAMIC = enum.auto()
    #: Each worker counts its own steps on a fixed shard, as with DDP.
    FIXED = enum.auto()


@dataclasses.dataclass(frozen=True)
class Start:
    """The state that a ``fit()`` inherits from earlier ones of the same Trainer.

    The Trainer's counters go on across calls, whereas each run counts from 0. If a program fits for
    one epoch, raises ``max_epochs`` to 3 and fits again, the second run has two epochs, and the
    Trainer shows its epoch 0 as epoch 1.

    Attributes:
        follows_fit: Whether this call continues from the counters of an earlier one.
        steps_before: The steps of the earlier runs that have ended.
        epochs_before: Their epochs.
        run_state: The state of an interrupted run that this call resumes.
    """

    follows_fit: bool = False
    steps_before: int = 0
    epochs_before: int = 0
    run_state: str | None = None


@dataclasses.dataclass(frozen=True)
class Plan:
    """The decisions about one ``fit()`` that do not change while it runs.

    Attributes:
        steps: The global steps of the run, or infinity if they are unknown.
        max_epochs: The Trainer's limit as the program has set it, or ``UNLIMITED``.
        max_steps: Likewise.
    """

    start: Start
    sharding: Sharding
    steps: float
    max_epochs: int
    max_steps: int


def set_up_sharding(
    trainer: Trainer, session: Session, set_up_strategy: Callable[[Trainer], None]
) -> Sharding:
    """Runs the base strategy's setup, which creates the optimizers, and chooses the sharding.

    Each needs the other: ``configure_optimizers`` may ask for the length of the loader, which
    depends on the sharding, but with manual optimization only its result shows whether the shards
    must be fixed. In that case, the setup runs with fixed shards, which are undone if possible.
    """
    is_manual = not trainer.lightning_module.automatic_optimization
    epochs_differ = _epochs_may_differ(trainer)
    if not (is_manual or epochs_differ):
        set_up_strategy(trainer)
        return Sharding.DYNAMIC

    # If the recipe is for as many ranks as the run has, a loader is as long as one rank's shard.
    given_ranks = session.ddp_ranks
    all_ranks = session.info.world_size * trainer.world_size
    session.ddp_ranks = all_ranks
    set_up_strategy(trainer)

    if not (epochs_differ or _plans_own_steps(trainer)):
        session.ddp_ranks = given_ranks
        return Sharding.DYNAMIC
    if session.has_peers and given_ranks != all_ranks:
        _report_fixed_shards(trainer)
    return Sharding.FIXED


def _epochs_may_differ(trainer: Trainer) -> bool:
    """Returns whether the number of steps can change from one epoch to the next."""
    if trainer.reload_dataloaders_every_n_epochs:
        return True
    return "GradientAccumulationScheduler" in package.class_names(*trainer.callbacks)


def _plans_own_steps(trainer: Trainer) -> bool:
    """Returns whether a program with manual optimization depends on its number of steps."""
    # The loaders exist this early if the program has read estimated_stepping_batches.
    knows_length = internals.has_train_loaders(trainer)
    return bool(trainer.lr_scheduler_configs) or trainer.max_steps > 0 or knows_length


def _report_fixed_shards(trainer: Trainer) -> None:
    if trainer.max_steps > 0:
        raise RuntimeError(
            "Dpwa cannot count max_steps with manual optimization, a changing accumulation or "
            "reloaded loaders. Use max_epochs, or divide max_steps by the number of workers and "
            "set DPWA_DDP_RANKS to that number."
        )
    LOGGER.warning(
        "With manual optimization that plans its steps, a changing accumulation or reloaded "
        "loaders, each worker counts its own steps on a fixed shard, as with DDP. The shard of an "
        "absent worker is not read."
    )


def make_plan(trainer: Trainer, start: Start, sharding: Sharding) -> Plan:
    """Derives the length of the run from the Trainer's limits."""
    steps = _run_steps(trainer, start) if sharding is Sharding.DYNAMIC else math.inf
    return Plan(start, sharding, steps, _max_epochs(trainer), trainer.max_steps)


def _run_steps(trainer: Trainer, start: Start) -> float:
    # Reading this property also makes Lightning create the loaders.
    if not 0 < trainer.estimated_stepping_batches < math.inf:
        return math.inf
    epochs = _remaining(_max_epochs(trainer), start.epochs_before)
    if epochs <= 0:
        return 0
    steps = _remaining(trainer.max_steps, start.steps_before)
    return min(steps, epochs * steps_per_epoch(trainer))


def _max_epochs(trainer: Trainer) -> int:
    return trainer.max_epochs or UNLIMITED


def _remaining(limit: int, done: int) -> float:
    return limit - done if limit > 0 else math.inf


def steps_per_epoch(trainer: Trainer) -> float:
    """Returns the optimizer steps in an epoch, or infinity if the loader has no length."""
    batches = trainer.num_training_batches
    if not math.isfinite(batches):
        return math.inf
    return math.ceil(batches / trainer.accumulate_grad_batches)
