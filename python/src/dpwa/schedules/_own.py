"""Detects a learning rate schedule that the script computes itself."""
import torch

from .._native.engine import LOGGER

# This many different learning rates in consecutive steps indicate a schedule.
CHANGING_RATES = 4


class OwnSchedule:
    """Warns if the script changes the learning rate in every step without reading the progress of the run."""

    def __init__(self) -> None:
        self.is_possible = True
        self._rates: list[float] = []

    def before_step(self, optimizer: torch.optim.Optimizer) -> None:
        if not self.is_possible:
            return
        self._rates.append(float(optimizer.param_groups[0].get("lr") or 0))
        self.is_possible = len(self._rates) < CHANGING_RATES
        if len(set(self._rates)) == CHANGING_RATES:
            LOGGER.warning("The learning rate schedule follows this worker's own step count, but workers take different numbers of "
                           "steps, so the schedule will not end when the run does. Pass scheduler= to dpwa.join() or dpwa.Training(), "
                           "or compute the learning rate from training.progress.")
