"""Runs a function directly after the import of a module."""

from __future__ import annotations

import importlib.util
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Callable


class AfterImport:
    """A finder for ``sys.meta_path`` that calls ``action(name)`` after importing one of ``names``.

    Trick: Python has no hook for the end of an import. This finder lets the other finders find the
    module, and then wraps the method with which their loader executes it.
    """

    def __init__(self, names: set[str], action: Callable[[str], None]) -> None:
        self._names = names
        self._action = action

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in self._names or name in sys.modules:
            return None
        self._names.remove(name)  # the search below asks this finder again
        try:
            spec = importlib.util.find_spec(name)
        finally:
            self._names.add(name)
        if spec is None or spec.loader is None:
            return None
        execute = spec.loader.exec_module

        def execute_and_act(module: ModuleType) -> None:
            execute(module)
            # The modules of a zip archive share their loader, so others may get here too.
            if module.__name__ == name:
                self._action(name)

        spec.loader.exec_module = execute_and_act  # type: ignore[method-assign]
        return spec
