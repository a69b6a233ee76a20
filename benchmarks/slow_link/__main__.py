"""Compares Dpwa with PyTorch's own methods on slow links: validation loss against wall time, with real processes and real TCP.

    python3 benchmarks/slow_link --data FOLDER [--only REGEX] [--jobs 1] [--again] [--smoke STEPS]
    python3 benchmarks/slow_link --plot

Four workers train nanoGPT's model for a CPU (0.8 M parameters, batches of 12 × 64 characters) on Tiny Shakespeare, which is FOLDER's
input.txt. Each machine is a network namespace with 268 kbit/s in each direction and 10 ms of latency, so sending the float32 model takes
128 steps. Every method trains for the time of 600 steps, and has a small grid of settings (settings.py). The clock runs from the
command to the saved file. The speed-up is the time that one worker needs for the same loss, divided by that. DDP also runs on loopback, as
the limit. The curves show the first worker's own model, with one seed, on a fixed quarter of the validation set.

A forward and backward pass takes about 0.1 s, and is padded with sleep to 0.75 s, so that all workers fit on two cores. The optimizer and
all communication come on top of that. DDP therefore cannot overlap its all-reduce with the backward pass, which could save it up to two
thirds of a step per update. A run whose padded steps overran by more than 10 % on average is repeated, and marked until that succeeds.

Only the runs that results.json lacks are made, and then all are printed as a table. Requires Linux, root, iproute2, util-linux,
PyTorch 2.6 or later and, for its own runs, the package dpwa. The host's own network is not affected.
"""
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
from network import DEVICE, Network
from settings import BATCH, BYTES_PER_SECOND, CROSSING, LATENCY, LONGEST_STEP, RUNS, STEP, WORKERS

HERE = Path(__file__).resolve().parent
RESULTS, PLOT = HERE / "results.json", HERE.parents[1] / "docs" / "images" / "slow-link.svg"
PORT, ATTEMPTS = 23700, 3
interrupted = threading.Event()


def launch(stack, run, network, folder, text):
    """Starts the run on each machine, and returns the processes. Each machine has its own working directory, with a log."""
    train, processes, token = [sys.executable, HERE / "train.py", json.dumps(run), folder, text], [], None
    search_path = os.pathsep.join(os.path.abspath(path) for path in os.environ.get("PYTHONPATH", "").split(os.pathsep) if path)
    for i, machine in enumerate(network.machines):
        (home := folder / f"machine{i + 1}").mkdir()
        variables = {**os.environ, "PYTHONPATH": search_path, "OMP_NUM_THREADS": "1", "XDG_DATA_HOME": str(home)}
        if run.method == "dpwa":
            role = ["--join", token] if token else ["--invite", "--workers", WORKERS]
            command = [sys.executable, "-m", "dpwa", "run", "--no-pin", *role, "--address", f"{machine.address}:{PORT}", "--", *train]
        elif run.method == "unlimited":
            command, machine, variables = train, network.machines[0], {**variables, "RANK": str(i), "GLOO_SOCKET_IFNAME": "lo"}
        else:
            command, variables = train, {**variables, "RANK": str(i), "GLOO_SOCKET_IFNAME": DEVICE}
        with open(home / "log", "w") as log:
            # Linux divides the CPU among sessions, so the workers of one session would together get a single share.
            processes.append(subprocess.Popen(machine.command(*command), cwd=home, env=variables, stdout=log, stderr=log,
                                              start_new_session=True))
        stack.callback(processes[-1].wait)
        stack.callback(processes[-1].kill)
        while run.method == "dpwa" and not token:
            if processes[0].poll() is not None:
                raise RuntimeError(f"`dpwa run` printed no token. See {home / 'log'}.")
            time.sleep(0.2)
            token = next(iter(re.findall(r"(dpwa1-\S+) ", (home / "log").read_text())), None)
    return processes


