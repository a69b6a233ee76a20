"""Keeps the promises of accelerate and transformers about their main process.

Their rank and world size must stay 0 and 1, or those in the island, because they would start collectives otherwise. So only the members by
which programs choose one process to prepare data, log and save are replaced, and only in a process that belongs to one of several workers.
"""
from __future__ import annotations

import functools
import sys
from typing import Any, Callable

from .. import launch

# This module of accelerate takes the main process for the source of a broadcast, which every island needs.
COLLECTIVES = "accelerate.utils.fsdp_utils"

_patched: set[str] = set()


def patch_frameworks() -> None:
    """Changes the frameworks that have been imported so far."""
    for module, patch in (("accelerate", _patch_accelerate), ("transformers.training_args", _patch_arguments)):
        if module in sys.modules and module not in _patched:
            _patched.add(module)
            patch(sys.modules[module])


def _patch_accelerate(accelerate: Any) -> None:
    state = accelerate.PartialState
    state.is_main_process = property(_is_main_for_caller)
    state.main_process_first = state.local_main_process_first = _one_at_a_time
    state.on_main_process = lambda _, function=None: _only_if(launch.is_main_process, function)

    # The others would leave folders without a model, one of which a resume would take for the latest.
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
