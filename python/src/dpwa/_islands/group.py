"""Coordination within an island: a process group with DDP or FSDP2 that acts as one worker.

One rule prevents deadlocks in collectives: all ranks make the same calls, rank 0 executes them, and
the other ranks serve its requests until it broadcasts the result. Only rank 0 makes decisions.
"""

from __future__ import annotations

import contextlib
import datetime
import os
import pickle
import time
import zlib
from collections.abc import Iterator
from typing import Any, Callable, TypeVar

import torch
import torch.distributed as dist

from .._native import engine
from .._native.log import LOGGER
from .._process import identity

# Ranks wait during a state transfer and the final merge, which can exceed the ten minutes that
# NCCL's watchdog allows.
TIMEOUT = datetime.timedelta(days=20)

# A rank logs a warning after it has waited this long for the others.
WARNING_SECONDS = 120

# A message up to this size takes one broadcast, and a longer one takes two.
MESSAGE_BYTES = 8192
HEADER_BYTES = 8  # the length of the pickled message

# The kinds of messages. For each call, rank 0 sends any number of requests, and then one outcome.
REQUEST = 0
RESULT = 1
ERROR = 2

T = TypeVar("T")


class Island:
    """The collective operations of an island.

    Without a process group, the island has one rank and they are plain calls.
    """

    def __init__(self, world: dist.ProcessGroup | None = None) -> None:
        self.world = world  #: the default process group
        self.rank = 0
        self.size = 1
        if world:
            self.rank = dist.get_rank()
            self.size = dist.get_world_size()
        self._group: dist.ProcessGroup | None = None  #: for Dpwa's messages; created on first use
        self._running: str | None = None  #: the purpose of the collective that is in progress
        self._is_broken = False  #: whether the ranks are out of sync for good

    def lead(self, purpose: str, call: Callable[[], T]) -> T:
        """Waits for all ranks, and runs ``call`` in rank 0. All get its result or its exception.

        Args:
            purpose: Completes the sentence "rank 1 is trying to ...". It must be the same in all
                ranks.
        """
        self.gather(purpose)
        return self.run(purpose, call)

    def gather(self, purpose: str, number: int = 0) -> list[int]:
        """Gathers one number from each rank.

        Raises:
            RuntimeError: If the ranks pass different values of ``purpose``.
        """
        if self.size == 1:
            return [number]
        with self._in_step(purpose):
            if self._group is None:
                self._group = dist.new_group(backend="gloo", timeout=TIMEOUT)
            own = torch.tensor([zlib.crc32(purpose.encode()), number], device="cpu")
            rows = [torch.empty_like(own) for _ in range(self.size)]
            self._wait(dist.all_gather(rows, own, self._group, async_op=True), purpose)
            hashes, numbers = torch.stack(rows, 1).tolist()
            if len(set(hashes)) == 1:
                return numbers
            purposes = [""] * self.size
            dist.all_gather_object(purposes, purpose, self._group)
            other = next(rank for rank, one in enumerate(purposes) if one != purposes[0])
            raise RuntimeError(
                f"The ranks of this island are out of sync: rank 0 is trying to {purposes[0]}, "
                f"but rank {other} is trying to {purposes[other]}. All ranks must create the same "
                "Training, take the same steps and finish together."
            )

    def run(
        self, purpose: str, call: Callable[[], T], serve: Callable[[Any], object] = lambda _: None
    ) -> T:
        """Like :meth:`lead`, for ranks that have already called :meth:`gather`.

        The other ranks pass each request to ``serve``.
        """
        if self.size == 1:
            return call()
        with self._in_step(purpose):
            if self.rank == 0:
                kind, value = self._run_here(call)
            else:
                kind, value = self._serve_requests(serve)
        # All ranks raise this error, so they stay in sync. Inside the block, it would count as a
        # break.
        if kind == ERROR:
            raise value
        return value

    @contextlib.contextmanager
    def request(self, message: object) -> Iterator[None]:
        """Has the other ranks serve a message while rank 0 runs a block.

        If the block fails, the ranks are out of sync.
        """
        if self.rank > 0 or self.size == 1:
            yield
            return
        if self._running is None:
            raise RuntimeError(
                "In an island, only dpwa.Training can exchange the model, because all ranks must "
                "take part. Do not call the adapter's step methods directly."
            )
        self._require_intact()
        self._is_broken = True  # it stays set if the block raises
        self._send(REQUEST, message)
        yield
        self._is_broken = False

    def in_any_rank(self, is_true: bool) -> bool:
        """Returns whether any rank has passed ``True``. Call it while the ranks serve a request."""
        count = torch.tensor([int(is_true)], device="cpu")
        if self.size > 1:
            self._wait(dist.all_reduce(count, group=self._group, async_op=True))
        return bool(count)

    def _run_here(self, call: Callable[[], object]) -> tuple[int, Any]:
        try:
            result = call()
        except Exception as error:
            if self._is_broken:
                raise
            self._send(ERROR, _portable(error))
            return ERROR, error
        self._send(RESULT, result)
        return RESULT, result

    def _serve_requests(self, serve: Callable[[Any], object]) -> tuple[int, Any]:
        """Serves the requests of rank 0, and returns the outcome that follows them."""
        while True:
            kind, value = self._receive()
            if kind != REQUEST:
                return kind, value
            serve(value)

    @contextlib.contextmanager
    def _in_step(self, purpose: str) -> Iterator[None]:
        """Guards a sequence of messages.

        An exception in the middle of one leaves the ranks permanently out of sync.
        """
        if self._running:
            raise RuntimeError(
                f"This rank cannot {purpose} while it is waiting to {self._running}. Do not call "
                "Dpwa from a signal handler or another thread: set a flag in the handler, and "
                "prefetch with the DataLoader's num_workers."
            )
        self._require_intact()
        self._running = purpose
        try:
            yield
        except BaseException:
            self._is_broken = True
            raise
        finally:
            self._running = None

    def _require_intact(self) -> None:
        if self._is_broken:
            raise RuntimeError(
                "An earlier error or interrupt has left the ranks of this island out of sync. "
                "Restart all of its ranks."
            )

    def _send(self, kind: int, value: object) -> None:
        body = pickle.dumps((kind, value))
        header = len(body).to_bytes(HEADER_BYTES, "little")
        message = bytearray(header + body).ljust(MESSAGE_BYTES, b"\0")
        self._broadcast(message[:MESSAGE_BYTES])
        self._broadcast(message[MESSAGE_BYTES:])

    def _receive(self) -> tuple[int, Any]:
        first = self._broadcast(bytearray(MESSAGE_BYTES))
        end = HEADER_BYTES + int.from_bytes(first[:HEADER_BYTES], "little")
        rest = self._broadcast(bytearray(max(0, end - MESSAGE_BYTES)))
        return pickle.loads((first + rest)[HEADER_BYTES:end])

    def _broadcast(self, buffer: bytearray) -> bytearray:
        if buffer:
            tensor = torch.frombuffer(buffer, dtype=torch.uint8)
            self._wait(dist.broadcast(tensor, 0, self._group, async_op=True))
        return buffer

    def _wait(self, work: dist.Work, purpose: str | None = None) -> None:
        """Waits in short intervals, so that Python can handle signals.

        If ``purpose`` is given, it warns about a long wait.
        """
        began = time.monotonic()
        while not work.is_completed():
            # A timeout is a RuntimeError like any other. The final wait() raises the real ones
            # again.
            with contextlib.suppress(RuntimeError):
                work.wait(datetime.timedelta(milliseconds=engine.PIECE_MS))
            if purpose and time.monotonic() - began > WARNING_SECONDS:
                LOGGER.logger.warning(
                    "Rank %d of this island has been waiting for %d s to %s. Make sure that all "
                    "ranks of the island make the same call.",
                    self.rank,
                    WARNING_SECONDS,
                    purpose,
                )
                purpose = None
        work.wait()


_current = Island()


def current_island() -> Island:
    """Returns the island of this process.

    Raises:
        RuntimeError: If several ranks were launched as one worker but have no process group.
    """
    global _current
    world = _process_group_of_island()
    if world is not _current.world:
        _current = Island(world)
        LOGGER.is_muted = _current.rank > 0
    return _current


def _process_group_of_island() -> dist.ProcessGroup | None:
    if not identity.is_island():
        return None
    if identity.has_process_group():
        return dist.group.WORLD
    ranks = int(os.environ.get("WORLD_SIZE", 1))
    if ranks > 1:
        raise RuntimeError(
            f"These {ranks} ranks were launched as one worker (an island), but they have no "
            "process group. Call init_process_group() first, and wrap the model with "
            "DistributedDataParallel or fully_shard. To run one worker per GPU instead, launch "
            "the script without torchrun."
        )
    return None


def _portable(error: Exception) -> Exception:
    """Returns an exception that the other ranks can unpickle."""
    try:
        return pickle.loads(pickle.dumps(error))
    except Exception:
        return RuntimeError(f"Rank 0 of this island failed: {error!r}")
