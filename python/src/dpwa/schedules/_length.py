"""Finds the step at which a learning rate scheduler finishes its decay."""

from __future__ import annotations

import functools
import inspect
from typing import Any

import torch

# A learning rate below this fraction of its peak counts as zero.
ABOUT_ZERO = 0.02


def ends_near(scheduler: Any, step: float) -> bool:
    """Returns ``True`` if the scheduler is known to finish its decay at about this step."""
    if (length := declared_length(scheduler)) is not None:
        return abs(length - step) <= 0.1 * step
    if not isinstance(scheduler, torch.optim.lr_scheduler.LambdaLR):
        return False
    # Calling a callable object could change its state. PyTorch, too, treats only plain functions as stateless.
    function = scheduler.lr_lambdas[0]
    if not inspect.isfunction(
        function.func if isinstance(function, functools.partial) else function
    ):
        return False
    try:
        if function(0) != function(0):  # it has state after all
            return False
        rates = [float(function(round(step * tenth / 10))) for tenth in range(12)]
    except Exception:  # the user's function need not be defined for these steps yet
        return False
    # An exponential decay is already low at 80%. A cyclic schedule or a warm restart is high again at 110%, whereas a
    # cosine that has passed its end rises slowly.
    peak = max(rates[:10])
    return rates[10] <= ABOUT_ZERO * peak and rates[11] <= 0.05 * peak < rates[8]


def declared_length(scheduler: Any) -> float | None:
    """Returns the step at which the scheduler's decay ends, or ``None`` if its settings do not specify one."""
    kinds = torch.optim.lr_scheduler
    if isinstance(scheduler, kinds.SequentialLR):
        last = declared_length(scheduler._schedulers[-1])
        return None if last is None else max(scheduler._milestones, default=0) + last
    if isinstance(scheduler, kinds.ChainedScheduler):
        return max(filter(None, map(declared_length, scheduler._schedulers)), default=None)
    if isinstance(
        scheduler, kinds.LambdaLR
    ):  # transformers passes its settings to functools.partial
        return getattr(scheduler.lr_lambdas[0], "keywords", {}).get("num_training_steps")
    is_linear_decay = (
        isinstance(scheduler, kinds.LinearLR) and scheduler.end_factor < scheduler.start_factor
    )
    if is_linear_decay or isinstance(scheduler, kinds.PolynomialLR):
        return scheduler.total_iters
    if isinstance(scheduler, kinds.OneCycleLR):
        return scheduler.total_steps
    return scheduler.T_max if isinstance(scheduler, kinds.CosineAnnealingLR) else None
