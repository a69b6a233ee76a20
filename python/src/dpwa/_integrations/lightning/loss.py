"""Reports this worker's loss to the run, and puts the loss of all workers into the logs."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Callable

import torch

from ...training import Training
from . import internals

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.utilities.types import STEP_OUTPUT

# Comparing the loss with the logged metrics waits for the device, so only the first steps do it.
COMPARED_STEPS = 2


class RunLoss:
    """Replaces the logged loss, which would otherwise cover only the main process's batches.

    Trick: a module can log its loss under any name. This class takes a metric for the loss if it
    has the same value as the result of ``training_step``.
    """

    def __init__(self, trainer: Trainer, training: Training) -> None:
        self._trainer = trainer
        self._training = training
        self._loss_names: set[str] = set()
        self._losses_in_step: list[torch.Tensor] = []
        # The run's totals at the start of the two periods over which a logged loss is averaged.
        self._at_last_log = training.metrics
        self._at_epoch_start = self._at_last_log

    def begin_epoch(self) -> None:
        self._at_epoch_start = self._training.metrics

    def record(self, output: STEP_OUTPUT) -> None:
        """Adds a batch to the mean loss that the next optimizer step reports to the run."""
        loss = _scalar_loss(output)
        losses = self._losses_in_step
        if loss is not None:
            losses.append(loss.float().reshape(()))
        self._training.loss = torch.stack(losses).mean() if losses else None

        if loss is not None and self._training.steps_taken < COMPARED_STEPS:
            for name, value in internals.training_step_metrics(self._trainer):
                if math.isclose(value, float(loss), rel_tol=1e-6):
                    self._loss_names.add(name)

    def end_step(self) -> None:
        self._losses_in_step.clear()

    def log_metrics(
        self, log: Callable[..., None], metrics: Mapping[str, object], *args: Any, **kwargs: Any
    ) -> None:
        """Wraps the function that passes the metrics of a step or an epoch to the loggers."""
        now = self._training.metrics
        is_step = internals.is_logging_step(self._trainer)
        if is_step:
            suffix = "_step"
            loss = now.loss_since(self._at_last_log)
        else:
            suffix = "_epoch"
            loss = now.loss_since(self._at_epoch_start)

        # Lightning adds the suffix only to a metric that is logged both per step and per epoch.
        names = {name + end for name in self._loss_names for end in ("", suffix)} & metrics.keys()
        metrics = dict(metrics)
        if names and self._trainer.training and math.isfinite(loss):
            metrics.update(dict.fromkeys(names, torch.tensor(loss, device="cpu")))
            if is_step:
                self._at_last_log = now
        log(metrics, *args, **kwargs)


def _scalar_loss(output: STEP_OUTPUT) -> torch.Tensor | None:
    loss = output.get("loss") if isinstance(output, dict) else output
    if isinstance(loss, torch.Tensor) and loss.numel() == 1:
        return loss.detach()
    return None
