"""Checks the objects of a program against the tables of private members. What a program does not use cannot fail it."""

from __future__ import annotations

import inspect
from types import ModuleType

from .._native.engine import ConfigurationError
from .private_members import TABLES, Moment
from .versions import TESTED, installed, release


def require_members(*objects: object, moment: Moment = Moment.CREATION) -> None:
    """Checks modules, and instances of the frameworks' classes or of their subclasses. Other objects are ignored.

    Raises:
        ConfigurationError: If a member is missing.
    """
    one_of_each_class = {type(one): one for one in objects}
    for kind, instance in one_of_each_class.items():
        for base in kind.__mro__:
            _require(instance, base, f"{base.__module__}.{base.__name__}", moment)
    for module in objects:
        if isinstance(module, ModuleType):
            _require(module, type(module), module.__name__, moment)


def _require(instance: object, kind: type, full_name: str, moment: Moment) -> None:
    package = full_name.partition(".")[0].replace("lightning_fabric", "pytorch_lightning")
    owner = full_name.rpartition(".")[2]
    missing = []
    for row in TABLES.get(package, []):
        if row.owner != owner or release(installed(package)) < release(row.since):
            continue
        if row.moment <= moment:
            missing += [
                f"{owner}.{member}" for member in row.members if not _has(instance, kind, member)
            ]
    if missing:
        oldest, newest = TESTED[package]
        raise ConfigurationError(
            f"Dpwa cannot train with {package} {installed(package)}, which lacks {', '.join(missing)}. Upgrade Dpwa, "
            f"or install a tested version, from {oldest} to {newest}: pip install '{package}=={newest}.*'"
        )


def _has(instance: object, kind: type, member: str) -> bool:
    path, _, parameter = member.removesuffix(")").partition("(")
    # A method must be the framework's own. That of a subclass is never called if the framework has renamed it.
    is_in_class = hasattr(kind, path) or inspect.isroutine(getattr(type(instance), path, None))
    value = kind if is_in_class else instance
    for name in path.split("."):
        if not hasattr(value, name):
            return False
        value = getattr(value, name)
    return not parameter or _accepts(value, parameter)


def _accepts(function: object, name: str) -> bool:
    if not callable(function):
        return False
    parameters = inspect.signature(function).parameters
    return name in parameters or any(one.kind is one.VAR_KEYWORD for one in parameters.values())
