"""Helpers for the parameter groups in which optimizers keep their settings."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import torch

ParamGroup = dict[str, Any]


def groups_of(optimizers: Iterable[torch.optim.Optimizer]) -> list[ParamGroup]:
    return [group for optimizer in optimizers for group in optimizer.param_groups]


def setting_like(old: float | torch.Tensor, new: float) -> float | torch.Tensor:
    """Returns the new value of a setting, as a tensor if the old value is one."""
    if isinstance(old, torch.Tensor):
        return torch.full_like(old, new)
    return new


def set_rates(groups: Iterable[ParamGroup], rates: Iterable[float | torch.Tensor]) -> None:
    for group, rate in zip(groups, rates):
        group["lr"] = rate
