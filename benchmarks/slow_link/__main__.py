"""Compares Dpwa with PyTorch's own methods on slow links.

It measures the validation loss against wall time, with real processes and real TCP.

    python3 benchmarks/slow_link --data FOLDER [--only REGEX] [--jobs 1] [--again] [--smoke STEPS]
    python3 benchmarks/slow_link --plot

Four workers train nanoGPT's model for a CPU (0.8 M parameters, batches of 12 × 64 characters) on
Tiny Shakespeare, which is FOLDER's input.txt. Each machine is a network namespace with 268 kbit/s
in each direction and 10 ms of latency, so sending the float32 model takes 128 steps. Every method
trains for the time of 600 steps, and has a small grid of settings (settings.py). The clock runs
from the command to the saved file. The speed-up is the time that one worker needs for the same
loss, divided by that. DDP also runs on loopback, as the limit. The curves show the first worker's
own model, with one seed, on a fixed quarter of the validation set.

A forward and backward pass takes about 0.1 s, and is padded with sleep to 0.75 s, so that all
workers fit on two cores. The optimizer and all communication come on top of that. DDP therefore
cannot overlap its all-reduce with the backward pass, which could save it up to two thirds of a step
per update. A run whose padded steps overran by more than 10 % on average is repeated, and marked
until that succeeds.

Only the runs that results.json lacks are made, and then all are printed as a table. Requires Linux,
root, iproute2, util-linux, PyTorch 2.6 or later and, for its own runs, the package dpwa. The host's
own network is not affected.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import report
from network import DEVICE, Line, Machine, Network
from settings import (
    BATCH,
    BYTES_PER_SECOND,
    CROSSING,
    LATENCY,
    LONGEST_STEP,
    RUNS,
    STEP,
    WORKERS,
    Result,
    Run,
)

HERE = Path(__file__).resolve().parent
RESULTS = HERE / "results.json"
PLOT = HERE.parents[1] / "docs" / "images" / "slow-link.svg"
PORT = 23700
ATTEMPTS = 3
interrupted = threading.Event()


def start_process(
    stack: contextlib.ExitStack, machine: Machine, command: list[str], home: Path, **variables: str
) -> subprocess.Popen:
    """Starts a command on a machine. It gets a new working directory, with a log."""
    home.mkdir()
    paths = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    environment = {
        **os.environ,
        "PYTHONPATH": os.pathsep.join(os.path.abspath(path) for path in paths if path),
        "OMP_NUM_THREADS": "1",
        "XDG_DATA_HOME": str(home),
        **variables,
    }
    with open(home / "log", "w") as log:
        # Linux divides the CPU among sessions, so the workers of one session would together get a
        # single share.
        process = subprocess.Popen(
            machine.command(*command),
            cwd=home,
            env=environment,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def await_token(process: subprocess.Popen, log: Path) -> str:
    while process.poll() is None:
        time.sleep(0.2)
        if match := re.search(r"(dpwa1-\S+) ", log.read_text()):
            return match[1]
    raise RuntimeError(f"`dpwa run` printed no token. See {log}.")


def launch_dpwa(
    stack: contextlib.ExitStack, network: Network, train: list[str], folder: Path
) -> list[subprocess.Popen]:
    """Starts `dpwa run` on each machine. The first one invites the others."""
    processes = []
    role = ["--invite", "--workers", str(WORKERS)]
    for rank, machine in enumerate(network.machines):
        home = folder / f"machine{rank + 1}"
        options = ["--no-pin", *role, "--address", f"{machine.address}:{PORT}"]
        command = [sys.executable, "-m", "dpwa", "run", *options, "--", *train]
        processes.append(start_process(stack, machine, command, home))
        if rank == 0:
            role = ["--join", await_token(processes[0], home / "log")]
    return processes


def launch(
    stack: contextlib.ExitStack, run: Run, network: Network, folder: Path, text: Path
) -> list[subprocess.Popen]:
    """Starts the workers of a run, and returns their processes."""
    train = [sys.executable, str(HERE / "train.py"), json.dumps(run), str(folder), str(text)]
    if run.method == "dpwa":
        return launch_dpwa(stack, network, train, folder)

    machines = network.machines
    device = DEVICE
    if run.method == "unlimited":
        machines = [machines[0]] * len(machines)
        device = "lo"

    processes = []
    for rank, machine in enumerate(machines):
        home = folder / f"machine{rank + 1}"
        variables = {"RANK": str(rank), "GLOO_SOCKET_IFNAME": device}
        processes.append(start_process(stack, machine, train, home, **variables))
    return processes


def await_success(processes: list[subprocess.Popen], deadline: float, folder: Path) -> None:
    while True:
        codes = {process.poll() for process in processes}
        if codes == {0}:
            return
        failures = codes - {0, None}
        if failures or time.monotonic() > deadline:
            raise RuntimeError(
                f"A worker has failed or timed out (exit codes: {codes}). See the logs in {folder}."
            )
        if interrupted.wait(1):
            raise KeyboardInterrupt


def summarize(folder: Path, network: Network, launched: float) -> Result:
    """Combines the reports that the workers have written with the traffic of the network."""
    workers = [json.loads(path.read_text()) for path in sorted(folder.glob("*.json"))]
    started = workers[0]["started"]
    ended = workers[0]["ended"]
    trained = max(worker["trained"] for worker in workers)
    joined = sum(worker["first_step"] for worker in workers) / len(workers)
    sent = [(when - started, size) for machine in network.machines for when, size in machine.sent]
    return Result(
        start=round(started - launched, 1),
        joined=round(joined - started, 1),
        trained=round(trained, 1),
        ended=round(ended, 1),
        step=round(max(worker["step"] for worker in workers), 3),
        updates=workers[0]["updates"],
        samples=BATCH * sum(worker["steps"] for worker in workers),
        bytes_in_training=sum(size for when, size in sent if 0 < when <= trained),
        bytes_in_merge=sum(size for when, size in sent if trained < when <= ended),
        curve=workers[0]["curve"],
    )


def measure(run: Run, text: Path) -> Result:
    """Makes a run on a new network. Its logs are kept only if it fails."""
    machines = 1 if run.method == "alone" else WORKERS
    behind_nat = [run.layout == "NAT" and rank > 0 for rank in range(machines)]
    folder = Path(tempfile.mkdtemp(prefix="slow-link-"))
    deadline = time.monotonic() + (2 * run.budget + 20 * CROSSING) * STEP
    print(f"{run.name}: started, with logs in {folder}", file=sys.stderr)
    with contextlib.ExitStack() as stack:
        lines = [Line.symmetric(BYTES_PER_SECOND, LATENCY, is_hidden) for is_hidden in behind_nat]
        network = Network(stack, lines)
        launched = time.monotonic()
        processes = launch(stack, run, network, folder, text)
        await_success(processes, deadline, folder)

    result = summarize(folder, network, launched)
    print((folder / "machine1" / "log").read_text(), end="", file=sys.stderr)
    shutil.rmtree(folder)
    return result


def complete(run: Run, options: argparse.Namespace) -> bool:
    """Makes a run and saves its result.

    Returns False if that fails, so that the other runs continue.
    """
    if interrupted.is_set():
        return False
    text = options.data.resolve() / "input.txt"
    try:
        for _ in range(ATTEMPTS):
            result = measure(run._replace(budget=options.smoke or run.budget), text)
            print(f"{run.name}: {json.dumps(result)}", file=sys.stderr)
            if options.smoke:
                return True
            save(run, result)
            if result["step"] <= LONGEST_STEP:
                return True
        raise RuntimeError(
            f"The steps overran in {ATTEMPTS} attempts. Use fewer --jobs, or wait until the "
            "machine is idle."
        )
    except RuntimeError as error:
        print(f"{run.name}: {error}", file=sys.stderr)
        return False


def save(run: Run, result: Result) -> None:
    with open(RESULTS, "r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        results = {**json.load(file), run.name: result}
        lines = [f"{json.dumps(name)}: {json.dumps(results[name])}" for name in sorted(results)]
        file.seek(0)
        file.write("{\n" + ",\n".join(lines) + "\n}\n")
        file.truncate()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--data", type=Path, help="the folder with Tiny Shakespeare; without it, no runs are made"
    )
    parser.add_argument(
        "--only",
        default="",
        help="a regular expression for the names of the runs to make, such as dpwa",
    )
    parser.add_argument(
        "--jobs", type=int, default=1, help="simultaneous runs; each needs up to 0.6 cores"
    )
    parser.add_argument(
        "--again", action="store_true", help="also repeat the runs that have a result"
    )
    parser.add_argument(
        "--smoke", type=int, metavar="STEPS", help="try the runs with this budget, and save nothing"
    )
    parser.add_argument("--plot", action="store_true", help="draw docs/images/slow-link.svg")
    return parser.parse_args()


def choose_runs(options: argparse.Namespace) -> list[Run]:
    if not options.data:
        return []
    runs = [run for run in RUNS if re.search(options.only, run.name)]
    if options.again or options.smoke:
        return runs
    saved = json.loads(RESULTS.read_text())
    done = {name for name, result in saved.items() if result["step"] <= LONGEST_STEP}
    return [run for run in runs if run.name not in done]


def main() -> bool:
    options = parse_options()
    runs = choose_runs(options)

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: interrupted.set())
    with ThreadPoolExecutor(options.jobs) as pool:
        succeeded = list(pool.map(lambda run: complete(run, options), runs))
    saved = json.loads(RESULTS.read_text())
    results = {run: saved[run.name] for run in RUNS if run.name in saved}
    print(report.table(results))
    if options.plot:
        report.draw(results, PLOT)
    return all(succeeded)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
