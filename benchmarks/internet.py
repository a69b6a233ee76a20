"""Trains a model of 20 MB on three machines with long and lossy lines, beside one process.

    python benchmarks/internet.py TEXT [--before PACKAGE] [--only ROW...]
    python benchmarks/internet.py TEXT --check

TEXT is a file such as Tiny Shakespeare's input.txt. The machines are behind NAT, and share a relay
that keeps the model. The rows "direct" have open ports, the same delay from worker to worker, and
no loss. PACKAGE is the folder of another version of the package dpwa, to compare with.

A row takes two to six minutes. The results are kept in internet/results.json, so delete its entries
to repeat them. --check makes a few fresh runs instead. It exits with 1 if they repeat more than 8 %
of their samples, if their model learns too little, or if no warning names heavy packet loss.

The machines are network namespaces, so this needs Linux, root and iproute2.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TypedDict

from slow_link.network import Line, Machine, Network

HERE = Path(__file__).resolve().parent / "internet"
RESULTS = HERE / "results.json"
WORKERS = 3
STEPS = 900
PORT = 23700
MBIT = 125_000
TIME_LIMIT = 900

CLOUD = Line(ping=0.001, up=1000 * MBIT, down=1000 * MBIT, queue=0.05)
NEAR = Line(ping=0, up=100 * MBIT, down=100 * MBIT, queue=0.1, is_behind_nat=True)
HOME = NEAR._replace(ping=0.04, up=20 * MBIT, queue=0.3)
FAR = NEAR._replace(ping=0.16, loss=0.001)
MOBILE = NEAR._replace(ping=0.08, up=10 * MBIT, down=10 * MBIT, queue=0.2, loss=0.01, jitter=0.02)

ROWS = {
    "1 ms": NEAR,
    "home": HOME,
    "home, direct": HOME._replace(is_behind_nat=False),
    "far": FAR,
    "far, without BBR": FAR._replace(forbids_bbr=True),
    "far, direct": FAR._replace(is_behind_nat=False, loss=0),
    "mobile": MOBILE,
}
ALONE = "One process"

MAX_REPEATED = 0.08
HEAVY_LOSS = FAR._replace(loss=0.02, forbids_bbr=True)


class Result(TypedDict):
    loss: float
    repeated: float  #: the steps beyond the plan, as a share of it
    line_used: float  #: the mean share of a worker's upload that is used while it trains
    saved_after: float  #: the seconds from the commands to the saved file
    ended_after: float  #: the same until all have exited, when the relay has the model too


def start(machine: Machine, folder: Path, package: Path | None, *command: str) -> subprocess.Popen:
    """Starts a program on a machine, in a new folder."""
    folder.mkdir()
    variables = {**os.environ, "XDG_DATA_HOME": f"{folder}/data", "OMP_NUM_THREADS": "1"}
    if package:
        variables["PYTHONPATH"] = f"{package.resolve()}"
    with open(folder / "log", "w") as log:
        line = machine.command(sys.executable, *command)
        return subprocess.Popen(line, cwd=folder, env=variables, stdout=log, stderr=log)


def start_relay(
    stack: contextlib.ExitStack, server: Machine, folder: Path, package: Path | None
) -> str:
    """Starts a relay that keeps the model, and returns its token."""
    arguments = ["-m", "dpwa", "token", "--workers", f"{WORKERS}", f"{server.address}:{PORT}"]
    start(server, folder / "token", package, *arguments).wait()
    words = (folder / "token" / "log").read_text().split()
    token = next(word for word in words if word.startswith("dpwa1-"))
    relay = start(server, folder / "relay", package, "-m", "dpwa", "relay", token, "--keep", "runs")
    stack.callback(relay.kill)
    return token


def join_command(token: str, machine: Machine, program: list[str]) -> list[str]:
    options = ["--no-pin", "--join", token, "--address", f"{machine.address}:{PORT}"]
    return ["-m", "dpwa", "run", *options, *program]


def train(row: str, text: Path, steps: int, package: Path | None = None) -> Result:
    """Makes one run. Its logs are kept if it fails."""
    folder = Path(tempfile.mkdtemp(prefix="dpwa-internet-"))
    program = [f"{HERE / 'train.py'}", f"{text.resolve()}", f"{steps}"]
    line = ROWS.get(row, NEAR)
    with contextlib.ExitStack() as stack:
        lines = [CLOUD._replace(forbids_bbr=line.forbids_bbr), *[line] * WORKERS]
        server, *machines = Network(stack, lines).machines
        if row == ALONE:
            commands = [[*program, "--alone"]]
        else:
            token = start_relay(stack, server, folder, package)
            commands = [join_command(token, machine, program) for machine in machines]

        began = time.monotonic()
        workers = {folder / f"machine{i + 1}": machines[i] for i in range(len(commands))}
        processes = []
        for (home, machine), command in zip(workers.items(), commands):
            processes.append(start(machine, home, package, *command))
            stack.callback(processes[-1].kill)
        codes = [process.wait(TIME_LIMIT) for process in processes]
        ended_after = time.monotonic() - began

    reports = [json.loads(file.read_text()) for file in folder.glob("*/result.json")]
    if any(codes) or len(reports) != 1:
        sys.exit(f"'{row}' has saved {len(reports)} models, with the exit codes {codes}: {folder}")
    step_times = {machine: read_step_times(home) for home, machine in workers.items()}
    shutil.rmtree(folder)
    return Result(
        loss=reports[0]["loss"],
        repeated=sum(map(len, step_times.values())) / steps - 1,
        line_used=sum(line_used(*worker) for worker in step_times.items()) / len(workers),
        saved_after=reports[0]["saved_at"] - began,
        ended_after=ended_after,
    )


def read_step_times(home: Path) -> list[float]:
    return [float(line) for line in (home / "steps").read_text().split()]


def line_used(machine: Machine, step_times: list[float]) -> float:
    """Returns the share of a machine's upload that was used between its first and last step."""
    first, last = step_times[0], step_times[-1]
    sent = sum(size for when, size in machine.sent if first <= when <= last)
    return sent / (last - first) / machine.line.up


