"""Notices that a program has forgotten to mark the steps of an optimizer that is not PyTorch's."""

from __future__ import annotations

from .._adapters.changes import sample_of
from .core import TrainingCore


class UnmarkedSteps:
    """Watches the weights from a worker's first batch to its first step.

    Without marked steps, each worker would train on all data, and nothing would be averaged.
    """

    def __init__(self, training: TrainingCore) -> None:
        optimizer = training.recipe.foreign_optimizer
        self._weights = []
        if optimizer is not None and not training.boundaries.taken:
            self._weights = optimizer.param_groups[0]["params"]
        self._samples = list(map(sample_of, self._weights))

    def check(self) -> None:
        """Raises a ``RuntimeError`` if the weights have changed. Call it only before a step."""
        if list(map(sample_of, self._weights)) != self._samples:
            raise RuntimeError(
                "The weights have changed, but no step was marked, so every worker would train a "
                "model of its own. Run each step of the optimizer in `with training.step() as "
                "factors`; see docs/guides/trainers.md."
            )
