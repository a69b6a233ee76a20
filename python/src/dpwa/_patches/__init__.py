"""Makes the frameworks' flags for the main process true in only one worker.

To its framework, each worker is a world of one process, or of one island. Every worker would thus
consider itself the main process, and all would write the same files. These patches connect flags
such as ``is_main_process`` to the run, and leave the ranks and world sizes as they are.

Each framework has one module, which replaces only public members, for the rest of the process.
They change what a script sees, and stop a trainer that has not joined the run. How a trainer trains
is the subject of ``_integrations``.

``dpwa.init()`` calls :func:`patch_frameworks`. In a program that does not mention Dpwa,
``_integrations.auto`` calls :func:`patch_module`.
"""

import sys

from .._process.sitecustomize import AfterImport
from . import accelerate, lightning, transformers, ultralytics

# The patches that have not been applied yet, by the name of their module.
_pending = {
    "accelerate": accelerate.patch,
    "transformers.training_args": transformers.patch_arguments,
    "transformers.trainer": transformers.patch_trainer,
    "lightning.fabric.fabric": lightning.patch_fabric,
    "lightning_fabric.fabric": lightning.patch_fabric,
    "lightning.pytorch.trainer.trainer": lightning.patch_trainer,
    "pytorch_lightning.trainer.trainer": lightning.patch_trainer,
    "ultralytics.utils.torch_utils": ultralytics.patch_devices,
    "ultralytics.engine.trainer": ultralytics.patch_trainer,
}


def patch_module(name: str) -> None:
    """Patches an imported module, once."""
    if name not in _pending:
        return
    module = sys.modules[name]
    if module is None:
        return  # a program can block the import of a package with such an entry
    patch = _pending.pop(name)
    patch(module)


_finder = AfterImport(dict.fromkeys(_pending, lambda module: patch_module(module.__name__)))


def patch_frameworks() -> None:
    """Patches the modules that are imported now, and the others as soon as they are."""
    for name in _pending.keys() & sys.modules.keys():
        patch_module(name)
    if _finder not in sys.meta_path:
        sys.meta_path.insert(0, _finder)
