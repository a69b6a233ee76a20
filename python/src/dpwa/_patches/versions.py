"""Verifies that a framework has the members that an integration overrides. An override of a renamed method would never be called."""
from __future__ import annotations

import functools
import sys
from collections.abc import Iterable

#: The oldest version that the tests run with, and the first major version that they do not. pyproject.toml has the same bounds.
SUPPORTED = {"transformers": ("4.51", "6"), "accelerate": ("1.5", "2"), "lightning": ("2.5", "3")}


def require(package: str, owner: object, members: Iterable[str]) -> None:
    """Raises an error that names the supported versions if a member is missing.

    Args:
        package: The name of the framework's top-level module.
        owner: Its Trainer.
        members: The names of its attributes. A name can have dots.
    """
    missing = [name for name in members if functools.reduce(_member, name.split("."), owner) is _member]
    if missing:
        oldest, limit = SUPPORTED["lightning" if "lightning" in package else package]
        raise RuntimeError(f"Dpwa does not support {package} {getattr(sys.modules[package], '__version__', '')}, whose Trainer lacks "
                           f"{', '.join(missing)}. Install a supported version: pip install '{package}>={oldest},<{limit}'. If this one "
                           "is in that range, it is newer than Dpwa: upgrade Dpwa, or use an earlier release.")


def _member(owner: object, name: str) -> object:
    """Returns an attribute, or this function if there is none."""
    return getattr(owner, name, _member)
