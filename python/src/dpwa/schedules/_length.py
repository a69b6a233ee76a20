"""Finds the step at which a learning rate scheduler finishes its decay.

The length shows whether a scheduler counts steps or epochs, and whether it was made for DDP.
"""

from __future__ import annotations

import functools
import inspect
from typing import Callable

from torch.optim import lr_scheduler

from .._frameworks import torch_internals

# Two lengths count as the same if they differ by at most this fraction.
LENGTH_TOLERANCE = 0.1

# Up to these fractions of its peak, a learning rate counts as zero, and as low.
ABOUT_ZERO = 0.02
LOW = 0.05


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


def ends_near(scheduler: object, step: float) -> bool:
    """Returns ``True`` if the scheduler is known to finish its decay at about this step."""
    length = declared_length(scheduler)
    if length is not None:
        return abs(length - step) <= LENGTH_TOLERANCE * step
    if isinstance(scheduler, lr_scheduler.LambdaLR):
        return _function_ends_near(scheduler.lr_lambdas[0], step)
    return False


def _function_ends_near(function: Callable[[int], float], step: float) -> bool:
    """Evaluates a schedule at 0%, 10%, ..., 110% of ``step``, and looks at its shape."""
    # Calling a callable object could change its state. PyTorch, too, treats only plain functions
    # as stateless.
    unbound = function.func if isinstance(function, functools.partial) else function
    if not inspect.isfunction(unbound):
        return False
    try:
        if function(0) != function(0):  # It has state after all.
            return False
        rates = [float(function(round(step * tenth / 10))) for tenth in range(12)]
    except Exception:  # The script's function need not be defined for these steps yet.
        return False

    # An exponential decay is already low at 80%. A cyclic schedule or a warm restart is high again
    # at 110%, whereas a cosine that has passed its end rises slowly.
    peak = max(rates[:10])
    is_high_before = rates[8] > LOW * peak
    reaches_zero = rates[10] <= ABOUT_ZERO * peak
    stays_low = rates[11] <= LOW * peak
    return is_high_before and reaches_zero and stays_low
