"""Asynchronous staging for a model on one CUDA device, whose copies a step does not wait for.

A read is gathered on the training stream, so that it sees the model between two steps, and is then
copied to the host on a side stream. A correction is copied to the device on another side stream,
and is then applied on the training stream. It is either added to whole ranges, or updates single
elements. The engine decides which ranges go into which buffer; see ``dpwa_staging`` in dpwa.h.

The device has two buffers. One mirrors the host buffer of the reads, which may first bring the
additions, and one takes the other corrections. So both can arrive while the step still runs.
"""

from __future__ import annotations

import enum
import itertools
import math
import queue
import threading
import weakref
from collections.abc import Mapping, Sequence
from typing import Any, Callable, NamedTuple

import torch
import torch.distributed as dist

from .._frameworks import torch_internals
from .._native.abi import ADD_TO_VARIANCE, READ, UPDATE
from .._native.log import LOGGER
from .._native.staging import NO_BUFFERS, HostBuffers, Range
from .shards import Shard, is_distributed, shard_of
from .staging import empty_bytes, next_power_of_two
from .updates import Update, apply_updates
from .views import DeviceBuffer, in_batches

# A buffer holds the reads of one step. Its size is USUAL_BYTES, less for a small model, or 1/16 of
# a large model.
USUAL_BYTES = 64 << 20
MAX_BYTES = 1 << 30
LARGE_PARTS = 16

# The engine pads each tensor, and also reads a few sampled elements.
PADDING = 64
SAMPLE_BYTES = 128 << 10


class _State(enum.Enum):
    UNALLOCATED = enum.auto()  #: the model has not been found on a CUDA device yet
    READY = enum.auto()
    CLOSED = enum.auto()  #: the buffers have been freed, or cannot be had


class _Job(NamedTuple):
    """What the transfers of one step have in common."""

    shards: dict[int, Shard]
    ticket: int
    read_buffer: int  #: the host buffer that the reads go to
    is_sharded: bool  #: whether the ranks of an island each read a part


