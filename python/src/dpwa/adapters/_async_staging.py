"""Asynchronous staging for a model on one CUDA device: the training thread queues copies and does not wait for them.

A read is gathered on the training stream, so that it sees the model between two steps, and is then copied to the host
on a side stream. A correction is copied to the device on another side stream, and is then applied on the training stream.
It is either added to whole ranges, or updates single elements.
The engine decides which ranges go into which buffer; see ``dpwa_staging`` in dpwa.h.
"""

from __future__ import annotations

import itertools
import math
import queue
import threading
import weakref
from collections.abc import Mapping, Sequence
from typing import Any, Callable

import torch
import torch.distributed as dist

from .._native.abi import ADD_TO_VARIANCE, READ, UPDATE
from .._native.engine import LOGGER
from .._native.staging import Range
from ._shards import Shard, is_distributed, shard_of
from ._staging import empty_bytes
from ._updates import Update, apply_updates

# A buffer holds the reads of one step. Its size is USUAL_BYTES, less for a small model, or 1/16 of a large model.
USUAL_BYTES, MOST_BYTES, LARGE_PARTS = 64 << 20, 1 << 30, 16

# The engine pads each tensor, and also reads a few sampled elements.
PADDING, SAMPLE_BYTES = 64, 128 << 10

KEPT_VIEWS = 8192


