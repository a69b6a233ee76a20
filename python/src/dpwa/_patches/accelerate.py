"""Makes accelerate's flags follow the run's main process."""

from __future__ import annotations

import functools
import sys
from types import ModuleType
from typing import Any, Callable

from .._process import identity
from . import ranks
from .members import replaced

# These functions broadcast from the main process to the other ranks, so every island needs one.
COLLECTIVES = ("load_fsdp_model", "fsdp2_load_full_state_dict")

# These modules define those functions or import them by name, so each has its own reference.
IMPORTERS = (
    "accelerate.utils.fsdp_utils",
    "accelerate.utils",
    "accelerate.accelerator",
    "transformers.trainer",
)


def patch(accelerate: ModuleType) -> None:
    """Patches ``PartialState``, to which an ``Accelerator`` delegates its flags."""
    state = accelerate.PartialState
    is_main_in_island = state.is_main_process
    state.is_main_process = property(lambda _: identity.is_main_process())
    state.is_local_main_process = property(lambda _: identity.is_local_main_process())
    state.main_process_first = ranks.main_process_first
    state.local_main_process_first = ranks.main_process_first
    state.on_main_process = lambda _, function=None: _only_if(identity.is_main_process, function)

    # Scripts call save_state() in every process. The other workers would create directories without
    # a model, and a resume could mistake one of these for the latest checkpoint.
    accelerator = accelerate.Accelerator
    accelerator.save_state = _only_if(identity.is_main_worker, accelerator.save_state)

    _exempt_collectives(state, is_main_in_island)


def _exempt_collectives(state: type, is_main_in_island: property) -> None:
    """Puts accelerate's own flag back for the duration of each call of the ``COLLECTIVES``."""
    with_own_flag = replaced(state, "is_main_process", is_main_in_island)  # used as a decorator
    for importer in IMPORTERS:
        module = sys.modules.get(importer)
        if module is None:
            continue
        for name in vars(module).keys() & COLLECTIVES:
            setattr(module, name, with_own_flag(getattr(module, name)))


def _only_if(
    condition: Callable[[], bool], function: Callable[..., object]
) -> Callable[..., object]:
    """Returns a function that tests the condition in each call, since the main process can move."""

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> object:
        if not condition():
            return None
        return function(*args, **kwargs)

    return call
