"""Lets a ``Fit`` act before and after the hooks of the program's callbacks and module.

Trick: Lightning calls a strategy only for some hooks, and only after the program. Dpwa often has to
come first, for example to find the main process before a ``ModelCheckpoint`` saves. The launcher
therefore wraps the two functions through which Lightning calls the program's hooks by their names.

Most events pass through here twice: once for all callbacks, and once for the module.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Callable

from ..._patches import ranks
from ..._process import nesting
from . import internals
from .fit import Fit, FitStage

if TYPE_CHECKING:
    from lightning.pytorch import Trainer

# These hooks run before the worker joins the run.
START_HOOKS = ("on_fit_start", "on_train_start")

# The last argument of these hooks is the index of the batch.
BATCH_HOOKS = ("on_train_batch_start", "on_train_batch_end")

# These hooks get the results of a validation, so the extra one of a trial skips them.
RESULT_HOOKS = ("on_validation_batch_end", "on_validation_epoch_end", "on_validation_end")

# While the worker trains, these methods run before and after the program's hooks.
BEFORE: dict[str, Callable[[Fit], None]] = {
    "on_train_batch_end": Fit.update_role,
    "on_validation_start": Fit.begin_validation,
    "on_validation_end": Fit.end_validation,
    "on_train_epoch_end": Fit.update_role,
    "on_train_end": Fit.end,
}
AFTER: dict[str, Callable[[Fit], None]] = {
    "on_train_epoch_start": Fit.publish_history,
    "on_train_batch_start": Fit.publish_history_if_due,
    "on_train_batch_end": Fit.end_batch,
    "on_validation_end": Fit.publish_history,
}


class Recipient(enum.Enum):
    """The part of the program on which Lightning calls a hook."""

    CALLBACKS = enum.auto()
    MODULE = enum.auto()


def call_hook(
    last_fit: Callable[[], Fit | None],
    recipient: Recipient,
    call: Callable[..., object],
    trainer: Trainer,
    hook: str,
    *args: Any,
    **kwargs: Any,
) -> object:
    """Stands in for Lightning's ``call(trainer, hook, *args, **kwargs)``."""
    fit = last_fit()
    if fit is None or nesting.is_nested(trainer):
        return call(trainer, hook, *args, **kwargs)

    if hook in START_HOOKS:
        step = fit.enter_before(hook, _start_hook_owners(fit, trainer, hook, recipient))
        with internals.global_step_at_least(trainer, step):
            return call(trainer, hook, *args, **kwargs)

    is_event = hook.startswith("on_")  # unlike, for example, optimizer_step
    if fit.stage is not FitStage.TRAINING or not is_event:
        return call(trainer, hook, *args, **kwargs)

    if hook in BEFORE:
        BEFORE[hook](fit)
    if hook in RESULT_HOOKS and fit.loops.is_in_trial_validation:
        return None
    if hook in BATCH_HOOKS:
        args = (*args[:-1], fit.loops.index_for_hook(args[-1]))
    with ranks.guard(fit.is_main_worker):
        output = call(trainer, hook, *args, **kwargs)
    if hook in AFTER:
        AFTER[hook](fit)
    return output


def _start_hook_owners(
    fit: Fit, trainer: Trainer, hook: str, recipient: Recipient
) -> Sequence[object]:
    """Returns the objects whose hook is due, or none if a training cannot be created yet."""
    if not internals.has_train_loaders(trainer) or fit.plan.steps <= 0:
        return []
    if hook == "on_fit_start" and trainer.ckpt_path:
        return []  # Lightning restores the checkpoint's optimizer only after this hook
    if recipient is Recipient.CALLBACKS:
        return trainer.callbacks
    return [trainer.lightning_module]
