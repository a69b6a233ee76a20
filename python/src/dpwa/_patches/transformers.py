"""Makes transformers save and log in the run's main process, and keeps it from creating a process group."""

from typing import Any

from .._process import identity
from . import ranks
from .joining import require_joined
from .members import wrap

REMEDY = """Add these lines before train():

    from dpwa.transformers import prepare_trainer
    prepare_trainer(trainer)"""


def patch_arguments(module: Any) -> None:
    arguments = module.TrainingArguments
    arguments.should_save = property(lambda _: identity.is_main_process())
    arguments.main_process_first = ranks.main_process_first
    ranks.patch(arguments, "process_index", "local_process_index")
    wrap(arguments, "__post_init__", _initialize)


def patch_trainer(module: Any) -> None:
    wrap(module.CallbackHandler, "on_init_end", _on_init_end)
    wrap(module.CallbackHandler, "on_train_begin", _on_train_begin)


def _on_init_end(
    call: Any, handler: object, args: object, state: Any, *others: object, **options: object
) -> object:
    """Some trackers open their run in this event, before ``prepare_trainer`` can be called."""
    state.is_world_process_zero = identity.is_main_process()
    return call(handler, args, state, *others, **options)


def _on_train_begin(call: Any, handler: object, *arguments: object, **options: object) -> object:
    control = call(handler, *arguments, **options)
    if not getattr(handler, "is_in_dpwa_run", False):
        require_joined(REMEDY)
    return control


def _initialize(initialize: Any, arguments: Any) -> None:
    if not identity.is_island():
        arguments.ddp_backend = None
    initialize(arguments)
