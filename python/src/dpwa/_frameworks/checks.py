"""Checks the objects of a program against the tables of private members.

Only objects that the program really uses are checked. A change in ``WandbCallback``, for example,
does not stop a program without that callback.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from types import ModuleType

from .._native.engine import ConfigurationError
from .private_members import TABLES, Moment
from .versions import TESTED, installed, release


def require_members(*objects: object, moment: Moment = Moment.CREATION) -> None:
    """Checks modules, and instances of the frameworks' classes or of their subclasses.

    Args:
        objects: The objects to check. Those without a row in the tables are ignored.
        moment: How far the training is. Members that are created later are not checked.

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
    """Checks the rows of one class or module, such as ``transformers.trainer.Trainer``."""
    # The distribution pytorch_lightning also installs the package lightning_fabric.
    package = full_name.partition(".")[0].replace("lightning_fabric", "pytorch_lightning")
    owner = full_name.rpartition(".")[2]
    expected = _expected_members(package, owner, moment)
    missing = [f"{owner}.{member}" for member in expected if not _has(instance, kind, member)]
    if missing:
        oldest, newest = TESTED[package]
        raise ConfigurationError(
            f"Dpwa cannot train with {package} {installed(package)}, which lacks "
            f"{', '.join(missing)}. Upgrade Dpwa, or install a tested version, from {oldest} to "
            f"{newest}: pip install '{package}=={newest}.*'"
        )


def _expected_members(package: str, owner: str, moment: Moment) -> Iterator[str]:
    for row in TABLES.get(package, []):
        if row.owner != owner:
            continue
        is_in_version = release(installed(package)) >= release(row.since)
        if is_in_version and row.moment <= moment:
            yield from row.members


def _has(instance: object, kind: type, member: str) -> bool:
    """Returns whether a member exists, given in the notation of ``Row.members``."""
    path, _, parameter = member.removesuffix(")").partition("(")
    # If the framework has renamed a method, a subclass may still define the old name, which is then
    # never called. So a method is looked up in the framework's class, not in the instance.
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