def measure(run, text):
    """Makes a run, and returns its entry for results.json.

    "start" is the seconds from the command to the first step of any worker, and the other times count from that step. "joined" is the
    mean time of the workers' first steps, and "ended" is that of the saved file.
    """
    machines = 1 if run.method == "alone" else WORKERS
    folder, deadline = Path(tempfile.mkdtemp(prefix="slow-link-")), time.monotonic() + (2 * run.budget + 20 * CROSSING) * STEP
    print(f"{run.name}: started, with logs in {folder}", file=sys.stderr)
    with contextlib.ExitStack() as stack:
        network = Network(stack, [run.layout == "NAT" and i > 0 for i in range(machines)], BYTES_PER_SECOND, LATENCY)
        launched = time.monotonic()
        processes = launch(stack, run, network, folder, text)
        while (codes := {process.poll() for process in processes}) != {0}:
            if codes - {0, None} or time.monotonic() > deadline:
                raise RuntimeError(f"A worker has failed or timed out (exit codes: {codes}). See the logs in {folder}.")
            if interrupted.wait(1):
                raise KeyboardInterrupt
    workers = [json.loads(path.read_text()) for path in sorted(folder.glob("*.json"))]
    print((folder / "machine1" / "log").read_text(), end="", file=sys.stderr)
    shutil.rmtree(folder)
    started, ended = workers[0]["started"], workers[0]["ended"]
    trained, joined = max(worker["trained"] for worker in workers), sum(worker["first_step"] for worker in workers) / len(workers)
    sent = [(when - started, size) for when, size in network.sent]
    return {"start": round(started - launched, 1), "joined": round(joined - started, 1),
            "trained": round(trained, 1), "ended": round(ended, 1), "step": round(max(worker["step"] for worker in workers), 3),
            "updates": workers[0]["updates"], "samples": BATCH * sum(worker["steps"] for worker in workers),
            "bytes_in_training": sum(size for when, size in sent if 0 < when <= trained),
            "bytes_in_merge": sum(size for when, size in sent if trained < when <= ended), "curve": workers[0]["curve"]}


def complete(run, options):
    """Makes a run and saves its result. Returns False if that fails, so that the other runs continue."""
    try:
        for _ in range(ATTEMPTS):
            result = measure(run._replace(budget=options.smoke or run.budget), options.data.resolve() / "input.txt")
            print(f"{run.name}: {json.dumps(result)}", file=sys.stderr)
            if options.smoke:
                return True
            save(run, result)
            if result["step"] <= LONGEST_STEP:
                return True
        raise RuntimeError(f"The steps overran in {ATTEMPTS} attempts. Use fewer --jobs, or wait until the machine is idle.")
    except RuntimeError as error:
        print(f"{run.name}: {error}", file=sys.stderr)
        return False


def save(run, result):
    with open(RESULTS, "r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        results = {**json.load(file), run.name: result}
        file.seek(0)
        file.write("{\n" + ",\n".join(f"{json.dumps(name)}: {json.dumps(results[name])}" for name in sorted(results)) + "\n}\n")
        file.truncate()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--data", type=Path, help="the folder with Tiny Shakespeare; without it, no runs are made")
    parser.add_argument("--only", default="", help="a regular expression for the names of the runs to make, such as dpwa")
    parser.add_argument("--jobs", type=int, default=1, help="simultaneous runs; each needs up to 0.6 cores")
    parser.add_argument("--again", action="store_true", help="also repeat the runs that have a result")
    parser.add_argument("--smoke", type=int, metavar="STEPS", help="try the runs with this budget, and save nothing")
    parser.add_argument("--plot", action="store_true", help="draw docs/images/slow-link.svg")
    options = parser.parse_args()
    saved = {} if options.again or options.smoke else json.loads(RESULTS.read_text())
    done = {name for name, result in saved.items() if result["step"] <= LONGEST_STEP}
    runs = [run for run in RUNS if options.data and re.search(options.only, run.name) and run.name not in done]
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: interrupted.set())
    with ThreadPoolExecutor(options.jobs) as pool:
        succeeded = list(pool.map(lambda run: not interrupted.is_set() and complete(run, options), runs))
    saved = json.loads(RESULTS.read_text())
    results = {run: saved[run.name] for run in RUNS if run.name in saved}
    print(report.table(results))
    if options.plot:
        report.draw(results, PLOT)
    return all(succeeded)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
