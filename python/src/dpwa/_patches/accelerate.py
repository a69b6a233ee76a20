"""Makes accelerate's flags follow the run's main process."""

from __future__ import annotations

import functools
import sys
from typing import Any, Callable

from .._process import identity
from . import ranks
from .members import replaced

# These functions broadcast from the main process, so every island needs its own. The modules import them by name.
COLLECTIVES = ("load_fsdp_model", "fsdp2_load_full_state_dict")
IMPORTERS = (
    "accelerate.utils.fsdp_utils",
    "accelerate.utils",
    "accelerate.accelerator",
    "transformers.trainer",
)


def patch(accelerate: Any) -> None:
    state = accelerate.PartialState
    of_island = state.is_main_process
    state.is_main_process = property(lambda _: identity.is_main_process())
    state.is_local_main_process = property(lambda _: identity.is_local_main_process())
    state.main_process_first = state.local_main_process_first = ranks.main_process_first
    state.on_main_process = lambda _, function=None: _only_if(identity.is_main_process, function)

    # Other workers would create directories without a model, and resuming could mistake one for the latest checkpoint.
    accelerate.Accelerator.save_state = _only_if(
        identity.is_main_worker, accelerate.Accelerator.save_state
    )

    for module in filter(None, map(sys.modules.get, IMPORTERS)):
        for name in vars(module).keys() & COLLECTIVES:
            setattr(
                module, name, replaced(state, "is_main_process", of_island)(getattr(module, name))
            )


def _only_if(condition: Callable[[], bool], function: Callable[..., Any]) -> Callable[..., Any]:
    return functools.wraps(function)(
        lambda *args, **kwargs: function(*args, **kwargs) if condition() else None
    )
