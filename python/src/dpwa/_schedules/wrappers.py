"""Overrides the methods of one scheduler, without leaving a trace in its checkpoints."""

from __future__ import annotations

from typing import Any, Callable


class MethodWrappers:
    """The overridden methods of an object.

    An override is an attribute of the object. PyTorch's schedulers put their attributes into their
    ``state_dict``, so that method is always overridden too, in order to leave the overrides out.
    """

    def __init__(self, owner: object) -> None:
        self._owner = owner
        self._names: list[str] = []
        self.wrap("state_dict", _state_without_wrappers)

    def wrap(self, name: str, override: Callable[..., object]) -> None:
        """Overrides a method if it exists. ``override`` gets the original as its first argument."""
        if hasattr(self._owner, name):
            setattr(self._owner, name, _Wrapper(self._owner, name, override))
            self._names.append(name)

    def remove(self) -> None:
        """Restores the original methods."""
        for name in self._names:
            wrapper = vars(self._owner).pop(name, None)
            if isinstance(wrapper, _Wrapper) and wrapper.replaces_attribute:
                setattr(self._owner, name, wrapper.__wrapped__)


class _Wrapper:
    def __init__(self, owner: object, name: str, override: Callable[..., object]) -> None:
        self.__wrapped__ = getattr(owner, name)
        self.replaces_attribute = name in vars(owner)  #: as opposed to a method of the class
        self._owner = owner
        self._name = name
        self._override = override

    def __call__(self, *args: Any, **kwargs: Any) -> object:
        return self._override(self.__wrapped__, *args, **kwargs)

    def __reduce__(self) -> tuple[object, ...]:
        # A copy or a pickle of the owner gets the original method back.
        return getattr, (self._owner, self._name)


def _state_without_wrappers(state_dict: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    return {key: value for key, value in state_dict().items() if not isinstance(value, _Wrapper)}
