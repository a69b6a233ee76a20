"""The callback through which the engine reads and writes ranges of the model's tensors."""

from __future__ import annotations

import ctypes
import weakref
from collections.abc import Sequence
from typing import Any, Callable, NamedTuple

from . import abi
from .callback import Callback

NUMBERS = ctypes.POINTER(ctypes.c_int64)


class Range(NamedTuple):
    """Consecutive elements of a tensor, in row-major order."""

    tensor: int  #: an index into the exchanged tensors
    start: int  #: in bytes
    length: int  #: in bytes
    action: int = abi.READ  #: action and buffer are used only by asynchronous staging
    buffer: int = 0
    offset: int = 0  #: in bytes, within that buffer or within a pack of synchronous staging


class Request(NamedTuple):
    """A staging request from the engine; see ``dpwa_staging`` in dpwa.h."""

    kind: int
    ranges: Sequence[Range]
    ticket: int = 0
    wants_buffers: int = 0


class HostBuffers(NamedTuple):
    """The buffers that an adapter offers for asynchronous staging."""

    addresses: Sequence[int]
    size: int  #: of each buffer, in bytes


NO_BUFFERS = HostBuffers((), 0)


class StagingCallback(Callback[abi.Staging]):
    """Passes the engine's staging requests to a method of an adapter.

    Args:
        copy: Handles a request, or returns ``False`` to refuse it. It may be interrupted and
            retried. Only a weak reference to its object is kept.
    """

    def __init__(self, memory: ctypes.Array[abi.Memory], copy: Callable[[Request], bool]) -> None:
        self._copy: Callable[[], Any] = weakref.WeakMethod(copy)
        super().__init__(abi.Staging(memory), "copy")

    def set_buffers(self, buffers: HostBuffers) -> None:
        """Offers buffers to the engine. ``NO_BUFFERS`` withdraws them."""
        self.request.buffers = (ctypes.c_void_p * abi.BUFFERS)(*buffers.addresses)
        self.request.buffer_bytes = buffers.size

    def _answer(self, request: abi.Staging) -> None:
        copy = self._copy()
        ranges = _read_ranges(request)
        is_done = copy(Request(request.request, ranges, request.ticket, request.wants_buffers))
        request.answer = abi.DONE if is_done else abi.REFUSED


def _read_ranges(request: abi.Staging) -> list[Range]:
    if request.range_count == 0:
        return []
    # All fields of a range are 64-bit integers, so one slice reads the whole array.
    width = len(Range._fields)
    pointer = NUMBERS.from_buffer(request, abi.Staging.ranges.offset)
    numbers = pointer[: width * request.range_count]
    columns = (numbers[field::width] for field in range(width))
    return list(map(Range, *columns))
