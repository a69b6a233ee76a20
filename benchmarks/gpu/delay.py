"""Counts the steps from a read in one worker to the change in another, on the simulated GPU.

    dpwa run --workers 2 --method sparse --no-stagger benchmarks/gpu/delay.py [--runs-ahead]

In its step k, rank 0 raises weight k of each block. So the last weight of a block that has changed
in rank 1 tells in which step rank 0 has read that block. The workers' steps end at any offset from
each other, so the delay is the time between the two steps, divided by that of a step.

The loop waits for the GPU in each step, as one that reads its loss does, unless it --runs-ahead.
Requires Linux, a C++ compiler, a CPU build of PyTorch 2.13 and the package dpwa.
"""

from __future__ import annotations

import argparse
import math
import statistics
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "python"))
from tests.support import simulated_gpu

GPU = simulated_gpu.install("cuda")

import torch  # noqa: E402

import dpwa  # noqa: E402
from dpwa.adapters.pytorch import DpwaPyTorchAdapter  # noqa: E402

BLOCKS = 16
BLOCK = 4096
STEPS = 120
WARM_UP = 20
STEP_SECONDS = 0.2

# Rank 1 is a little slower, so that the offset between the workers takes every value.
DRIFT = 0.02

TIMES = Path("delay-times.txt")


def train(rank: int, runs_ahead: bool) -> tuple[list[float], list[torch.Tensor]]:
    """Returns the time at which each step has ended, and the weights after it."""
    net = torch.nn.ParameterList([torch.zeros(BLOCKS, BLOCK, device="cuda")])
    weights = net[0].detach()
    times = []
    history = []
    with DpwaPyTorchAdapter(net) as adapter:
        for step in range(STEPS):
            adapter.update_send(1.0)
            GPU.work(STEP_SECONDS * (1 + DRIFT * rank))
            if rank == 0:
                weights[:, step] += 1
            if not runs_ahead:
                torch.cuda.synchronize()
            adapter.update_wait(1.0)
            times.append(time.time())
            history.append(weights[:, :STEPS].clone())
        if rank == 0:
            TIMES.write_text(" ".join(map(str, times)))
        adapter.final_merge()
    return times, history


def delays(reads: list[float], ends: list[float], history: list[torch.Tensor]) -> list[float]:
    """Returns the delay of each update in steps."""
    numbers = torch.arange(STEPS)
    newest = [((weights.cpu() != 0) * numbers).amax(1).tolist() for weights in history]
    return [
        (ends[step] - reads[read]) / STEP_SECONDS
        for step in range(WARM_UP, STEPS - WARM_UP)
        for read, earlier in zip(newest[step], newest[step - 1])
        if read != earlier
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs-ahead", action="store_true")
    options = parser.parse_args()
    rank = dpwa.init().rank
    ends, history = train(rank, options.runs_ahead)
    if rank == 0:
        return
    reads = list(map(float, TIMES.read_text().split()))
    TIMES.unlink()
    found = delays(reads, ends, history)
    late = sum(math.ceil(delay) > 2 for delay in found) / len(found)
    print(
        f"{len(found)} updates: {min(found):.2f} to {max(found):.2f} steps, "
        f"{statistics.mean(found):.2f} on average, {late:.0%} above two"
    )


if __name__ == "__main__":
    main()
