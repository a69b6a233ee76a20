"""Finds the step at which a learning rate scheduler finishes its decay.

The length shows whether a scheduler counts steps or epochs, and whether it fits the run.
"""

from __future__ import annotations

import ctypes
import functools
import inspect
from collections.abc import Sequence
from typing import Callable

from torch.optim import lr_scheduler

from .._frameworks import torch_internals
from .._native import abi, engine

# A linear decay to at most this factor is meant as the end of the training.
MAX_FINAL_FACTOR = 0.05


def declared_length(scheduler: object) -> float | None:
    """Returns the step at which the decay ends, or ``None`` if the settings do not specify one."""
    if isinstance(scheduler, lr_scheduler.SequentialLR):
        last_length = declared_length(torch_internals.inner_schedulers(scheduler)[-1])
        if last_length is None:
            return None
        return max(torch_internals.milestones(scheduler), default=0) + last_length
    if isinstance(scheduler, lr_scheduler.ChainedScheduler):
        lengths = map(declared_length, torch_internals.inner_schedulers(scheduler))
        return max((length for length in lengths if length), default=None)
    if isinstance(scheduler, lr_scheduler.LambdaLR):
        # transformers binds the settings of its schedules with functools.partial.
        return getattr(scheduler.lr_lambdas[0], "keywords", {}).get("num_training_steps")
    if isinstance(scheduler, lr_scheduler.LinearLR):
        is_decay = scheduler.end_factor < scheduler.start_factor
        return scheduler.total_iters if is_decay else None
    if isinstance(scheduler, lr_scheduler.PolynomialLR):
        return scheduler.total_iters
    if isinstance(scheduler, lr_scheduler.OneCycleLR):
        return scheduler.total_steps
    if isinstance(scheduler, lr_scheduler.CosineAnnealingLR):
        return scheduler.T_max
    return None


def early_end(scheduler: object, run_steps: float) -> float | None:
    """Returns the fraction of a run at which a scheduler has decayed, if that is much too early.

    Args:
        run_steps: The number of steps by which the run will advance the scheduler.
    """
    length = declared_length(scheduler)
    if length:
        return None if _keeps_rate(scheduler) else _if_early(length / run_steps, rates=[])
    if isinstance(scheduler, lr_scheduler.LambdaLR):
        function = scheduler.lr_lambdas[0]
        samples = min(abi.SCHEDULE_SAMPLES, int(run_steps))
        steps = [int(run_steps * index / samples) for index in range(samples)]
        return _if_early(declared=0, rates=_evaluate(function, steps))
    return None


def early_end_of_function(function: Callable[[float], float]) -> float | None:
    """Like :func:`early_end`, for a function of the progress."""
    fractions = [index / abi.SCHEDULE_SAMPLES for index in range(abi.SCHEDULE_SAMPLES)]
    return _if_early(declared=0, rates=_evaluate(function, fractions))


def _keeps_rate(scheduler: object) -> bool:
    """Returns whether it goes on at a useful rate after its decay, which may well be short then."""
    if isinstance(scheduler, lr_scheduler.LinearLR):
        return scheduler.end_factor > MAX_FINAL_FACTOR
    if isinstance(scheduler, (lr_scheduler.SequentialLR, lr_scheduler.ChainedScheduler)):
        return _keeps_rate(torch_internals.inner_schedulers(scheduler)[-1])
    return False


def _evaluate(function: Callable[..., float], positions: Sequence[float]) -> list[float]:
    """Returns the values of a schedule's function; none if it cannot be called safely."""
    # Calling a callable object could change its state. PyTorch, too, treats only plain functions
    # as stateless.
    unbound = function.func if isinstance(function, functools.partial) else function
    if not inspect.isfunction(unbound):
        return []
    try:
        if function(0) != function(0):  # It has state after all.
            return []
        return [float(function(position)) for position in positions]
    except Exception:  # The script's function need not be defined for these steps yet.
        return []


def _if_early(declared: float, rates: Sequence[float]) -> float | None:
    end = ctypes.c_double()
    array = (ctypes.c_double * len(rates))(*rates)
    engine.check(engine.load().dpwa_schedule_end(declared, array, len(rates), end))
    return end.value if end.value >= 0 else None
