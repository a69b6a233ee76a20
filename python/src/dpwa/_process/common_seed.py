"""Ends the seed that ``dpwa run`` has given to all workers.

A script without a seed would split its dataset differently in each worker. The launcher's
``sitecustomize`` module therefore seeds each generator alike when its module is imported. Once the
training starts, the workers need different random numbers again.
"""

import os
import sys

from .sitecustomize import COMMON_SEED


def end() -> None:
    """Stops the seeding of modules that are imported later. The caller reseeds the others."""
    if "DPWA_NAME" in os.environ:
        os.environ[COMMON_SEED] = "0"


def diverge() -> None:
    """Reseeds at random each generator that the program has not seeded itself."""
    if os.environ.get(COMMON_SEED) == "0":
        return
    end()
    for module in map(sys.modules.get, ("random", "numpy.random")):
        if module and getattr(module.seed, "is_common", False):
            module.seed()
    torch = sys.modules.get("torch")
    if torch and torch.initial_seed() == getattr(torch, "_dpwa_common_seed", None):
        torch.seed()