def cells(versions: list[Result]) -> list[str]:
    """Returns the figures of a row. Those of two versions are joined by an arrow."""
    columns = [
        [f"{result['loss']:.3f}" for result in versions],
        [f"{100 * result['repeated']:.0f} %" for result in versions],
        [f"{100 * result['line_used']:.0f} %" for result in versions],
        [f"{result['saved_after']:.0f} s" for result in versions],
        [f"{result['ended_after']:.0f} s" for result in versions],
    ]
    return [" → ".join(column) for column in columns]


def print_table(options: argparse.Namespace) -> None:
    results = json.loads(RESULTS.read_text()) if RESULTS.exists() else {}
    print("| Lines | Loss | Repeated samples | Upload used | Until the file | Until the exit |")
    print("|---|--:|--:|--:|--:|--:|")
    for row in options.only:
        packages = {"before": options.before, "after": None} if row != ALONE else {"after": None}
        known = results.setdefault(row, {})
        for version, package in packages.items():
            if version not in known and (package or version == "after"):
                known[version] = train(row, options.text, STEPS, package)
                RESULTS.write_text(json.dumps(results, indent=1) + "\n")
        versions = [known[version] for version in packages if version in known]
        print(f"| {row} | {' | '.join(cells(versions))} |", flush=True)


def warning_beside_lossy_peers(text: Path) -> str:
    """Returns the warning about the network on a machine whose own line is good, if it gets one."""
    program = [f"{HERE / 'train.py'}", f"{text.resolve()}", f"{STEPS}"]
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        lines = [CLOUD._replace(forbids_bbr=True), HOME, HEAVY_LOSS, HEAVY_LOSS]
        server, *machines = Network(stack, lines).machines
        token = start_relay(stack, server, folder, package=None)
        processes = []
        for machine in machines:
            command = join_command(token, machine, program)
            processes.append(start(machine, folder / machine.address, None, *command))
            stack.callback(processes[-1].wait)
            stack.callback(processes[-1].kill)

        while processes[0].poll() is None:
            for line in (folder / machines[0].address / "log").read_text().splitlines():
                if "learn little from each other" in line:
                    return line
            time.sleep(1)
    return "none"


def check(text: Path) -> bool:
    """Returns whether runs on far lines read each sample about once, learn, and warn."""
    reference = train("1 ms", text, STEPS)
    print("1 ms:", ", ".join(cells([reference])))
    isolated = train(ALONE, text, STEPS // WORKERS)
    print("One worker's steps alone:", ", ".join(cells([isolated])))

    # Without BBR, most of the line stays idle, and a run may keep only half of the gain.
    gain = isolated["loss"] - reference["loss"]
    limits = {"far": 1.05 * reference["loss"], "far, without BBR": isolated["loss"] - 0.4 * gain}
    has_passed = True
    for row, max_loss in limits.items():
        result = train(row, text, STEPS)
        is_good = result["repeated"] <= MAX_REPEATED and result["loss"] <= max_loss
        print(f"{row}:", ", ".join(cells([result])), "" if is_good else "FAILED")
        has_passed &= is_good

    warning = warning_beside_lossy_peers(text)
    names_loss = "Packet loss" in warning
    print("The warning beside lossy peers:", warning, "" if names_loss else "FAILED")
    return has_passed and names_loss


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("text", type=Path)
    parser.add_argument("--before", type=Path, metavar="PACKAGE")
    rows = [ALONE, *ROWS]
    parser.add_argument("--only", nargs="+", choices=rows, default=rows, metavar="ROW")
    parser.add_argument("--check", action="store_true")
    options = parser.parse_args()
    if options.check:
        sys.exit(0 if check(options.text) else 1)
    print_table(options)


if __name__ == "__main__":
    main()
