"""Makes transformers save and log only in the run's main process."""

from __future__ import annotations

from types import ModuleType
from typing import TYPE_CHECKING, Callable

from .._process import identity
from . import ranks
from .joining import require_joined
from .members import wrap

if TYPE_CHECKING:
    from transformers import TrainerState, TrainingArguments

REMEDY = """Add these lines before train():

    from dpwa.transformers import prepare_trainer
    prepare_trainer(trainer)"""


def patch_arguments(module: ModuleType) -> None:
    """Patches the flags and the ranks of ``TrainingArguments``."""
    arguments = module.TrainingArguments
    arguments.should_save = property(lambda _: identity.is_main_process())
    arguments.main_process_first = ranks.main_process_first
    ranks.patch(arguments, "process_index", "local_process_index")
    wrap(arguments, "__post_init__", _initialize)


def patch_trainer(module: ModuleType) -> None:
    """Patches two events of every Trainer, whether or not it joins the run."""
    wrap(module.CallbackHandler, "on_init_end", _on_init_end)
    wrap(module.CallbackHandler, "on_train_begin", _on_train_begin)


def _on_init_end(
    call: Callable[..., object],
    handler: object,
    args: object,
    state: TrainerState,
    *others: object,
    **options: object,
) -> object:
    # Some trackers open their run in this event. The Trainer's constructor sends it, so the flag
    # must be right before the program can call prepare_trainer().
    state.is_world_process_zero = identity.is_main_process()
    return call(handler, args, state, *others, **options)


def _on_train_begin(
    call: Callable[..., object], handler: object, *arguments: object, **options: object
) -> object:
    control = call(handler, *arguments, **options)
    if not getattr(handler, "is_in_dpwa_run", False):
        require_joined(REMEDY)
    return control


def _initialize(initialize: Callable[..., None], arguments: TrainingArguments) -> None:
    # A script for DDP may name a backend, for which transformers would create a process group. Only
    # an island needs one.
    if not identity.is_island():
        arguments.ddp_backend = None
    initialize(arguments)
