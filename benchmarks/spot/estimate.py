"""Compares what `dpwa run --estimate` predicts with real runs of unchanged programs.

    python benchmarks/spot/estimate.py DATA [PROGRAM ...] [--workers 3] [--route throughRelay]
                                            [--max-upload MBIT] [--alone]

The programs take about three minutes each:

    lora       a LoRA of MiniLM with the Trainer, an accumulation and evaluations (estimated.py)
    template   a perceptron in a script of Accelerate's template (estimated.py)
    csharp     the example Cifar10, which must have been built

Each machine is a network namespace, and the steps are padded with sleep, so that all machines fit
on two cores. The time runs from the commands until all machines have exited. The upload is what
their network interfaces have sent, with the headers of TCP and TLS. With --alone, the program also
runs on one machine. It needs root, iproute2, nftables, and the packages of
examples/pytorch/finetune.py.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import subprocess
import sys
import time
from pathlib import Path

from fleet import DPWA, new_folder
from network import RELAY, Internet

HERE = Path(__file__).resolve().parent
CIFAR10 = HERE.parents[1] / "examples/Cifar10/bin/Release/net10.0/Cifar10.dll"
PROGRAMS = ["lora", "template", "csharp"]
ROUTES = ["throughRelay", "directWithRelay", "throughFirstMachine"]
TOKEN_PREFIX = "dpwa1-"


def command_of(program: str, data: Path) -> list[str]:
    if program != "csharp":
        return [sys.executable, str(HERE / "estimated.py"), program, str(data)]
    length = ["--batch-size", "32", "--epochs", "6", "--step-time", "250"]
    return ["dotnet", str(CIFAR10), "--data", str(data / "cifar10-ci"), *length]


def variables_of(folder: Path) -> dict[str, str]:
    home = {"XDG_DATA_HOME": str(folder / "data"), "HF_HOME": str(folder / "cache")}
    return {**home, "HF_HUB_OFFLINE": "1", "OMP_NUM_THREADS": "1"}


def output_of(command: list[str], folder: Path) -> str:
    variables = {**os.environ, **variables_of(new_folder(folder))}
    return subprocess.check_output(command, cwd=folder, env=variables, text=True)


def bytes_sent(namespace: str) -> int:
    counter = "/sys/class/net/eth0/statistics/tx_bytes"
    return int(subprocess.check_output(["ip", "netns", "exec", namespace, "cat", counter]))


class Run:
    """The machines of a real run. Its first one is reachable if it invites the others."""

    def __init__(self, internet: Internet, folder: Path, options: argparse.Namespace) -> None:
        self.machines: list[str] = []
        self._internet = internet
        self._folder = folder
        self._options = options
        self._processes: list[subprocess.Popen] = []

    def start_relay(self) -> str:
        """Returns the token."""
        create = [*DPWA, "token", "--workers", str(self._options.workers), RELAY]
        token = output_of(create, self._folder / "token").strip()
        self._start(self._internet.server, "relay", [*DPWA, "relay", token, "--keep", "runs"])
        self._wait_for_word("relay", "listens")
        return token

    def invite(self, arguments: list[str]) -> str:
        """Starts the first machine, and returns the token."""
        workers = str(self._options.workers)
        self.add_machine(["--invite", "--workers", workers, *arguments], is_reachable=True)
        return self._wait_for_word("machine1", TOKEN_PREFIX)

    def add_machine(self, arguments: list[str], is_reachable: bool) -> None:
        if is_reachable:
            namespace, _ = self._internet.add_server(upload=1000)
        else:
            namespace = self._internet.add_machine()
        self.machines.append(namespace)
        name = f"machine{len(self.machines)}"
        self._processes.append(self._start(namespace, name, [*DPWA, "run", *arguments]))

    def wait(self) -> None:
        if any([process.wait() for process in self._processes]):
            sys.exit(f"A machine has failed. See {self._folder}.")

    def _start(self, namespace: str, name: str, command: list[str]) -> subprocess.Popen:
        home = new_folder(self._folder / name)
        return self._internet.start(namespace, command, home, home / "output", variables_of(home))

    def _wait_for_word(self, name: str, prefix: str) -> str:
        while True:
            words = (self._folder / name / "output").read_text().split()
            if found := [word for word in words if word.startswith(prefix)]:
                return found[0]
            time.sleep(0.1)


def measure(arguments: list[str], folder: Path, options: argparse.Namespace) -> list[float]:
    """Returns the seconds of a real run, and the bytes from its machines and from its relay."""
    with contextlib.closing(Internet(folder)) as internet:
        run = Run(internet, folder, options)
        has_relay = options.route != "throughFirstMachine"
        token = run.start_relay() if has_relay else run.invite(arguments)
        began = time.monotonic()
        while len(run.machines) < options.workers:
            run.add_machine(["--join", token, *arguments], options.route == "directWithRelay")
        run.wait()
        seconds = time.monotonic() - began
        return [seconds, sum(map(bytes_sent, run.machines)), bytes_sent(internet.server)]


def compare(program: str, folder: Path, options: argparse.Namespace) -> None:
    command = command_of(program, options.data.resolve())
    limit = ["--max-upload", options.max_upload] if options.max_upload else []
    arguments = ["--no-pin", *limit, "--", *command]
    planned = ["--estimate", "--json", "--workers", str(options.workers)]
    if options.route == "throughFirstMachine":
        planned.append("--invite")
    estimate = json.loads(output_of([*DPWA, "run", *planned, *arguments], folder / "trial"))
    (folder / "estimate.json").write_text(json.dumps(estimate, indent=2))
    (route,) = (route for route in estimate["routes"] if route["route"] == options.route)

    seconds, from_machines, from_relay = measure(arguments, folder, options)
    print_row(program, "Seconds", route["seconds"]["total"], seconds)
    print_row(
        program, "MB from the machines", route["bytes"]["machines"] / 1e6, from_machines / 1e6
    )
    if options.route == "throughRelay":
        print_row(program, "MB from the relay", route["bytes"]["relay"] / 1e6, from_relay / 1e6)
    if options.alone:
        began = time.monotonic()
        output_of(command, folder / "alone")
        seconds = time.monotonic() - began
        print_row(program, "Seconds on one machine", estimate["alone"]["seconds"]["total"], seconds)


def print_row(program: str, name: str, estimated: float, measured: float) -> None:
    ratio = estimated / measured
    print(f"| {program} | {name} | {estimated:.0f} | {measured:.0f} | {ratio:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("data", type=Path, help="see ../README.md")
    parser.add_argument("programs", nargs="*", default=PROGRAMS, metavar="PROGRAM")
    parser.add_argument("--workers", type=int, default=3)
    parser.add_argument("--route", choices=ROUTES, default=ROUTES[0])
    parser.add_argument("--max-upload", help="the link of each machine, in Mbit/s")
    parser.add_argument("--alone", action="store_true", help="also time one machine")
    options = parser.parse_args()

    folder = new_folder()
    print(f"The logs are in {folder}.\n\n| | | Estimate | Run | Ratio |\n|---|---|--:|--:|--:|")
    for program in options.programs:
        compare(program, folder / program, options)


if __name__ == "__main__":
    main()
