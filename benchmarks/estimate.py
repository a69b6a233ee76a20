"""Compares the traffic and the host memory that `dpwa run --estimate` predicts with a real run.

    python3 benchmarks/estimate.py [--workers 4] [--millions 2] [--seconds 0.25] [--steps 200]
                                   [--rate 2e-4] [--max-upload MBIT]

Workers on this machine train a perceptron with AdamW, and exchange over TCP with sparse gossip.
Each step is padded with sleep. With --max-upload, that limit stands for the link; without it, the
run is compared with the estimate for 1,000 Mbit/s. The upload is the workers' mean, with the final
merge. The memory is their largest peak, less that of the same training without Dpwa.

Requires Linux, PyTorch and the package dpwa.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

WIDTH = 500
BATCH = 8
FASTEST_LINK = 1000


def peak_memory() -> int:
    status = Path("/proc/self/status").read_text()
    return 1024 * int(re.search(r"VmHWM:\s+(\d+)", status)[1])


def train(options: argparse.Namespace) -> None:
    """Runs one worker, or a few steps without Dpwa, and writes what it has measured."""
    import torch
    from torch import nn

    torch.manual_seed(0)
    layers = round(1e6 * options.millions / WIDTH**2)
    net = nn.ModuleList(nn.Linear(WIDTH, WIDTH) for _ in range(layers))
    optimizer = torch.optim.AdamW(net.parameters(), options.rate)
    inputs = torch.randn(options.workers * options.steps * BATCH, WIDTH)
    loader = torch.utils.data.DataLoader(inputs, BATCH, shuffle=True)

    def step(batch: torch.Tensor) -> None:
        hidden = batch
        for layer in net:
            hidden = hidden + layer(hidden).tanh() / layers
        optimizer.zero_grad()
        (hidden - batch.roll(1, dims=1).sin()).square().mean().backward()
        optimizer.step()

    if options.role == "alone":
        for batch in inputs[: 10 * BATCH].split(BATCH):
            step(batch)
        Path("alone.json").write_text(json.dumps({"memory": peak_memory()}))
        return

    import dpwa

    name = os.environ["DPWA_NAME"]
    Path(f"{name}.ready").touch()
    while options.role == "worker" and len(list(Path().glob("*.ready"))) < options.workers:
        time.sleep(0.05)
    loader = dpwa.join(net, optimizer, loader, epochs=1)
    began = time.monotonic()
    for batch in loader:
        step_ends = time.monotonic() + options.seconds
        step(batch)
        time.sleep(max(0, step_ends - time.monotonic()))
    measured = {
        "seconds": time.monotonic() - began,
        "bytes": loader.training.core.worker.status()["bytesSent"],
        "memory": peak_memory(),
    }
    loader.finish()
    Path(f"{name}.json").write_text(json.dumps(measured))


def compare(options: argparse.Namespace, folder: Path) -> None:
    def run(*launcher: str, role: str) -> str:
        program = [sys.executable, str(Path(__file__).resolve()), *sys.argv[1:], "--role", role]
        variables = {**os.environ, "OMP_NUM_THREADS": "1"}
        return subprocess.check_output([*launcher, *program], cwd=folder, env=variables, text=True)

    (folder / "dpwa.yaml").write_text("transport: tcp\n")
    dpwa = [sys.executable, "-m", "dpwa", "run", "--no-pin", "--workers", str(options.workers)]
    if options.max_upload:
        dpwa += ["--max-upload", str(options.max_upload)]
    estimate = json.loads(run(*dpwa, "--estimate", "--json", "--", role="trial"))
    for marker in folder.glob("*.ready"):
        marker.unlink()
    run(*dpwa, "--", role="worker")
    run(role="alone")

    workers = [json.loads(path.read_text()) for path in folder.glob("w*.json")]
    alone = json.loads((folder / "alone.json").read_text())
    megabits = options.max_upload or FASTEST_LINK
    link = next(link for link in estimate["links"] if link["megabits"] == megabits)
    upload = statistics.mean(worker["bytes"] for worker in workers)
    seconds = statistics.mean(worker["seconds"] for worker in workers)
    memory = max(worker["memory"] for worker in workers) - alone["memory"]

    print("| | Estimate | Run | Ratio |\n|---|--:|--:|--:|")
    print_row("Seconds", estimate["seconds"], seconds)
    print_row("Upload, MB", link["bytesOfRun"] / 1e6, upload / 1e6)
    print_row("Upload, Mbit/s", 8 * link["bytesPerSecond"] / 1e6, 8 * upload / seconds / 1e6)
    print_row("Host memory, MB", estimate["hostBytes"] / 1e6, memory / 1e6)


def print_row(name: str, estimated: float, measured: float) -> None:
    print(f"| {name} | {estimated:.1f} | {measured:.1f} | {estimated / measured:.2f} |")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--workers", type=int, default=4)
    parser.add_argument("--millions", type=float, default=2, help="the number of weights")
    parser.add_argument("--seconds", type=float, default=0.25, help="the duration of a step")
    parser.add_argument("--steps", type=int, default=200, help="the steps of each worker")
    parser.add_argument("--rate", type=float, default=2e-4, help="the learning rate")
    parser.add_argument("--max-upload", type=float, help="the link of each worker, in Mbit/s")
    parser.add_argument("--role", choices=["trial", "worker", "alone"], help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.role:
        train(options)
        return
    with tempfile.TemporaryDirectory() as folder:
        compare(options, Path(folder))


if __name__ == "__main__":
    main()
