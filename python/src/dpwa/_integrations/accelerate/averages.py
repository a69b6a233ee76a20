"""Finds the moving averages (EMA) among a script's variables."""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Sequence
from typing import Any, cast

import torch

from ..._adapters.changes import sample_of
from ..._schedules.decay import update_method
from .template import OtherScriptError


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
        self._copies: dict[str, object] = {}
        for name, value in values.items():
            if _has_shadow(value):
                self._follow(value)
            elif any(_is_copy(value, model) for model in models):
                if isinstance(value, torch.nn.Module) and update_method(value):
                    self._follow(value)
                else:
                    self._copies[name] = value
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
        return {
            name: [sample_of(tensor) for tensor in _tensors_in(copy)]
            for name, copy in self._copies.items()
        }


def _has_shadow(value: object) -> bool:
    # A lazy module would import something for an unknown attribute, so the class is asked first.
    return hasattr(type(value), "copy_to") and hasattr(value, "shadow_params")


def _tensors_in(value: object) -> list[torch.Tensor]:
    """Returns the parameters of a module, or the tensors of a dict or a list that has only such."""
    if isinstance(value, torch.nn.Module):
        return list(value.parameters())
    # A subclass may be lazy. The MODEL_MAPPING of transformers would import all its models.
    if type(value) not in (dict, OrderedDict, list):
        return []
    entries = value.values() if isinstance(value, dict) else cast("list[Any]", value)
    are_tensors = all(isinstance(one, torch.Tensor) for one in entries)
    return list(entries) if are_tensors else []


def _is_copy(value: object, model: torch.nn.Module) -> bool:
    """Returns whether a value has a tensor for each trained weight, and none of the weights."""
    tensors = _tensors_in(value)
    if not tensors:
        return False
    weights = [weight for weight in model.parameters() if weight.requires_grad]
    lacking = Counter(one.shape for one in weights) - Counter(one.shape for one in tensors)
    if lacking or not weights:
        return False
    return {one.data_ptr() for one in weights}.isdisjoint(one.data_ptr() for one in tensors)
