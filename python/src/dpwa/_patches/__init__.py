"""Makes frameworks show the run's main process, rank and world size, if the run has several workers.

Each framework has one module, which lists and verifies the members that it replaces. The modules in ``integrations`` change how a
trainer trains; these change only what a script sees.
"""
import sys

from .._process.identity import WorkerInfo
from . import accelerate, fabric, training_arguments

PATCHES = {"accelerate": accelerate.patch, "transformers.training_args": training_arguments.patch,
           "lightning.fabric.fabric": fabric.patch, "lightning_fabric.fabric": fabric.patch}

_patched: set[str] = set()


def patch_frameworks(info: WorkerInfo) -> None:
    """Patches the frameworks that have been imported so far."""
    for module, patch in PATCHES.items():
        if module in sys.modules and module not in _patched:
            _patched.add(module)
            patch(sys.modules[module], info)
