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


class StagingCallback(Callback):
    """Passes the engine's staging requests to a method of an adapter.

    Args:
        copy: Handles a request, or returns ``False`` to refuse it. It may be interrupted and retried. Only a weak
            reference to its object is kept.
    """

    def __init__(self, memory: ctypes.Array[abi.Memory], copy: Callable[[Request], bool]) -> None:
        self._copy: Callable[[], Any] = weakref.WeakMethod(copy)
        super().__init__(abi.Staging(memory), "copy")

    def set_buffers(self, addresses: Sequence[int], size: int) -> None:
        """Offers host buffers for asynchronous staging; a size of 0 withdraws them."""
        self.request.buffers, self.request.buffer_bytes = (
            (ctypes.c_void_p * abi.BUFFERS)(*addresses),
            size,
        )

    def _answer(self, request: abi.Staging) -> None:
        width, count = len(Range._fields), request.range_count
        numbers = (
            NUMBERS.from_buffer(request, abi.Staging.ranges.offset)[: width * count]
            if count
            else []
        )
        ranges = list(map(Range, *(numbers[field::width] for field in range(width))))
        is_done = self._copy()(
            Request(request.request, ranges, request.ticket, request.wants_buffers)
        )
        request.answer = abi.DONE if is_done else abi.REFUSED
