"""Keeps the workers of a training in step, measures them, and scores their saved models."""

from __future__ import annotations

import os
import statistics
import sys
import time
from pathlib import Path
from typing import Callable

import torch

from ..results import PROGRESS_SUFFIX, STEPS, WORKERS, Result, write_result
from .task import Model, Task

FINAL_MODEL = "final"

# Each worker saves its own model after this step, because the final merge could hide that no update
# has arrived before. Only until then do the workers wait for each other, because they may end after
# different numbers of steps.
CHECKED_STEP = int(0.8 * STEPS / WORKERS)

# Dpwa exchanges updates while a step computes. A tiny model on a fast device would leave it no time
# for that.
PAUSE_SECONDS = 0.01


class Observer:
    """Follows the steps of one process.

    It uses files instead of Dpwa, which is the thing under test.

    Args:
        save: Saves the current model to a path.

    Attributes:
        rank: The rank of this worker, or ``None`` without ``dpwa run``.
    """

    def __init__(self, device: str, save: Callable[[str], object]) -> None:
        self.rank = int(os.environ["DPWA_RANK"]) if "DPWA_RANK" in os.environ else None
        self._device = device
        self._save = save
        self._durations: list[float] = []
        self._step_start = 0.0
        self._progress = _progress_file(self.rank or 0)
        self._progress.touch()
        self._wait_for_peer()

    def begin_step(self) -> None:
        self._step_start = time.perf_counter()

    def end_step(self) -> None:
        # This waits for the step's kernels, but not for Dpwa's copies on other streams.
        torch.zeros(1, device=self._device).item()
        self._durations.append(time.perf_counter() - self._step_start)
        steps = len(self._durations)

        if steps == CHECKED_STEP and self.rank is not None:
            self._save(_checkpoint(self.rank))
        with self._progress.open("ab") as file:
            file.write(b".")
        if self.rank is not None:
            time.sleep(PAUSE_SECONDS)
        if steps <= CHECKED_STEP:
            self._wait_for_peer()

    def report(self, task: Task, load: Callable[[str], Model]) -> None:
        """Writes the result of the training. ``load`` creates a new model from a saved one."""
        host_bytes = _peak_host_bytes()
        gpu_bytes = torch.cuda.max_memory_allocated() if self._device == "cuda" else None
        accuracy = task.accuracy(load(FINAL_MODEL), rank=None)
        from_peer = []
        if self.rank is not None:
            from_peer = [
                task.accuracy(load(_checkpoint(rank)), _peer_of(rank)) for rank in range(WORKERS)
            ]
        step_seconds = statistics.median(self._durations)
        write_result(Result(accuracy, from_peer, step_seconds, host_bytes, gpu_bytes))

    def _wait_for_peer(self) -> None:
        """Waits until the peer has taken as many steps.

        Otherwise, a fast worker could finish the run before the other has started.
        """
        if self.rank is None:
            return
        progress = _progress_file(_peer_of(self.rank))
        while not progress.exists() or progress.stat().st_size < len(self._durations):
            time.sleep(0.002)


def _peer_of(rank: int) -> int:
    return (rank + 1) % WORKERS


def _progress_file(rank: int) -> Path:
    return Path(f"w{rank + 1}{PROGRESS_SUFFIX}")


def _checkpoint(rank: int) -> str:
    return f"w{rank + 1}-before-merge"


def _peak_host_bytes() -> int | None:
    if sys.platform == "win32":
        return None
    import resource

    unit = 1 if sys.platform == "darwin" else 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit
