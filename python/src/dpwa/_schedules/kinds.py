"""Recognizes the algorithm of an optimizer, without importing its package.

The algorithm determines how the settings are scaled. An optimizer that Dpwa does not know is
classified by its *traits*, which are the names of its classes and of its settings.
"""

from __future__ import annotations

from torch import optim

from .._native import abi
from .foreign import ForeignOptimizer
from .groups import ParamGroup

# The traits of optimizers that find their own step size. The settings are those of D-Adaptation,
# Prodigy and DoG.
SELF_TUNING = {"LBFGS", "Rprop", "Adadelta", "Mechanic", "d", "d0", "reps_rel"}

# The traits of optimizers that normalize their gradient.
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

# All optimizers of bitsandbytes have betas, so only the name of the algorithm tells them apart.
# Those that are not listed here are adaptive.
BITSANDBYTES_KINDS = {"adam": abi.ADAM, "momentum": abi.SGD, "lars": abi.SGD}

# These optimizers add their weight decay to the gradient. The Adam of bitsandbytes does not.
COUPLED_IN_TORCH = (optim.Adam, optim.Adamax, optim.Adagrad, optim.RMSprop)
COUPLED_IN_BITSANDBYTES = ("momentum", "lars", "adagrad", "rmsprop")


def kind_of(optimizer: optim.Optimizer) -> int:
    """Returns ``abi.ADAM``, ``abi.ADAPTIVE``, ``abi.SGD`` or ``abi.UNSCALED``."""
    if isinstance(optimizer, ForeignOptimizer):
        return optimizer.kind
    group = optimizer.param_groups[0]
    if group.get("lr") is None:
        return abi.UNSCALED

    traits = {*group, *(cls.__name__ for cls in type(optimizer).__mro__)}
    # Adafactor also has a setting "d", but that is a threshold.
    if traits & SELF_TUNING and "Adafactor" not in traits:
        return abi.UNSCALED
    if algorithm := _bitsandbytes_algorithm(optimizer):
        return BITSANDBYTES_KINDS.get(algorithm, abi.ADAPTIVE)
    if isinstance(optimizer, (optim.Adam, optim.AdamW)) or is_torchao_adam(optimizer):
        return abi.ADAM
    if any("SGD" in str(trait) for trait in traits):
        return abi.SGD
    if traits & NORMALIZING:
        return abi.ADAPTIVE
    return abi.SGD  # Any other optimizer gets SGD's factor, which is the lower one.


def has_decoupled_decay(optimizer: optim.Optimizer, group: ParamGroup) -> bool:
    """Returns whether an adaptive optimizer decays its weights like AdamW (arXiv 1711.05101)."""
    if algorithm := _bitsandbytes_algorithm(optimizer):
        return algorithm not in COUPLED_IN_BITSANDBYTES
    if is_torchao_adam(optimizer):
        return getattr(optimizer, "is_adamw", True)
    if "decoupled_weight_decay" in group:
        return group["decoupled_weight_decay"]
    # In recent versions of PyTorch, AdamW is a subclass of Adam.
    return isinstance(optimizer, optim.AdamW) or not isinstance(optimizer, COUPLED_IN_TORCH)


def is_torchao_adam(optimizer: optim.Optimizer) -> bool:
    return any("Adam" in cls.__name__ for cls in _classes_from("torchao", optimizer))


def _bitsandbytes_algorithm(optimizer: optim.Optimizer) -> str | None:
    """Returns a name such as "adam", which is the same for the 8-bit, 32-bit and paged variants."""
    if not _classes_from("bitsandbytes", optimizer):
        return None
    return getattr(optimizer, "optimizer_name", None)


def _classes_from(package: str, optimizer: optim.Optimizer) -> list[type]:
    return [cls for cls in type(optimizer).__mro__ if cls.__module__.startswith(f"{package}.")]
