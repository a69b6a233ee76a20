"""Runs the commands of docs/tutorials/fine-tuning.md with real processes.

It prints the accuracy and the time of each run.

    python benchmarks/spot/tutorial.py DATA alone preempted
    python benchmarks/spot/tutorial.py DATA alone three ddp --lora

The first command follows the tutorial as written, in 40 minutes. The second compares an undisturbed
run with DDP. Other options, such as --lora, go to finetune.py.

Each machine is a network namespace behind NAT, with 20 Mbit/s up and 100 Mbit/s down. DDP's
machines have the same upload, but no NAT. A pass is padded to 3 ms per token (padded.py), so that
three workers fit on two cores. The time runs from the command until all machines have exited. It
needs root, iproute2, nftables, the command dpwa, and the packages of examples/pytorch/finetune.py.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from fleet import new_folder
from network import RELAY, Internet

ROOT = Path(__file__).resolve().parents[2]
WORKERS = 3
UPLOAD = 20
DOWNLOAD = 100
SECONDS_PER_TOKEN = 0.003
PREEMPTED_AT = 0.4


def block(text: str, language: str = "sh") -> str:
    """Returns the first code block of the tutorial that contains a text."""
    command = [ROOT / "tests/block.sh", "docs/tutorials/fine-tuning.md", language, text]
    return subprocess.check_output(command, text=True).replace("relay.example.com", RELAY)


class Machine:
    """Runs commands in a new folder with the files that the tutorial tells you to copy."""

    def __init__(
        self,
        internet: Internet,
        folder: Path,
        commands: str,
        namespace: str | None = None,
        **variables: str,
    ) -> None:
        self.folder = new_folder(folder)
        self.namespace = namespace or internet.add_machine(rates=(UPLOAD, DOWNLOAD))
        for file in ROOT / "examples/pytorch/finetune.py", *folder.parent.glob("relay/token.txt"):
            shutil.copy(file, folder)
        (folder / "export.py").write_text(block("load_weights", "python"))
        variables |= {
            "XDG_DATA_HOME": str(folder / "data"),
            "HF_HOME": str(folder / "cache"),
            "HF_HUB_OFFLINE": "1",
            "OMP_NUM_THREADS": "1",
        }
        self.process = internet.start(
            self.namespace, ["sh", "-ec", commands], folder, folder / "output", variables
        )

    @property
    def output(self) -> str:
        return (self.folder / "output").read_text()

    def wait(self) -> None:
        if self.process.wait():
            sys.exit(f"A command has failed. See {self.folder}/output.")

    def wait_until(self, condition: Callable[[], object]) -> None:
        while not condition():
            if self.process.poll() is not None:
                sys.exit(f"A command has ended too early. See {self.folder}/output.")
            time.sleep(0.5)


def steps_in(folder: Path) -> list[list[float]]:
    """Returns the lines that padded.py has written on all machines."""
    return [
        [*map(float, line.split())]
        for file in folder.glob("*/steps")
        for line in file.read_text().split("\n")[:-1]
    ]


def accuracy_of(machines: list[Machine]) -> str:
    return re.search(r"Test accuracy: (\S+)", "".join(machine.output for machine in machines))[1]


def start_alone(internet: Internet, folder: Path) -> list[Machine]:
    return [Machine(internet, folder / "machine", block("python finetune.py"))]


def start_ddp(internet: Internet, folder: Path) -> list[Machine]:
    servers = [internet.add_server(UPLOAD) for _ in range(WORKERS)]
    _, first_address = servers[0]
    variables = dict(
        LOCAL_RANK="0",
        WORLD_SIZE=str(WORKERS),
        MASTER_ADDR=first_address,
        MASTER_PORT="29500",
        GLOO_SOCKET_IFNAME="eth0",
        ACCELERATE_USE_CPU="1",
    )
    commands = block("python finetune.py")
    machines = []
    for rank, (namespace, _) in enumerate(servers):
        home = folder / f"machine{rank + 1}"
        machines.append(Machine(internet, home, commands, namespace, RANK=str(rank), **variables))
    return machines


def start_three(internet: Internet, folder: Path) -> list[Machine]:
    relay = Machine(internet, folder / "relay", block("dpwa relay"), internet.server)
    token = folder / "relay/token.txt"
    relay.wait_until(lambda: token.exists() and token.read_text())
    return [
        Machine(internet, folder / f"machine{rank + 1}", block("dpwa run"))
        for rank in range(WORKERS)
    ]


def start_preempted(internet: Internet, folder: Path) -> list[Machine]:
    machines = start_three(internet, folder)
    machines[0].wait_until(
        lambda: any(progress >= PREEMPTED_AT for progress, *_ in steps_in(folder))
    )
    (first,) = (machine for machine in machines if "runs w1" in machine.output)
    internet.take_away(first.namespace)
    machines.remove(first)
    return [*machines, Machine(internet, folder / "replacement", block("dpwa run"))]


RUNS = {"alone": start_alone, "three": start_three, "preempted": start_preempted, "ddp": start_ddp}


def check_pulled_model(internet: Internet, folder: Path) -> None:
    laptop = Machine(internet, folder / "laptop", block("dpwa pull") + block("python export.py"))
    laptop.wait()
    (saved,) = folder.glob("*/out/*.safetensors")
    if saved.read_bytes() != (laptop.folder / "intents" / saved.name).read_bytes():
        sys.exit(f"The pulled model differs from {saved}.")
    print(
        f"The pulled model equals the saved one, and has an accuracy of {accuracy_of([laptop])}.",
        flush=True,
    )


def measure(name: str, folder: Path) -> None:
    with contextlib.closing(Internet(folder)) as internet:
        began = time.monotonic()
        machines = RUNS[name](internet, folder)
        for machine in machines:
            machine.wait()
        _, samples, planned, real = map(sum, zip(*steps_in(folder)))
        print(
            f"{name}: accuracy {accuracy_of(machines)} after {time.monotonic() - began:.0f} s and "
            f"{samples:,.0f} samples. The passes overran their padding by "
            f"{real / planned - 1:.0%}.",
            flush=True,
        )
        if (folder / "relay").exists():
            check_pulled_model(internet, folder)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("data", type=Path, help="see ../README.md")
    parser.add_argument("runs", nargs="+", choices=RUNS)
    parser.add_argument(
        "--out", type=Path, help="a new folder for the logs; default: a temporary one"
    )
    options, passed_on = parser.parse_known_args()
    folder = new_folder(options.out)
    data = options.data.resolve()

    # The tutorial's `python` gets the padding, and the options for a machine that is offline.
    before = shlex.join(
        [sys.executable, str(ROOT / "benchmarks/spot/padded.py"), str(SECONDS_PER_TOKEN)]
    )
    after = shlex.join(
        ["--model", f"{data}/models/all-MiniLM-L6-v2", "--data", f"{data}/banking77", *passed_on]
    )
    (folder / "python").write_text(f'#!/bin/sh\nexec {before} "$@" {after}\n')
    (folder / "python").chmod(0o755)
    os.environ["PATH"] = f"{folder}:{os.environ['PATH']}"
    os.environ["PYTHON_EXEC"] = str(folder / "python")  # dpwa run prefers its own interpreter

    print(f"The logs are in {folder}.", flush=True)
    for name in options.runs:
        measure(name, folder / name)


if __name__ == "__main__":
    main()
