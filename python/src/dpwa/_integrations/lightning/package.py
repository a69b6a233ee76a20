"""Chooses between the two packages in which Lightning is published.

``lightning.pytorch`` and ``pytorch_lightning`` have the same code but separate classes, and a
Trainer accepts only a strategy from its own package. Dpwa therefore imports neither by name, except
for type annotations, and recognizes callbacks and loggers by the names of their classes.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
from types import ModuleType

_chosen: str | None = None


def choose(package: str) -> None:
    """Sets the package, for a caller that knows the class of the Trainer."""
    global _chosen
    _chosen = package


def name() -> str:
    """Returns the package that was chosen, or else the one that is imported or installed."""
    if _chosen:
        return _chosen
    if "lightning" in sys.modules:
        return "lightning.pytorch"
    if "pytorch_lightning" in sys.modules or not importlib.util.find_spec("lightning"):
        return "pytorch_lightning"
    return "lightning.pytorch"


def module(path: str) -> ModuleType:
    """Imports a module of the package, such as ``"strategies"``."""
    return importlib.import_module(f"{name()}.{path}")


def class_names(*objects: object) -> set[str]:
    """Returns the names of the objects' classes, and of all their base classes."""
    return {kind.__name__ for one in objects for kind in type(one).__mro__}
