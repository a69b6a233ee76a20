"""Makes accelerate show the run's main process, rank and world size.

The frameworks that build on it must themselves keep seeing rank 0 and world size 1 (or the island's values), because they size their
collectives and their shards by them. So the values depend on who asks: the frameworks' own code gets those of its process
group, and the script gets those of the run.
"""
from __future__ import annotations

import functools
import sys
from types import FrameType
from typing import Any, Callable

from .._process import identity
from . import versions

PATCHED = ("is_main_process", "main_process_first", "local_main_process_first", "on_main_process")

# The packages whose code pairs the rank and the world size with collectives, and the classes whose subclasses do.
FRAMEWORKS = {"accelerate", "transformers", "trl", "peft"}
EXTENDED = {"Trainer", "TrainingArguments"}

# The frameworks' members that only pass a value on.
FORWARDING = {"is_main_process", "num_processes", "world_size", "process_index", "__repr__"}

# This module of accelerate uses the main process as the source of a broadcast, so every island needs its own.
COLLECTIVES = "accelerate.utils.fsdp_utils"


def patch(accelerate: Any, info: identity.WorkerInfo) -> None:
    state = accelerate.PartialState
    versions.require("accelerate", state, PATCHED)
    versions.require("accelerate", accelerate.Accelerator, ["save_state"])
    state.is_main_process = property(_is_main_for_caller)
    state.main_process_first = state.local_main_process_first = lambda *_, **__: identity.main_process_first()
    state.on_main_process = lambda _, function=None: _only_if(identity.is_main_process, function)
    for kind in state, accelerate.state.AcceleratorState:
        kind.num_processes = _of_run("num_processes", lambda own: info.world_size * own["num_processes"])
        kind.process_index = _of_run("process_index", lambda own: info.rank * own["num_processes"] + own["process_index"])

    # Other workers would create directories without a model, and resuming could mistake one for the latest checkpoint.
    accelerate.Accelerator.save_state = _only_if(identity.is_main_worker, accelerate.Accelerator.save_state)


def _of_run(name: str, compute: Callable[[dict[str, Any]], int]) -> property:
    """Returns a property in place of an attribute of accelerate's state."""
    def read(state: Any) -> int:
        if name not in vars(state):
            raise AttributeError(name)
        return vars(state)[name] if _is_framework(_caller()) else compute(vars(state))

    return property(read, lambda state, value: vars(state).__setitem__(name, value))


def _caller() -> FrameType:
    caller = sys._getframe(2)
    while caller.f_code.co_name in FORWARDING and _package_of(caller) in FRAMEWORKS and caller.f_back:
        caller = caller.f_back
    return caller


def _package_of(frame: FrameType) -> str:
    return frame.f_globals.get("__name__", "").partition(".")[0]


def _is_framework(frame: FrameType) -> bool:
    return _package_of(frame) in FRAMEWORKS or any(
        kind.__name__ in EXTENDED and kind.__module__.startswith("transformers.") for kind in type(frame.f_locals.get("self")).__mro__)


def _is_main_for_caller(_: object) -> bool:
    return identity.rank_in_island() == 0 if _caller().f_globals.get("__name__") == COLLECTIVES else identity.is_main_process()


def _only_if(condition: Callable[[], bool], function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    def call(*arguments: Any, **options: Any) -> Any:
        return function(*arguments, **options) if condition() else None

    return call
