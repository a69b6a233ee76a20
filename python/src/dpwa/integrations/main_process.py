"""Makes the "main process" features of accelerate and transformers work across workers.

These frameworks must keep seeing rank 0 and world size 1 (or the island's values), because they would otherwise start
collectives. This module therefore patches only the members that scripts use to pick one process for preparing data,
logging and saving, and only if the run has several workers.
"""
from __future__ import annotations

import functools
import sys
from typing import Any, Callable

from .. import launch

# This module of accelerate uses the main process as the source of a broadcast, so every island needs its own.
COLLECTIVES = "accelerate.utils.fsdp_utils"

_patched: set[str] = set()


def patch_frameworks() -> None:
    """Patches the frameworks that have been imported so far."""
    for module, patch in (("accelerate", _patch_accelerate), ("transformers.training_args", _patch_arguments)):
        if module in sys.modules and module not in _patched:
            _patched.add(module)
            patch(sys.modules[module])


def _patch_accelerate(accelerate: Any) -> None:
    state = accelerate.PartialState
    state.is_main_process = property(_is_main_for_caller)
    state.main_process_first = state.local_main_process_first = _one_at_a_time
    state.on_main_process = lambda _, function=None: _only_if(launch.is_main_process, function)

    # Other workers would create directories without a model, and resuming could mistake one for the latest checkpoint.
    accelerate.Accelerator.save_state = _only_if(launch.is_main_worker, accelerate.Accelerator.save_state)


def _patch_arguments(module: Any) -> None:
    module.TrainingArguments.should_save = property(_is_main)
    module.TrainingArguments.main_process_first = _one_at_a_time


def _is_main(_: object) -> bool:
    return launch.is_main_process()


def _is_main_for_caller(_: object) -> bool:
    caller = sys._getframe(1)
    while caller.f_code.co_name == "is_main_process" and caller.f_back:
        caller = caller.f_back
    return launch.rank_in_island() == 0 if caller.f_globals.get("__name__") == COLLECTIVES else launch.is_main_process()


def _one_at_a_time(*_: Any, **__: Any) -> Any:
    return launch.main_process_first()


def _only_if(condition: Callable[[], bool], function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    def call(*arguments: Any, **options: Any) -> Any:
        return function(*arguments, **options) if condition() else None

    return call
