"""Recognizes the algorithm of an optimizer, without importing its package."""

from __future__ import annotations

from typing import Any

import torch

from .._native import abi

# Optimizers that find their own step size: by the name of a class, or by a setting, as in D-Adaptation, Prodigy and DoG.
SELF_TUNING = {"LBFGS", "Rprop", "Adadelta", "Mechanic", "d", "d0", "reps_rel"}

# These settings show that an optimizer normalizes its gradient. Any other one gets the lower factor of SGD.
NORMALIZING = {
    "betas",
    "beta2",
    "beta2_decay",
    "decay_rate",
    "lr_decay",
    "centered",
    "ns_steps",
    "use_muon",
}

# The optimizers of bitsandbytes all have betas, so only the name of the algorithm tells them apart. The others are adaptive.
BITSANDBYTES_KINDS = {"adam": abi.ADAM, "momentum": abi.SGD, "lars": abi.SGD}


def kind_of(optimizer: torch.optim.Optimizer) -> int:
    group = optimizer.param_groups[0]
    traits = {*group, *(kind.__name__ for kind in type(optimizer).__mro__)}
    if group.get("lr") is None:
        return abi.UNSCALED
    if traits & SELF_TUNING and "Adafactor" not in traits:  # its "d" is a threshold
        return abi.UNSCALED
    if algorithm := _bitsandbytes_algorithm(optimizer):
        return BITSANDBYTES_KINDS.get(algorithm, abi.ADAPTIVE)
    if isinstance(optimizer, (torch.optim.Adam, torch.optim.AdamW)) or is_torchao_adam(optimizer):
        return abi.ADAM
    if any("SGD" in str(name) for name in traits):
        return abi.SGD
    return abi.ADAPTIVE if traits & NORMALIZING else abi.SGD


def has_decoupled_decay(optimizer: torch.optim.Optimizer, group: dict[str, Any]) -> bool:
    """Only the older optimizers add their weight decay to the gradient (arXiv 1711.05101)."""
    if algorithm := _bitsandbytes_algorithm(optimizer):
        return algorithm not in ("momentum", "lars", "adagrad", "rmsprop")  # its Adam is an AdamW
    if is_torchao_adam(optimizer):
        return getattr(optimizer, "is_adamw", True)
    older = torch.optim.Adam, torch.optim.Adamax, torch.optim.Adagrad, torch.optim.RMSprop
    return group.get(
        "decoupled_weight_decay",
        isinstance(optimizer, torch.optim.AdamW) or not isinstance(optimizer, older),
    )


def is_torchao_adam(optimizer: torch.optim.Optimizer) -> bool:
    return any("Adam" in kind.__name__ for kind in _classes_from("torchao", optimizer))


def _bitsandbytes_algorithm(optimizer: torch.optim.Optimizer) -> str | None:
    """Returns a name such as "adam", which is the same for the 8-bit, 32-bit and paged variants."""
    if not _classes_from("bitsandbytes", optimizer):
        return None
    return getattr(optimizer, "optimizer_name", None)


def _classes_from(package: str, optimizer: torch.optim.Optimizer) -> list[type]:
    return [kind for kind in type(optimizer).__mro__ if kind.__module__.startswith(f"{package}.")]