class AsyncStaging:
    """The buffers and streams of a worker. They are allocated when the model is first found on a CUDA device.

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
        self._types, self._arrived, self._is_island = types, arrived, is_island
        self._is_leader = not is_island or dist.get_rank() == 0
        self._device: torch.device | None = None
        self._is_closed = not hasattr(torch, "_foreach_copy_")  # before PyTorch 2.1
        self._hosts: list[torch.Tensor] = []  # the engine may use them until it is closed
        self._step_end: Any = None
        self._last_corrected = (0, 0)
        self._last_ticket: int | None = None
        self._may_grow = True
        self._views = _Views(self._is_leader)

    def offer(self, tensors: Sequence[torch.Tensor], count: int) -> tuple[list[int], int]:
        """Returns the addresses and size of the host buffers; the size is 0 if staging must be synchronous. The device must be idle."""
        self.is_active = False
        self._views.clear()
        if self._device is None and not self._is_closed and tensors and tensors[0].is_cuda:
            if all(
                _fits(tensor, tensors[0].device, dtype)
                for tensor, dtype in zip(tensors, self._types)
            ):
                self._try_to_allocate(tensors, count)
        return self.buffers(count) if self._accepts(dict(enumerate(tensors))) else ([], 0)

    def buffers(self, count: int) -> tuple[list[int], int]:
        """Like ``offer``, after adding host buffers up to a count. If memory is short, some steps are synchronous instead."""
        try:
            while self._may_grow and 0 < len(self._hosts) < count:
                self._hosts.append(empty_bytes(len(self._read), "cpu", pin_memory=True))
        except RuntimeError as error:
            self._may_grow = False
            LOGGER.warning(
                "Dpwa could not pin more host memory for the updates of faster peers, so some steps wait for the GPU: %s",
                error,
            )
        return [host.data_ptr() for host in self._hosts], len(self._read)

    def end_step(self, loss: Any) -> None:
        """Keeps the host at most one step ahead of the device, and fetches the loss of the previous step.

        This blocks only if the loop queues work faster than the device runs it, and the device then still has a whole
        step to do.
        """
        self._arrivals.raise_if_failed()
        if self._step_end is not None:
            self._step_end.synchronize()
            self.loss = self._host_loss.item()
        with torch.cuda.device(self._device):
            if getattr(loss, "device", None) == self._device:
                self._host_loss.copy_(loss.detach().reshape(()).float(), non_blocking=True)
            self._step_end = _record(torch.cuda.current_stream())

    def queue(
        self, tensors: Mapping[int, torch.Tensor], ranges: Sequence[Range], ticket: int
    ) -> bool:
        """Queues the reads and corrections of a step. Returns ``False`` if the model has changed its device or dtype."""
        self.is_active = self._accepts(tensors)
        if not self.is_active:
            return False
        if (
            ticket == self._last_ticket
        ):  # an interrupted request is retried, but the engine may already have refilled its buffers
            return True
        self._views.follow(tensors)
        reads = [one for one in ranges if one.action == READ]
        is_sharded = any(is_distributed(tensors[one.tensor]) for one in reads)
        with torch.cuda.device(self._device):
            read = self._begin_read(reads, is_sharded)
            for number, ((is_read, _), group) in enumerate(
                itertools.groupby(ranges, lambda one: (one.action == READ, one.buffer))
            ):
                if is_read:
                    self._gather(list(group))
                elif (
                    (ticket, number) > self._last_corrected
                ):  # an interrupted request is retried, and must not correct twice
                    try:
                        self._correct(list(group), (ticket, number))
                    finally:
                        self._correction_used = _record(torch.cuda.current_stream())
            if is_sharded:
                dist.reduce(read, 0)  # each byte is 0 in all ranks but one
            if self._is_leader:
                self._send(read, self._hosts[reads[0].buffer if reads else 0], ticket)
        self._last_ticket = ticket
        return True

    def free(self) -> None:
        """Frees the device memory."""
        if self._device is not None and not self._is_closed:
            torch.cuda.synchronize(self._device)
            self._arrivals.close()
            self._views.clear()
            del self._read, self._correction
        self.is_active, self._is_closed = False, True

    def _accepts(self, tensors: Mapping[int, torch.Tensor]) -> bool:
        is_open = self._device is not None and not self._is_closed
        return is_open and all(
            _fits(tensor, self._device, self._types[index]) for index, tensor in tensors.items()
        )

    def _try_to_allocate(self, tensors: Sequence[torch.Tensor], count: int) -> None:
        model = sum(tensor.numel() * tensor.element_size() + PADDING for tensor in tensors)
        wanted = min(model, max(USUAL_BYTES - SAMPLE_BYTES, model // LARGE_PARTS)) + SAMPLE_BYTES
        size = min(
            1 << (wanted - 1).bit_length(), MOST_BYTES
        )  # PyTorch rounds pinned allocations up to a power of two
        device = tensors[0].device
        try:
            buffers = [empty_bytes(size, device) for _ in range(2)]
            self._hosts = [
                empty_bytes(size, "cpu", pin_memory=True)
                for _ in range(count if self._is_leader else 0)
            ]
            self._host_loss = (
                empty_bytes(4, "cpu", pin_memory=True).view(torch.float32)[0].fill_(math.nan)
            )
        except RuntimeError as error:
            if self._is_island:
                raise  # falling back in one rank only would put the ranks out of sync
            self._is_closed = True
            LOGGER.warning(
                "Dpwa could not allocate buffers for asynchronous GPU transfers and falls back to synchronous copies, which "
                "slows down each step: %s",
                error,
            )
            return
        self._read, self._correction = buffers
        self._to_host, self._to_device = torch.cuda.Stream(device), torch.cuda.Stream(device)
        self._read_sent = self._correction_used = _record(torch.cuda.current_stream(device))
        self._arrivals = _Arrivals(device, self._arrived)
        self._device = device

    def _begin_read(self, reads: list[Range], is_sharded: bool) -> torch.Tensor:
        torch.cuda.current_stream().wait_event(self._read_sent)
        read = self._read[: _end_of(reads)]
        return read.zero_() if is_sharded else read

    def _gather(self, ranges: list[Range]) -> None:
        if pairs := [pair for one in ranges for pair in self._views.of(one, self._read)]:
            torch._foreach_copy_([packed for _, packed in pairs], [live for live, _ in pairs])

    def _send(self, read: torch.Tensor, host: torch.Tensor, ticket: int) -> None:
        # The host buffer may hold this step's additions. The training stream has waited for their copy, so this waits for it too.
        self._to_host.wait_stream(torch.cuda.current_stream())
        with torch.cuda.stream(self._to_host):
            host[: len(read)].copy_(read, non_blocking=True)
        self._read_sent = _record(self._to_host)
        self._arrivals.expect(self._read_sent, ticket, self._read, self._correction)

    def _correct(self, ranges: list[Range], mark: tuple[int, int]) -> None:
        correction = self._correction[: _end_of(ranges)]
        if self._is_leader:
            self._receive(correction, self._hosts[ranges[0].buffer])
        if self._is_island:
            dist.broadcast(correction, 0)
        targets, addends, updates = [], [], []
        for one in ranges:
            if one.action == UPDATE:
                updates.append(self._views.update_of(one, self._correction))
                continue
            for live, packed in self._views.of(one, self._correction):
                targets.append(live)
                addends.append(
                    torch.maximum(packed, live * -0.5) if one.action == ADD_TO_VARIANCE else packed
                )
        self._last_corrected = mark
        if targets:
            torch._foreach_add_(targets, addends)
        if updates:
            apply_updates(updates)

    def _receive(self, correction: torch.Tensor, host: torch.Tensor) -> None:
        self._to_device.wait_event(self._correction_used)
        with torch.cuda.stream(self._to_device):
            correction.copy_(host[: len(correction)], non_blocking=True)
        torch.cuda.current_stream().wait_stream(self._to_device)


class _Views:
    """Caches matching views of the model and of a buffer. The samples recur in every step, and so do AD-PSGD's ranges."""

    def __init__(self, is_leader: bool) -> None:
        self._is_leader = is_leader
        self._shards: dict[int, Shard] = {}
        self._known: dict[tuple[Any, ...], list[tuple[torch.Tensor, torch.Tensor]]] = {}

    def follow(self, tensors: Mapping[int, Any]) -> None:
        """Clears the cached views if a tensor's memory has changed."""
        for index, tensor in tensors.items():
            local, old = getattr(tensor, "_local_tensor", tensor), self._shards.get(index)
            if old is not None and (old.values.data_ptr(), old.values.stride()) == (
                local.data_ptr(),
                local.stride(),
            ):
                continue
            self._shards[index] = shard_of(tensor, self._is_leader)
            if old is not None:
                self._known.clear()
        if len(self._known) > KEPT_VIEWS:
            self._known.clear()

    def of(self, one: Range, buffer: torch.Tensor) -> list[tuple[torch.Tensor, torch.Tensor]]:
        key = one.tensor, one.start, one.length, one.action, one.offset
        if (pairs := self._known.get(key)) is None:
            shard = self._shards[one.tensor]
            flat = buffer[one.offset : one.offset + one.length].view(shard.values.dtype)
            is_needed = shard.is_source or one.action != READ
            pairs = self._known[key] = (
                list(shard.pair(flat, one.start // flat.element_size())) if is_needed else []
            )
        return pairs

    def update_of(self, one: Range, buffer: torch.Tensor) -> Update:
        shard, entries = (
            self._shards[one.tensor],
            buffer[one.offset : one.offset + one.length].view(torch.int32),
        )
        return Update(shard, one.start // shard.values.element_size(), entries.view(-1, 3))

    def clear(self) -> None:
        self._shards, self._known = {}, {}


class _Arrivals:
    """A thread that waits for transfers in order and reports them. An executor would reject work after the main thread exits."""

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

    def expect(self, event: Any, ticket: int, *buffers: torch.Tensor) -> None:
        """Keeps the buffers alive until the event, because PyTorch's allocator would reuse them regardless of the side streams."""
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


def _fits(tensor: torch.Tensor, device: torch.device | None, dtype: torch.dtype) -> bool:
    return tensor.device == device and tensor.dtype == dtype


def _end_of(ranges: list[Range]) -> int:
    return max((one.offset + one.length for one in ranges), default=0)


def _record(stream: Any) -> Any:
    """Records an event on a stream. The event is blocking, so a thread that waits for it sleeps instead of spinning."""
    event = torch.cuda.Event(blocking=True)
    event.record(stream)
    return event
