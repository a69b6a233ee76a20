"""Makes transformers save and log only in the run's main process."""

from __future__ import annotations

import weakref
from types import ModuleType
from typing import TYPE_CHECKING, Callable

from .._process import identity, nesting
from . import ranks
from .joining import require_joined
from .members import wrap

if TYPE_CHECKING:
    from transformers import TrainerState, TrainingArguments

REMEDY = """Add these lines before train():

    from dpwa.transformers import prepare_trainer
    prepare_trainer(trainer)"""

# The arguments with which nested Trainers have trained, by their IDs, since they are not hashable.
_nested_arguments: weakref.WeakValueDictionary[int, TrainingArguments] = (
    weakref.WeakValueDictionary()
)


def patch_arguments(module: ModuleType) -> None:
    """Patches the flags and the ranks of ``TrainingArguments``."""
    arguments = module.TrainingArguments
    arguments.should_save = property(_should_save)
    arguments.main_process_first = ranks.main_process_first
    ranks.patch(arguments, "process_index", "local_process_index")
    wrap(arguments, "__post_init__", _initialize)


def patch_trainer(module: ModuleType) -> None:
    """Patches two events of every Trainer, whether or not it joins the run."""
    wrap(module.CallbackHandler, "on_init_end", _on_init_end)
    wrap(module.CallbackHandler, "on_train_begin", _on_train_begin)


def _should_save(arguments: TrainingArguments) -> bool:
    if identity.is_main_process():
        return True
    # A nested Trainer has another model in each worker, and may load its own checkpoints again.
    is_of_outer = arguments is getattr(nesting.outer_trainer(), "args", None)
    is_of_nested = nesting.is_nested() and id(arguments) in _nested_arguments and not is_of_outer
    return is_of_nested and identity.rank_in_island() == 0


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
    call: Callable[..., object],
    handler: object,
    args: TrainingArguments,
    *others: object,
    **options: object,
) -> object:
    control = call(handler, args, *others, **options)
    if not getattr(handler, "is_in_dpwa_run", False):
        require_joined(REMEDY)
        if nesting.is_nested():
            _nested_arguments[id(args)] = args
    return control


def _initialize(initialize: Callable[..., None], arguments: TrainingArguments) -> None:
    # A script for DDP may name a backend, for which transformers would create a process group. Only
    # an island needs one.
    if not identity.is_island():
        arguments.ddp_backend = None
    initialize(arguments)
