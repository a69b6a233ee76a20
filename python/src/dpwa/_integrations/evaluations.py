"""Shows a framework's evaluations in ``dpwa status`` and ``dpwa top``."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from numbers import Real

import torch

from .._native import abi
from ..training import Training


@contextlib.contextmanager
def evaluating(training: Training | None) -> Iterator[None]:
    """Shows within a block that the worker is evaluating, if the program has a training."""
    if training is None:
        yield
        return
    training.core.engine.set_evaluating(True)
    try:
        yield
    finally:
        training.core.engine.set_evaluating(False)


def report(training: Training, step: int, metrics: Mapping[str, object]) -> None:
    """Shows the metrics that are numbers. Without any, the evaluation before them remains."""
    numbers = [
        abi.Metric(str(name).encode(errors="replace"), float(value))
        for name, value in metrics.items()
        if isinstance(value, Real) or (isinstance(value, torch.Tensor) and value.numel() == 1)
    ]
    if numbers:
        training.core.engine.report_evaluation(step, numbers)
