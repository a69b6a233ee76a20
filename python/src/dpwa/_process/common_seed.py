"""Ends the seed that the ``sitecustomize`` module of ``dpwa run`` has given to all workers for building the model."""

import os
import sys

SWITCH = "DPWA_COMMON_SEED"


def end() -> None:
    """Keeps the seed from later imports. The caller gives this worker its own random numbers."""
    if "DPWA_NAME" in os.environ:
        os.environ[SWITCH] = "0"


def diverge() -> None:
    """Seeds each generator at random that the program has not seeded itself, as it would be without Dpwa."""
    if os.environ.get(SWITCH) == "0":
        return
    end()
    for module in map(sys.modules.get, ("random", "numpy.random")):
        if module and getattr(module.seed, "is_common", False):
            module.seed()
    if (torch := sys.modules.get("torch")) and torch.initial_seed() == getattr(
        torch, "_dpwa_common_seed", None
    ):
        torch.seed()
