"""Creates a :class:`dpwa.Training` from a Trainer's module, loaders, optimizers and schedulers.

The session decides when: just before the first batch, or already before a start hook. If that hook
changes the Trainer's :func:`settings_of`, the session has the training created again.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from ..._data import Feed, length_of, share_of
from ..._schedules.follow import Pace
from ..._training import resumption
from ..session import Session
from . import internals, package
from .checkpoints import with_neighbors
from .plan import Plan, Sharding, steps_per_epoch

if TYPE_CHECKING:
    from lightning.pytorch import Trainer


def settings_of(trainer: Trainer) -> list[object]:
    """Returns the inputs of :func:`create_training` that a start hook may change."""
    return [*trainer.optimizers, *trainer.lr_scheduler_configs, trainer.accumulate_grad_batches]


def create_training(trainer: Trainer, session: Session, plan: Plan, run_state: str | None) -> None:
    """Creates the session's training.

    Args:
        run_state: The state of the run to resume, unless it comes with the optimizer's state.
    """
    if run_state:
        # The training looks for it here, where loading the optimizer's state would have put it.
        trainer.optimizers[-1].param_groups[0][resumption.KEY] = run_state

    module = trainer.lightning_module
    feed = _create_feed(trainer, session, plan, is_resumed=bool(trainer.ckpt_path or run_state))
    unfreezes_layers = "BaseFinetuning" in package.class_names(*trainer.callbacks)
    core = session.create_training(
        module,
        trainer.optimizers,
        plan.steps,
        feed=feed,
        steps_done=_checkpoint_steps(trainer, feed),
        ema=internals.moving_averages(trainer),
        include_frozen=unfreezes_layers,
    ).core
    core.callbacks = trainer.callbacks
    if trainer.ckpt_path and session.has_peers:
        core.resumption.loaded = with_neighbors(trainer.ckpt_path)
    is_dynamic = plan.sharding is Sharding.DYNAMIC
    core.boundaries.is_manual = is_dynamic and not module.automatic_optimization
    if core.position.has_plan:
        _add_schedulers(trainer, session)


def _create_feed(trainer: Trainer, session: Session, plan: Plan, is_resumed: bool) -> Feed:
    """Describes the data. The engine can choose the samples of one loader that is read in full."""
    loaders = internals.train_loaders(trainer)
    only_loader = loaders[0] if len(loaders) == 1 else None
    batches = trainer.num_training_batches  # this reflects limit_train_batches

    share = share_of(only_loader) if session.has_peers else None
    if share:
        share.limit(batches)
    is_read_fully = batches == (length_of(loaders[0]) or math.inf)
    epochs = _planned_epochs(trainer, plan, is_shared=bool(share))

    has_end = bool(epochs) or math.isfinite(plan.steps)
    has_common_steps = plan.sharding is Sharding.DYNAMIC and is_read_fully and has_end
    split = session.split(
        trainer.accumulate_grad_batches,
        only_loader,
        resumed=trainer.optimizers[-1] if is_resumed else None,
        obstacle=None if has_common_steps else "it counts its own steps",
        doubt=_unadapted_clipping(trainer),
    )
    return Feed(
        only_loader,
        parts=loaders,
        epochs=epochs,
        steps_per_epoch=int(steps_per_epoch(trainer)) if batches < math.inf else None,
        accumulation=trainer.accumulate_grad_batches,
        split=split,
        is_read_fully=is_read_fully,
        is_own=session.has_own_data,
    )


def _planned_epochs(trainer: Trainer, plan: Plan, is_shared: bool) -> int | None:
    """Returns the length of the run in epochs, or ``None`` if it is not measured in epochs."""
    epochs = plan.max_epochs - plan.start.epochs_before
    if epochs * steps_per_epoch(trainer) != plan.steps:
        return None
    if trainer.num_training_batches < math.inf:
        return epochs
    # This is a stream without a length. Only the engine can find the ends of its epochs, and only
    # if it divides the stream among the workers.
    if is_shared and plan.sharding is Sharding.DYNAMIC:
        return epochs
    return None


def _unadapted_clipping(trainer: Trainer) -> str | None:
    """Returns why the program's clipping speaks against dividing the accumulation, if it does.

    Dpwa adapts only ``clip_grad_norm_`` to a divided batch. Any other way to clip would then change
    the objective.
    """
    if trainer.gradient_clip_val and trainer.gradient_clip_algorithm == "value":
        return "the gradients are clipped by value"
    default = package.module("core").LightningModule.configure_gradient_clipping
    if type(trainer.lightning_module).configure_gradient_clipping is not default:
        return "the module overrides configure_gradient_clipping"
    return None


def _checkpoint_steps(trainer: Trainer, feed: Feed) -> int:
    """Returns the steps of the run that the Trainer's checkpoint contains, or 0 without one."""
    if not trainer.ckpt_path:
        return 0
    steps = internals.training_steps(trainer)
    if not (feed.epochs and feed.steps_per_epoch):
        return steps

    epoch_start = internals.current_epoch(trainer) * feed.steps_per_epoch
    if epoch_start <= steps <= epoch_start + feed.steps_per_epoch:
        return steps
    # The step lies outside its epoch. A checkpoint that was written without Dpwa may have had
    # another world size, and so other steps per epoch. The run resumes at the start of that epoch,
    # but a checkpoint with any steps counts as at least one.
    return max(epoch_start, min(1, steps))


def _add_schedulers(trainer: Trainer, session: Session) -> None:
    """Makes the schedulers follow the run. Those that count epochs can if the run has epochs."""
    feed = session.core.feed
    has_epochs = feed.steps_per_epoch or (feed.is_common_stream and session.has_peers)
    for config in trainer.lr_scheduler_configs:
        if config.interval == "step" or has_epochs:
            pace = Pace(config.interval == "epoch", 1 / config.frequency)
            session.core.schedules.add(config.scheduler, pace=pace)
