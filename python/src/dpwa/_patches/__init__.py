"""Makes the frameworks' flags for the main process true in one worker. Their ranks and world sizes stay those of one process or island.

Each framework has one module, which replaces only public members. The modules in ``integrations`` change how a
trainer trains; these change only what a script sees.
"""
import sys

from . import accelerate, lightning, training_arguments

_pending = {"accelerate": accelerate.patch, "transformers.training_args": training_arguments.patch,
            "lightning.fabric.fabric": lightning.patch, "lightning_fabric.fabric": lightning.patch,
            "lightning.pytorch.trainer.trainer": lightning.patch_trainer, "pytorch_lightning.trainer.trainer": lightning.patch_trainer}


def patch_frameworks(*modules: str) -> None:
    """Patches each module once. Default: all that have been imported so far."""
    for name in _pending.keys() & (modules or sys.modules.keys()):
        _pending.pop(name)(sys.modules[name])
