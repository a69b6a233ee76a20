"""Compares the throughput ratio in a run's summary with the same program alone.

    python benchmarks/throughput.py [--repeats 3]

Steps are padded to stand for separate machines. The program notes the time of its first step and
of its saved file, so the measured ratio does not depend on Dpwa's own clocks. Needs Linux or macOS.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

WORKERS = 3
STEPS = 900
STEP_SECONDS = 0.04
STRAGGLER_SLOWDOWN = 8

# In an outage, the last worker's machine freezes for this long, after this many of its steps.
OUTAGE_SECONDS = 8
OUTAGE_STEP = 60

CASES = ("equal", "straggler", "outage")


def train(case: str) -> None:
    import torch
    from torch import nn
    from torch.utils.data import DataLoader, TensorDataset

    import dpwa

    worker = dpwa.init()
    torch.manual_seed(0)
    points = torch.randn(16 * STEPS, 32)
    data = DataLoader(TensorDataset(points, (points.sum(dim=1) > 0).long()), 16, shuffle=True)
    model = nn.Sequential(nn.Linear(32, 256), nn.ReLU(), nn.Linear(256, 2))
    optimizer = torch.optim.AdamW(model.parameters(), 1e-3)
    loader = dpwa.join(model, optimizer, data, epochs=1)

    is_last = worker.rank == WORKERS - 1
    padding = STEP_SECONDS * (STRAGGLER_SLOWDOWN if is_last and case == "straggler" else 1)
    for step, (inputs, targets) in enumerate(loader):
        if step == 0:
            Path(f"began-{worker.rank}").write_text(str(time.time()))
        if step == OUTAGE_STEP and is_last and case == "outage":
            freeze(OUTAGE_SECONDS)
        optimizer.zero_grad()
        nn.functional.cross_entropy(model(inputs), targets).backward()
        time.sleep(padding)
        optimizer.step()

    result = loader.finish()

    def save(path: str) -> None:
        torch.save(model.state_dict(), path)
        report = {"ended": time.time(), "ratio": result.summary.throughput_ratio}
        Path("report").write_text(json.dumps(report))

    result.save("model.pt", save)


def freeze(seconds: float) -> None:
    """Stops all threads of this process, so that its peers hear nothing from it."""
    subprocess.Popen(["sh", "-c", f"sleep {seconds}; kill -CONT {os.getpid()}"])
    os.kill(os.getpid(), signal.SIGSTOP)


def measure(case: str, workers: int) -> tuple[float, float]:
    """Returns the seconds from the first step to the saved file, and the summary's ratio."""
    command = [sys.executable, os.path.abspath(__file__), "--train", case]
    if workers > 1:
        options = ["--workers", str(workers), "--method", "sparse", "--no-pin", "--no-stagger"]
        command = [sys.executable, "-m", "dpwa", "run", *options, "--", *command]
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(command, cwd=folder, check=True, capture_output=True)
        began = min(float(note.read_text()) for note in Path(folder).glob("began-*"))
        report = json.loads(Path(folder, "report").read_text())
    return report["ended"] - began, report["ratio"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--train", choices=CASES, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.train:
        train(arguments.train)
        return

    pairs: dict[str, list[tuple[float, float]]] = {case: [] for case in CASES}
    for _ in range(arguments.repeats):
        alone, _ = measure("equal", workers=1)
        for case in CASES:
            seconds, ratio = measure(case, WORKERS)
            pairs[case].append((ratio, alone / seconds))

    print(f"| {WORKERS} workers | Summary | Measured | Largest difference |\n|---|--:|--:|--:|")
    for case, results in pairs.items():
        reported, measured = (statistics.median(column) for column in zip(*results))
        difference = max(abs(ratio / truth - 1) for ratio, truth in results)
        print(f"| {case} | {reported:.2f} | {measured:.2f} | {difference:.1%} |")


if __name__ == "__main__":
    main()
