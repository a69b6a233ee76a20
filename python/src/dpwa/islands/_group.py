"""Coordination within an island: a process group that acts as one worker, with DDP or FSDP2 between its ranks.

One rule prevents deadlocks in collectives: all ranks make the same calls, rank 0 executes them, and the other ranks
serve its requests until it broadcasts the result. Only rank 0 makes decisions.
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
from .._process import identity

# Ranks wait during a state transfer and the final merge, which can exceed the ten minutes that NCCL's watchdog allows.
TIMEOUT = datetime.timedelta(days=20)

# A rank logs a warning after it has waited this long for the others.
WARNING_SECONDS = 120

# A message up to this size takes one broadcast, and a longer one takes two.
MESSAGE_BYTES, HEADER_BYTES = 8192, 8

REQUEST, RESULT, ERROR = range(3)

T = TypeVar("T")


class Island:
    """The collective operations of an island. Without a process group, the island has one rank and they are plain calls."""

    def __init__(self, world: Any = None) -> None:
        self.world = world  #: the default process group, or None
        self.rank, self.size = (dist.get_rank(), dist.get_world_size()) if world else (0, 1)
        self._group: Any = None
        self._running: str | None = None
        self._is_broken = False

    def lead(self, purpose: str, call: Callable[[], T]) -> T:
        """Waits for all ranks, runs ``call`` in rank 0, and returns its result or raises its exception in every rank.

        Args:
            purpose: Completes the sentence "rank 1 is trying to ...". It must be the same in all ranks.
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
            self._group = self._group or dist.new_group(backend="gloo", timeout=TIMEOUT)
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
                f"The ranks of this island are out of sync: rank 0 is trying to {purposes[0]}, but rank {other} is "
                f"trying to {purposes[other]}. All ranks must create the same Training, take the same steps and finish "
                "together."
            )

    def run(
        self, purpose: str, call: Callable[[], T], serve: Callable[[Any], object] = lambda _: None
    ) -> T:
        """Like :meth:`lead`, for ranks that have already called :meth:`gather`. The other ranks pass each request to ``serve``."""
        if self.size == 1:
            return call()
        with self._in_step(purpose):
            kind, value = self._run_here(call) if self.rank == 0 else self._receive()
            while kind == REQUEST:
                serve(value)
                kind, value = self._receive()
        if kind == ERROR:
            raise value
        return value

    @contextlib.contextmanager
    def request(self, message: Any) -> Iterator[None]:
        """Has the other ranks serve a message while rank 0 runs a block. If the block fails, the ranks are out of sync."""
        if self.rank > 0 or self.size == 1:
            yield
            return
        if self._running is None:
            raise RuntimeError(
                "In an island, only dpwa.Training can exchange the model, because all ranks must take part. Do not call "
                "the adapter's step methods directly."
            )
        self._require_intact()
        self._is_broken = True
        self._send(REQUEST, message)
        yield
        self._is_broken = False

    def in_any_rank(self, is_true: bool) -> bool:
        """Returns whether any rank has passed ``True``. Call it while the ranks serve a request."""
        count = torch.tensor([int(is_true)], device="cpu")
        if self.size > 1:
            self._wait(dist.all_reduce(count, group=self._group, async_op=True))
        return bool(count)

    def _run_here(self, call: Callable[[], Any]) -> tuple[int, Any]:
        try:
            outcome = RESULT, call()
        except Exception as error:
            if self._is_broken:
                raise
            self._send(ERROR, _portable(error))
            return ERROR, error
        self._send(*outcome)
        return outcome

    @contextlib.contextmanager
    def _in_step(self, purpose: str) -> Iterator[None]:
        """Guards a sequence of messages. An exception in the middle of one leaves the ranks permanently out of sync."""
        if self._running:
            raise RuntimeError(
                f"This rank cannot {purpose} while it is waiting to {self._running}. Do not call Dpwa from a signal "
                "handler or another thread: set a flag in the handler, and prefetch with the DataLoader's num_workers."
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
                "An earlier error or interrupt has left the ranks of this island out of sync. Restart all of its ranks."
            )

    def _send(self, kind: int, value: Any) -> None:
        text = pickle.dumps((kind, value))
        message = bytearray(len(text).to_bytes(HEADER_BYTES, "little") + text).ljust(
            MESSAGE_BYTES, b"\0"
        )
        self._broadcast(message[:MESSAGE_BYTES])
        self._broadcast(message[MESSAGE_BYTES:])

    def _receive(self) -> tuple[int, Any]:
        first = self._broadcast(bytearray(MESSAGE_BYTES))
        end = HEADER_BYTES + int.from_bytes(first[:HEADER_BYTES], "little")
        return pickle.loads(
            (first + self._broadcast(bytearray(max(0, end - MESSAGE_BYTES))))[HEADER_BYTES:end]
        )

    def _broadcast(self, buffer: bytearray) -> bytearray:
        if buffer:
            self._wait(
                dist.broadcast(
                    torch.frombuffer(buffer, dtype=torch.uint8), 0, self._group, async_op=True
                )
            )
        return buffer

    def _wait(self, work: Any, purpose: str | None = None) -> None:
        """Waits in short intervals, so that Python can handle signals. If ``purpose`` is given, it warns about a long wait."""
        began = time.monotonic()
        while not work.is_completed():
            with contextlib.suppress(
                RuntimeError
            ):  # the final wait() re-raises any error other than this timeout
                work.wait(datetime.timedelta(milliseconds=engine.PIECE_MS))
            if purpose and time.monotonic() - began > WARNING_SECONDS:
                engine.LOGGER.logger.warning(
                    "Rank %d of this island has been waiting for %d s to %s. Make sure that all ranks of the "
                    "island make the same call.",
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
    world = dist.group.WORLD if identity.is_island() and identity.has_process_group() else None
    if (
        world is None
        and identity.is_island()
        and (ranks := int(os.environ.get("WORLD_SIZE", 1))) > 1
    ):
        raise RuntimeError(
            f"These {ranks} ranks were launched as one worker (an island), but they have no process group. Call "
            "init_process_group() first, and wrap the model with DistributedDataParallel or fully_shard. To run one "
            "worker per GPU instead, launch the script without torchrun."
        )
    if world is not _current.world:
        _current = Island(world)
        engine.LOGGER.is_muted = _current.rank > 0
    return _current


def _portable(error: Exception) -> Exception:
    try:
        return pickle.loads(pickle.dumps(error))
    except Exception:
        return RuntimeError(f"Rank 0 of this island failed: {error!r}")