class AsyncStaging:
    """The buffers and streams of a worker.

    They are allocated when the model is first found on a CUDA device.

    Args:
        types: The dtype in which each tensor is exchanged.
        arrived: Called on another thread with the ticket of each completed transfer.
        is_island: See :class:`Staging`.
    """

    _arrivals: _Arrivals

    def __init__(
        self, types: Sequence[torch.dtype], arrived: Callable[[int], None], is_island: bool = False
    ) -> None:
        self.is_active = False  #: whether the last step was staged asynchronously
        self.loss = math.nan  #: the loss of the previous step
        self._types = types
        self._arrived = arrived
        self._is_island = is_island
        self._is_leader = not is_island or dist.get_rank() == 0
        self._state = _State.UNALLOCATED if torch_internals.can_copy_each() else _State.CLOSED
        self._device: torch.device | None = None
        self._hosts: list[torch.Tensor] = []  #: the engine may use them until it is closed
        self._size = 0  #: of each buffer, in bytes
        self._may_grow = True
        self._step_end: torch.cuda.Event | None = None

        # A request that a signal has interrupted is retried. These record how far it had come.
        self._last_ticket: int | None = None
        self._last_corrected = (0, 0)  #: a ticket, and the number of a group of its ranges

    def offer(self, tensors: Sequence[torch.Tensor], count: int) -> HostBuffers:
        """Returns host buffers, or none if staging must be synchronous. The device must be idle."""
        self.is_active = False
        by_index = dict(enumerate(tensors))
        if self._state is _State.UNALLOCATED and self._are_on_one_gpu(by_index):
            self._try_to_allocate(tensors[0].device, _buffer_size(tensors), count)
        if not self._accepts(by_index):
            return NO_BUFFERS
        return self.buffers(count)

    def buffers(self, count: int) -> HostBuffers:
        """Like ``offer``, after adding host buffers up to a count.

        If memory is short, some steps are synchronous instead.
        """
        try:
            while self._may_grow and 0 < len(self._hosts) < count:
                self._hosts.append(empty_bytes(self._size, "cpu", pin_memory=True))
        except RuntimeError as error:
            self._may_grow = False
            LOGGER.warning(
                "Dpwa could not pin more host memory for the updates of faster peers, so some "
                "steps wait for the GPU: %s",
                error,
            )
        return HostBuffers([host.data_ptr() for host in self._hosts], self._size)

    def end_step(self, loss: object) -> None:
        """Keeps the host at most one step ahead of the device, and fetches the previous loss.

        This blocks only if the loop queues work faster than the device runs it, and the device then
        still has a whole step to do.
        """
        self._arrivals.raise_if_failed()
        if self._step_end is not None:
            self._step_end.synchronize()
            self.loss = self._host_loss.item()
        with torch.cuda.device(self._device):
            if isinstance(loss, torch.Tensor) and loss.device == self._device:
                self._host_loss.copy_(loss.detach().reshape(()).float(), non_blocking=True)
            self._step_end = _record(torch.cuda.current_stream())

    def queue(
        self, tensors: Mapping[int, torch.Tensor], ranges: Sequence[Range], ticket: int
    ) -> bool:
        """Queues the reads and corrections of a step.

        Returns ``False`` if the model has changed its device or dtype.
        """
        self.is_active = self._accepts(tensors)
        if not self.is_active:
            return False
        if ticket == self._last_ticket:
            # This retries a request that was complete. The engine may have refilled its buffers.
            return True

        shards = {index: shard_of(tensor, self._is_leader) for index, tensor in tensors.items()}
        reads = [one for one in ranges if one.action == READ]
        is_sharded = self._is_island and any(is_distributed(tensors[one.tensor]) for one in reads)
        read_buffer = reads[0].buffer if reads else 0
        job = _Job(shards, ticket, read_buffer, is_sharded)
        with torch.cuda.device(self._device):
            torch.cuda.current_stream().wait_event(self._read_sent)
            self._queue_in_order(ranges, job)
            read = self._read.memory[: _span_of(reads).stop]
            if is_sharded:
                dist.reduce(read, 0)  # each byte of a read is 0 in all ranks but one
            if self._is_leader:
                self._send(read, self._hosts[read_buffer], ticket)
        self._last_ticket = ticket
        return True

    def free(self) -> None:
        """Frees the device memory, the streams and the events."""
        if self._state is _State.READY:
            torch.cuda.synchronize(self._device)
            self._arrivals.close()
            del self._read, self._correction, self._host_loss
            del self._to_host, self._to_device, self._read_sent, self._correction_used
        self._step_end = None
        self.is_active = False
        self._state = _State.CLOSED

    def free_host_buffers(self) -> None:
        """Call it once the engine is closed.

        If they were left to the garbage collector, a forked loader could free them, and abort.
        """
        self._hosts = []

    def _accepts(self, tensors: Mapping[int, torch.Tensor]) -> bool:
        return self._state is _State.READY and self._fit(tensors, self._device)

    def _are_on_one_gpu(self, tensors: Mapping[int, torch.Tensor]) -> bool:
        if not tensors:
            return False
        return tensors[0].is_cuda and self._fit(tensors, tensors[0].device)

    def _fit(self, tensors: Mapping[int, torch.Tensor], device: torch.device | None) -> bool:
        """Returns whether all tensors are on a device, and have their exchanged dtypes."""
        return all(
            tensor.device == device and tensor.dtype == self._types[index]
            for index, tensor in tensors.items()
        )

    def _try_to_allocate(self, device: torch.device, size: int, count: int) -> None:
        try:
            buffers = [empty_bytes(size, device) for _ in range(2)]
            if self._is_leader:
                self._hosts = [empty_bytes(size, "cpu", pin_memory=True) for _ in range(count)]
            loss_bytes = empty_bytes(4, "cpu", pin_memory=True)
            self._host_loss = loss_bytes.view(torch.float32)[0].fill_(math.nan)
        except RuntimeError as error:
            if self._is_island:
                raise  # falling back in one rank only would put the ranks out of sync
            self._state = _State.CLOSED
            LOGGER.warning(
                "Dpwa could not allocate buffers for asynchronous GPU transfers and falls back "
                "to synchronous copies, which slows down each step: %s",
                error,
            )
            return
        self._size = size
        self._read, self._correction = map(DeviceBuffer, buffers)
        self._to_host = torch.cuda.Stream(device)
        self._to_device = torch.cuda.Stream(device)
        # Each buffer on the device has an event after which it may be overwritten.
        self._read_sent = _record(torch.cuda.current_stream(device))
        self._correction_used = self._read_sent
        self._arrivals = _Arrivals(device, self._arrived)
        self._device = device
        self._state = _State.READY

    def _queue_in_order(self, ranges: Sequence[Range], job: _Job) -> None:
        """Queues each group of consecutive reads, or of corrections from the same host buffer."""
        groups = itertools.groupby(ranges, lambda one: (one.action == READ, one.buffer))
        for number, ((is_read, _), group) in enumerate(groups):
            if is_read:
                self._gather(list(group), job)
                continue
            mark = (job.ticket, number)
            if mark > self._last_corrected:  # a retry must not apply a correction twice
                self._correct(list(group), job, mark)

    def _gather(self, ranges: list[Range], job: _Job) -> None:
        if job.is_sharded:
            self._read.memory[_span_of(ranges)].zero_()
        pairs = (pair for one in ranges for pair in self._read.pairs(one, job.shards[one.tensor]))
        for live, packed in in_batches(pairs):
            torch_internals.copy_each(packed, live)

    def _send(self, read: torch.Tensor, host: torch.Tensor, ticket: int) -> None:
        # The host buffer may hold this step's additions. The training stream has waited for their
        # copy, so this waits for it too.
        self._to_host.wait_stream(torch.cuda.current_stream())
        with torch.cuda.stream(self._to_host):
            host[: len(read)].copy_(read, non_blocking=True)
        self._read_sent = _record(self._to_host)
        self._arrivals.expect(self._read_sent, ticket, self._read.memory, self._correction.memory)

    def _correct(self, ranges: list[Range], job: _Job, mark: tuple[int, int]) -> None:
        if ranges[0].buffer == job.read_buffer:
            self._receive(ranges, self._read, is_free=self._read_sent)
            self._apply(ranges, self._read, job, mark)
            return
        try:
            self._receive(ranges, self._correction, is_free=self._correction_used)
            self._apply(ranges, self._correction, job, mark)
        finally:
            self._correction_used = _record(torch.cuda.current_stream())

    def _receive(
        self, ranges: list[Range], buffer: DeviceBuffer, is_free: torch.cuda.Event
    ) -> None:
        span = _span_of(ranges)
        if self._is_leader:
            self._to_device.wait_event(is_free)
            with torch.cuda.stream(self._to_device):
                buffer.memory[span].copy_(self._hosts[ranges[0].buffer][span], non_blocking=True)
            torch.cuda.current_stream().wait_stream(self._to_device)
        if self._is_island:
            dist.broadcast(buffer.memory[span], 0)

    def _apply(
        self, ranges: list[Range], buffer: DeviceBuffer, job: _Job, mark: tuple[int, int]
    ) -> None:
        additions = []
        updates = []
        for one in ranges:
            shard = job.shards[one.tensor]
            if one.action == UPDATE:
                start = one.start // shard.values.element_size()
                updates.append(Update(shard, start, buffer.entries(one)))
                continue
            for live, packed in buffer.pairs(one, shard):
                if one.action == ADD_TO_VARIANCE:
                    packed = torch.maximum(packed, live * -0.5)  # a variance falls by at most half
                additions.append((live, packed))
        self._last_corrected = mark
        for targets, addends in in_batches(additions):
            torch_internals.add_each(targets, addends)
        if updates:
            apply_updates(updates)


