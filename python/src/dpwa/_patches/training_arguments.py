"""Makes ``TrainingArguments`` save in the run's main process, and keeps them from creating a process group."""
from typing import Any

from .._process import identity
from . import ranks
from .members import wrap


def patch(module: Any) -> None:
    arguments = module.TrainingArguments
    arguments.should_save = property(lambda _: identity.is_main_process())
    arguments.main_process_first = ranks.main_process_first
    ranks.patch(arguments, "process_index", "local_process_index")
    wrap(arguments, "__post_init__", _initialize)


def _initialize(initialize: Any, arguments: Any) -> None:
    if not identity.is_island():
        arguments.ddp_backend = None
    initialize(arguments)
