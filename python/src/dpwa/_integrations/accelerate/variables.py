"""Reads and writes the variables of a running function, as a debugger does.

Trick: an Accelerate script keeps its length and its step counter in local variables, and passes
neither to Accelerate. This is the only module of Dpwa that looks at the stack. It imports only the
standard library, so that its tests run with every version of Python.
"""

from __future__ import annotations

import ctypes
import inspect
import sys
from collections.abc import Collection
from types import FrameType
from typing import Any

# Since PEP 667, f_locals is a view of a function's variables. Before, it was a copy.
COPIES_LOCALS = sys.version_info < (3, 13)


class Variables:
    """The variables of one call of a function, or those of a module's top level."""

    def __init__(self, frame: FrameType) -> None:
        self._frame = frame

    @classmethod
    def of_caller_with(cls, names: Collection[str]) -> Variables | None:
        """Returns those of the nearest caller that has assigned one of these variables."""
        frame = inspect.currentframe()
        while frame is not None:
            variables = cls(frame)
            if variables._declares(names) and variables._read_own().keys() & names:
                return variables
            frame = frame.f_back
        return None

    def read(self) -> dict[str, Any]:
        """Returns the local and global variables. Do not keep them: they may be large tensors."""
        return {**self._frame.f_globals, **self._read_own()}

    def write(self, name: str, value: object) -> None:
        """Assigns an existing variable."""
        frame = self._frame
        if not self._declares([name]):
            frame.f_globals[name] = value
            return
        frame.f_locals[name] = value
        if self._has_copy:
            ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(frame), 0)
            frame.f_locals.clear()

    @property
    def _is_module(self) -> bool:
        return self._frame.f_code.co_name == "<module>"

    @property
    def _has_copy(self) -> bool:
        return COPIES_LOCALS and not self._is_module

    def _declares(self, names: Collection[str]) -> bool:
        code = self._frame.f_code
        if self._is_module:
            return True
        return not {*code.co_varnames, *code.co_cellvars, *code.co_freevars}.isdisjoint(names)

    def _read_own(self) -> dict[str, Any]:
        own = self._frame.f_locals
        values = dict(own)
        if self._has_copy:
            own.clear()  # the copy would keep tensors alive that the script deletes
        return values
