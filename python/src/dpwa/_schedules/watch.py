"""Finds the schedulers that a script steps itself, without telling its framework about them."""

from __future__ import annotations

import copy
from collections.abc import Iterable

from torch.optim.lr_scheduler import LRScheduler

from .._frameworks import torch_internals
from .follow import Pace
from .groups import set_rates

# If a scheduler advances evenly over this many first steps, the script steps it in every step.
WATCHED_STEPS = 3


def schedulers_in(owners: Iterable[object]) -> set[LRScheduler]:
    """Returns the schedulers among the attributes of some objects."""
    return {
        value
        for owner in owners
        for value in vars(owner).values()
        if isinstance(value, LRScheduler) and hasattr(value, "last_epoch")
    }


def outermost(schedulers: set[LRScheduler]) -> set[LRScheduler]:
    """Leaves out the schedulers that are part of another one, such as a ``SequentialLR``."""
    parts = {part for one in schedulers for part in torch_internals.inner_schedulers(one)}
    return schedulers - parts


class WatchedScheduler:
    """Observes a scheduler during the first steps, to find out how often the script steps it.

    The counts do not show whether it does so before or after the optimizer, because a step may end
    only with the iteration. Dpwa assumes the latter, so the former lags by one call.
    """

    def __init__(self, scheduler: LRScheduler) -> None:
        self.scheduler = scheduler
        self._initial_state = copy.deepcopy(scheduler.state_dict())
        self._counts: list[int] = []  #: the scheduler's step after each training step

    @property
    def is_done(self) -> bool:
        return len(self._counts) >= WATCHED_STEPS

    def observe_step(self) -> Pace | None:
        """Records a training step. After the last one, returns the pace if that was steady."""
        self._counts.append(self.scheduler.last_epoch)
        if len(self._counts) != WATCHED_STEPS:
            return None
        calls = [later - earlier for earlier, later in zip(self._counts, self._counts[1:])]
        if min(calls) == max(calls) > 0:
            return Pace(is_by_epoch=False, rate=calls[0])
        return None

    def rewind(self) -> None:
        """Restores the scheduler's initial state, and the learning rates that belong to it."""
        self.scheduler.load_state_dict(self._initial_state)
        rates = torch_internals.last_rates_in_state(self._initial_state)
        set_rates(self.scheduler.optimizer.param_groups, rates)
