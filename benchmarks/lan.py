"""Runs the CIFAR-10 example in C# on three listed machines, and on one.

    python3 benchmarks/lan.py DATA/cifar10-ci [--methods alone auto ad-psgd] [--checkout DIR]

The machines are network namespaces, so this needs Linux, root and iproute2. Steps are padded to
stand for separate machines, and the links are limited so that sending the model takes four steps.
That is the ratio of a model of 45 MB on gigabit Ethernet, with steps of 90 ms. The time runs from
the command until all machines have exited.

To measure another version of Dpwa, pass its folder as --checkout.
"""

from __future__ import annotations

import argparse
import contextlib
import re
import statistics
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from slow_link.network import Line, Network

MACHINES = 3
EPOCHS = 12
STEP_MILLISECONDS = 120
MODEL_BYTES = 4 * 62_006  # LeNet
STEPS_PER_MODEL = 4

LAUNCHER = "src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli.dll"
EXAMPLE = "examples/Cifar10/bin/Release/net10.0/Cifar10.dll"


class Row(NamedTuple):
    machines: int
    epochs: int
    method: str = "auto"


def train(row: Row, seed: int, data: Path, checkout: Path) -> tuple[float, float]:
    """Returns the test accuracy of the saved model in per cent, and the seconds of the run."""
    command = [
        *("dotnet", f"{checkout / LAUNCHER}", "run", "--no-pin", "--"),
        *("dotnet", f"{checkout / EXAMPLE}", "--data", f"{data}", "--threads", "1"),
        *("--epochs", f"{row.epochs}", "--seed", f"{seed}", "--step-time", f"{STEP_MILLISECONDS}"),
    ]
    rate = MODEL_BYTES / (STEPS_PER_MODEL * STEP_MILLISECONDS / 1000)
    with contextlib.ExitStack() as stack:
        network = Network(stack, [Line.symmetric(rate, ping=0.0002)] * row.machines)
        config = f"method: {row.method}\nworkers:\n"
        for number, machine in enumerate(network.machines, 1):
            config += f"- {{name: w{number}, host: {machine.address}, port: 23700}}\n"

        log = stack.enter_context(tempfile.TemporaryFile("a+"))
        began = time.monotonic()
        processes = []
        for machine in network.machines:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            (folder / "dpwa.yaml").write_text(config)
            process = subprocess.Popen(
                machine.command(*command), cwd=folder, stdout=log, stderr=log
            )
            stack.callback(process.kill)
            processes.append(process)
        codes = [process.wait() for process in processes]
        seconds = time.monotonic() - began
        log.seek(0)
        output = log.read()

    accuracies = re.findall(r"saved the merged model .*test accuracy ([\d.]+)", output)
    if any(codes) or len(accuracies) != 1:
        raise SystemExit(f"The run did not save one model (exit codes {codes}):\n{output}")
    return float(accuracies[0]), seconds


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("data", type=Path)
    parser.add_argument("--methods", nargs="+", default=["alone", "auto", "ad-psgd"])
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--checkout", type=Path, default=Path(__file__).parents[1])
    options = parser.parse_args()
    checkout = options.checkout.resolve()
    for project in ("src/Dpwa.Cli", "examples/Cifar10"):
        build = ["dotnet", "build", "-c", "Release", "-v", "quiet", project]
        subprocess.run(build, cwd=checkout, check=True)

    rows = {}
    for method in options.methods:
        if method == "alone":
            rows["One machine"] = Row(1, EPOCHS)
            rows["One machine, a third of the epochs"] = Row(1, EPOCHS // MACHINES)
        else:
            rows[f"Three machines, `{method}`"] = Row(MACHINES, EPOCHS, method)

    print("| | Test accuracy | Range | Time |\n|---|--:|--:|--:|")
    for name, row in rows.items():
        runs = [train(row, seed, options.data.resolve(), checkout) for seed in range(options.seeds)]
        accuracies, seconds = zip(*runs)
        print(
            f"| {name} | {statistics.median(accuracies):.1f} % | "
            f"{min(accuracies):.1f} to {max(accuracies):.1f} | "
            f"{statistics.median(seconds):.0f} s |",
            flush=True,
        )


if __name__ == "__main__":
    main()
