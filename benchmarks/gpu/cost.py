"""Measures how much longer Dpwa makes the training step of typical jobs on a GPU.

    python3 benchmarks/gpu/cost.py [JOB...] [--seconds 5] [--cores 4]

One worker trains with sparse gossip, and reads its loss after every step. Its peer computes no
gradients, and uses the GPU only between the measured steps, as if it had one of its own. The
worker's background threads also work in those gaps, so they disturb a step less than usual.

The step without Dpwa is measured before the join and after the end. If these two differ by more
than the cost, the machine was not steady enough; pass more --seconds.

The five usual jobs take three minutes on an H200. The job full8b runs only if you name it, because
it takes several more, with 110 GB on the GPU and 80 GB on the host. A job is skipped if it lacks
memory on the GPU or a package. Without a real GPU, the jobs have toy sizes;
DPWA_TEST_DEVICE=simulated chooses the simulated GPU. Requires Linux, PyTorch and the package dpwa,
and for some jobs torchvision, or transformers and peft.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import os
import statistics
import sys
import tempfile
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import device

# isort: split
import torch
from jobs import JOBS
from runs import Failure, Run, print_head, print_row, wait_until

COLUMNS = [
    "job",
    "trained weights (tensors)",
    "step before, after",
    "step with Dpwa",
    "cost",
    "CPU in optimizer.step(): without, with",
    "extra cores",
    "steps per visit",
    "sent per step",
    "extra on host",
    "extra on GPU",
    "join",
    "end",
]

LEGEND = (
    "The step without Dpwa is measured before the join and after the end. The cost is how much "
    "longer it is with Dpwa, ± the standard error. The goal is at most 2 %, but a higher cost is "
    "no failure. A visit reads a block of weights, and the end is the final merge."
)

#: the approximate gigabytes on the GPU, for both workers
GPU_MEMORY = {
    "gpt124m": 16,
    "resnet50": 10,
    "lora1b": 12,
    "full1b": 50,
    "lora8b": 48,
    "full8b": 110,
}

USUAL_JOBS = [name for name in JOBS if name != "full8b"]

#: the measurements of each step
Steps = list[dict[str, float]]


def mean(steps: Steps, key: str = "seconds") -> float:
    return statistics.mean(step[key] for step in steps)


def standard_error(steps: Steps) -> float:
    return statistics.stdev(step["seconds"] for step in steps) / math.sqrt(len(steps))


def busy_cores(steps: Steps) -> float:
    return mean(steps, "process_cpu") / mean(steps)


def format_cells(result: dict[str, Any]) -> list[str]:
    before, after, with_dpwa = result["before"], result["after"], result["with_dpwa"]
    alone = before + after
    cost = mean(with_dpwa) / mean(alone) - 1
    error = math.hypot(standard_error(with_dpwa), standard_error(alone)) / mean(alone)
    optimizer_ms = [1000 * mean(steps, "optimizer_cpu") for steps in (alone, with_dpwa)]
    return [
        f"{result['weights'] / 1e6:,.1f} M ({result['tensors']})",
        f"{1000 * mean(before):.1f}, {1000 * mean(after):.1f} ms",
        f"{1000 * mean(with_dpwa):.1f} ms",
        f"{100 * cost:+.1f} ± {100 * error:.1f} %",
        f"{optimizer_ms[0]:.1f}, {optimizer_ms[1]:.1f} ms",
        f"{max(0.0, busy_cores(with_dpwa) - busy_cores(alone)):.1f}",
        f"{result['decisions']['stepsPerVisit']:.1f}",
        f"{result['bytes_per_step'] / 1e6:.2f} MB",
        f"{result['host_bytes'] / 1e6:,.0f} MB",
        f"{result['gpu_bytes'] / 1e6:,.0f} MB",
        f"{result['join_seconds']:.1f} s",
        f"{result['end_seconds']:.1f} s",
    ]


def check(result: dict[str, Any]) -> None:
    """Raises a failure unless Dpwa has done its usual work, without which its cost says nothing."""
    if not result["bytes_per_step"]:
        raise Failure("The worker has sent nothing.")
    if not set(result["contributions"]) <= {"merged", "published"}:
        raise Failure(f"The final model lacks a worker: {result['contributions']}.")
    if device.DEVICE == "cuda" and not result["decisions"]["stagesAsynchronously"]:
        raise Failure("The worker has waited for its copies between GPU and host.")


def find_obstacle(name: str) -> str | None:
    """Returns the reason why a job cannot run on this machine."""
    for module in JOBS[name].imports:
        package = module.partition(".")[0]
        if not find_spec(package):
            return f"needs {package}"
    if device.IS_REAL_GPU:
        if torch.cuda.get_device_properties(0).total_memory < GPU_MEMORY[name] * 1e9:
            return f"needs {GPU_MEMORY[name]} GB on the GPU"
    return None


def measure(runs: dict[str, Run], timeout: float) -> list[str]:
    """Prints the table, and returns the descriptions of the failures."""
    # All jobs import their packages at once, and must be idle before the first one is measured.
    wait_until(lambda: all(run.has_reached("imported") for run in runs.values()), timeout)
    print_head(COLUMNS)
    failures = []
    for name, run in runs.items():
        run.allow("train")
        wait_until(run.has_ended, timeout)
        try:
            (result,) = run.results()
            print_row([name, *format_cells(result)])
            check(result)
        except Failure as failure:
            print_row([name, "**FAILED**"])
            failures.append(run.describe_failure(failure))
        run.stop()
    return failures


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"any of: {' '.join(JOBS)}")
    parser.add_argument(
        "--seconds",
        type=float,
        default=5 if device.IS_REAL_GPU else 1,
        help="the duration of the measured steps, both with and without Dpwa",
    )
    parser.add_argument("--cores", type=int, default=4, help="the cores of each worker")
    parser.add_argument("--timeout", type=float, default=600, help="the seconds for each job")
    options = parser.parse_args()
    if unknown := set(options.jobs) - set(JOBS):
        parser.error(f"unknown job {unknown.pop()}; choose from {', '.join(JOBS)}")
    return options


def main() -> None:
    options = parse_options()
    cores = max(1, min(options.cores, len(os.sched_getaffinity(0)) // 2))
    print(f"{device.describe()}, cores for each worker: {cores}.\n\n{LEGEND}\n")
    notes = [] if device.IS_REAL_GPU else ["- Without a real GPU, the jobs have toy sizes."]
    runs = {}
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        for name in dict.fromkeys(options.jobs or USUAL_JOBS):
            if obstacle := find_obstacle(name):
                notes.append(f"- skipped {name} ({obstacle})")
                continue
            program = ["cost_worker.py", name, str(options.seconds), str(cores)]
            runs[name] = Run(Path(folder, name), program, 2, ["--method", "sparse", "--no-pin"])
            stack.callback(runs[name].stop)
        failures = measure(runs, options.timeout)
        for run in runs.values():
            notes += run.describe_warnings()
    print("", *notes, *failures, sep="\n")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
