"""Finds the moving averages (EMA) among a script's variables."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import torch

from ...adapters._averages import module_of
from ...adapters._changes import sample_of
from ...schedules._decay import update_method
from .template import OtherScriptError

# The number of tensors by which a copy of the model is watched.
WATCHED_TENSORS = 8


class Averages:
    """Sorts a script's copies of its model into those that Dpwa can follow, and the others.

    A copy that the script updates with its own code would average only this worker's steps, and
    would be untrained in a worker that joins late. One that stays constant, such as a reference
    model, does no harm.

    Attributes:
        followed: The moving averages of diffusers, PyTorch, timm, torch_ema and ema-pytorch.
    """

    def __init__(self, values: dict[str, Any], models: Sequence[torch.nn.Module]) -> None:
        self.followed: list[object] = []
        self._copies: dict[str, list[torch.Tensor]] = {}
        for name, value in values.items():
            if _has_shadow(value):
                self._follow(value)
            elif isinstance(value, torch.nn.Module) and (copies := _copies_in(value, models)):
                if update_method(value):
                    self._follow(value)
                else:
                    self._copies[name] = copies
        self._samples = self._sample()

    def require_constant_copies(self) -> None:
        """Refuses a script that has changed one of its other copies since the loop began."""
        for name, samples in self._sample().items():
            if samples != self._samples[name]:
                raise OtherScriptError(
                    f"it updates {name}, a copy of its model, with its own code, which would see "
                    "only one worker's steps",
                    "Keep that moving average in diffusers' EMAModel or PyTorch's AveragedModel.",
                )
        self._copies = {}

    def _follow(self, average: object) -> None:
        if not any(average is known for known in self.followed):
            self.followed.append(average)

    def _sample(self) -> dict[str, list[object]]:
        return {name: list(map(sample_of, copies)) for name, copies in self._copies.items()}


def _has_shadow(value: object) -> bool:
    # A lazy module would import something for an unknown attribute, so the class is asked first.
    return hasattr(type(value), "copy_to") and hasattr(value, "shadow_params")


def _copies_in(module: torch.nn.Module, models: Sequence[torch.nn.Module]) -> list[torch.Tensor]:
    """Returns some of a module's copies of trained weights; none if it is no copy of a model."""
    own = list((module_of(module) or module).parameters())
    for model in models:
        weights = list(model.parameters())
        if [one.shape for one in own] == [one.shape for one in weights]:
            pairs = zip(own, weights)
            copies = [copy for copy, weight in pairs if weight.requires_grad and copy is not weight]
            return list(copies[-WATCHED_TENSORS:])
    return []
