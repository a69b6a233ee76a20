"""Makes the frameworks' flags for the main process true in one worker. Their ranks and world sizes stay those of one process or island.

Each framework has one module, which replaces only public members. The modules in ``integrations`` change how a
trainer trains; these change only what a script sees, and stop a trainer that has not joined the run.
"""

import sys

from . import accelerate, lightning, transformers
from .imports import AfterImport

_pending = {
    "accelerate": accelerate.patch,
    "transformers.training_args": transformers.patch_arguments,
    "transformers.trainer": transformers.patch_trainer,
    "lightning.fabric.fabric": lightning.patch,
    "lightning_fabric.fabric": lightning.patch,
    "lightning.pytorch.trainer.trainer": lightning.patch_trainer,
    "pytorch_lightning.trainer.trainer": lightning.patch_trainer,
}


def patch_module(name: str) -> None:
    """Patches an imported module, once."""
    if name in _pending and sys.modules[name] is not None:  # None hides a package
        _pending.pop(name)(sys.modules[name])


def patch_frameworks() -> None:
    """Patches the modules that have been imported, and the others when they are, as in a later cell of a notebook."""
    for name in _pending.keys() & sys.modules.keys():
        patch_module(name)
    if not any(isinstance(finder, AfterImport) for finder in sys.meta_path):
        sys.meta_path.insert(0, AfterImport(set(_pending), patch_module))