class _Arrivals:
    """A thread that waits for transfers in order and reports them.

    An executor would reject work after the main thread exits.
    """

    def __init__(self, device: torch.device, arrived: Callable[[int], None]) -> None:
        self._expected: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._errors: list[Exception] = []
        thread = threading.Thread(
            target=self._report,
            args=(device, arrived, self._expected, self._errors),
            name="dpwa-staging",
        )
        thread.daemon = True
        thread.start()
        self.close = weakref.finalize(self, self._stop, self._expected, thread)

    def expect(self, event: torch.cuda.Event, ticket: int, *buffers: torch.Tensor) -> None:
        """Reports a ticket after an event.

        It keeps the buffers alive until then, because PyTorch's allocator would reuse them
        regardless of the side streams.
        """
        self._expected.put((event, ticket, buffers))

    def raise_if_failed(self) -> None:
        if self._errors:
            raise self._errors[0]

    @staticmethod
    def _report(
        device: torch.device,
        arrived: Callable[[int], None],
        expected: queue.SimpleQueue[Any],
        errors: list[Exception],
    ) -> None:
        try:
            torch.cuda.set_device(device)
            for event, ticket, _ in iter(expected.get, None):
                event.synchronize()
                arrived(ticket)
        except Exception as error:
            errors.append(error)

    @staticmethod
    def _stop(expected: queue.SimpleQueue[Any], thread: threading.Thread) -> None:
        expected.put(None)
        if thread is not threading.current_thread():
            thread.join()


def _buffer_size(tensors: Sequence[torch.Tensor]) -> int:
    model = sum(tensor.numel() * tensor.element_size() + PADDING for tensor in tensors)
    part = max(USUAL_BYTES - SAMPLE_BYTES, model // LARGE_PARTS)
    wanted = min(model, part) + SAMPLE_BYTES
    return min(next_power_of_two(wanted), MAX_BYTES)


def _span_of(ranges: list[Range]) -> slice:
    """Returns the bytes of a buffer that some ranges lie in."""
    start = min((one.offset for one in ranges), default=0)
    return slice(start, max((one.offset + one.length for one in ranges), default=0))


def _record(stream: torch.cuda.Stream) -> torch.cuda.Event:
    """Records an event on a stream.

    The event is blocking, so a thread that waits for it sleeps instead of spinning.
    """
    event = torch.cuda.Event(blocking=True)
    event.record(stream)
    return event
