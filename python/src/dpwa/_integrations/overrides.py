"""Overrides methods of one object, wherever its program defines them.

Trick: the object gets a class of its own, in which each overridden method is a descriptor. An
ordinary subclass is not enough, because libraries such as Unsloth also assign methods to the
object, before or after Dpwa has seen it. Those would hide the methods of any class, but they do not
hide a descriptor that has ``__set__``.

A call of ``trainer.train()`` thus goes through ``_Method.__get__`` and ``Overrides.call`` to Dpwa's
function, which calls the program's method: the assigned one if there is any, or else the class's.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from types import MethodType
from typing import Any, Callable

Function = Callable[..., Any]

# A copy of the object shares its class, so the overrides are kept in this attribute of the object.
ATTRIBUTE = "_dpwa_overrides"


class Overrides:
    """Functions that take the place of an object's methods.

    Args:
        owner: The object.
        functions: The overrides by name. Each receives the program's method as its first argument.
            Names that the object lacks are ignored.
        reentrant: After ``owner.f = wrap(owner.f)``, each call reaches the override twice: outside
            the wrapper and inside it. Only the outer one runs, except for these names.
    """

    def __init__(
        self, owner: object, functions: Mapping[str, Function], reentrant: set[str]
    ) -> None:
        self._owner = owner
        self._reentrant = reentrant
        self._functions = {
            name: function for name, function in functions.items() if hasattr(owner, name)
        }
        self._running: set[str] = set()

    def install(self) -> None:
        """Gives the object a class of its own, unless it has one with all overrides intact."""
        vars(self._owner)[ATTRIBUTE] = self
        base = type(self._owner)
        if all(isinstance(vars(base).get(name), _Method) for name in self._functions):
            return
        methods = {name: _Method(base, name) for name in self._functions}
        self._owner.__class__ = type(
            base.__name__,
            (base,),
            {**methods, "__module__": base.__module__, "__doc__": base.__doc__},
        )

    def remove(self) -> None:
        """Lets all further calls go straight to the object's own methods."""
        del vars(self._owner)[ATTRIBUTE]

    def call(
        self, owner: object, name: str, method: Function, /, *args: object, **kwargs: object
    ) -> object:
        """Calls the override of ``method``, or the method itself where none applies."""
        is_nested = name in self._running and name not in self._reentrant
        is_copy = owner is not self._owner
        if is_nested or is_copy:
            return method(*args, **kwargs)

        def call_method(*args: object, **kwargs: object) -> object:
            self._running.add(name)
            try:
                return method(*args, **kwargs)
            finally:
                self._running.discard(name)

        return self._functions[name](call_method, *args, **kwargs)


class _Method:
    """The descriptor of one overridden method."""

    def __init__(self, base: type, name: str) -> None:
        self._base = base
        self._name = name

    def __get__(self, instance: object, kind: type | None = None) -> Function:
        inherited = getattr(self._base, self._name)
        assigned = None if instance is None else vars(instance).get(self._name)

        @functools.wraps(inherited)
        def overridden(owner: object, *args: object, **kwargs: object) -> object:
            method = assigned or MethodType(inherited, owner)
            overrides = vars(owner).get(ATTRIBUTE)
            if overrides is None:  # another instance, as from type(trainer)(...)
                return method(*args, **kwargs)
            return overrides.call(owner, self._name, method, *args, **kwargs)

        return overridden if instance is None else MethodType(overridden, instance)

    def __set__(self, instance: object, method: Function) -> None:
        vars(instance)[self._name] = method

    def __delete__(self, instance: object) -> None:
        vars(instance).pop(self._name, None)
