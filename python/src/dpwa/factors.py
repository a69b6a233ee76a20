"""The factors that a program applies to an optimizer that is not PyTorch's."""

from __future__ import annotations

import ctypes
from collections.abc import Sequence

from ._native import abi, engine

__all__ = ["StepFactors"]


class StepFactors:
    """Adapts an optimizer's settings to the number of workers, for the duration of one step.

    You get it from :meth:`dpwa.Training.step`. Apply it to your own settings in each step, and not
    to the result of the last one. docs/concepts/recipes.md has the formulas.

    Attributes:
        learning_rate (float): The factor of the learning rate. It includes the ``scheduler`` if
            that is a function of the progress. After the final merge, it is 0.
        weight_decay (float): The factor of a decoupled weight decay, as in AdamW. Do not apply it
            to an L2 penalty.
    """

    def __init__(self, learning_rate: float, weight_decay: float, adam: abi.Scale | None) -> None:
        self.learning_rate = learning_rate
        self.weight_decay = weight_decay
        self._adam = adam

    def betas(self, beta1: float, beta2: float) -> tuple[float, float]:
        """Returns Adam's betas for this step. With any other algorithm, they are unchanged."""
        if self._adam is None:
            return beta1, beta2
        scaled = scaled_betas(self._adam, (beta1, beta2))
        return scaled[0], scaled[1]


def scaled_betas(scale: abi.Scale, betas: Sequence[float]) -> list[float]:
    """Returns the betas that the engine computes from its scale.

    :meta private:
    """
    values = (ctypes.c_double * len(betas))(*map(float, betas))
    engine.check(engine.load().dpwa_scale_betas(scale, values))
    return list(values)
