"""Runs the commands of docs/tutorials/fine-tuning.md with real processes, and prints the accuracy and the time of each run.

    python benchmarks/spot/tutorial.py DATA alone preempted            the tutorial as written; 40 minutes
    python benchmarks/spot/tutorial.py DATA alone three ddp --lora     undisturbed, beside DDP; other options go to finetune.py

Each machine is a network namespace behind NAT, with 20 Mbit/s up and 100 Mbit/s down. DDP's machines have the same upload, but no NAT. A
pass is padded to 3 ms per token (padded.py), so that three workers fit on two cores. The time runs from the command until all machines
have exited. It needs root, iproute2, nftables, the command dpwa, and the packages of examples/pytorch/finetune.py.
"""
import argparse
import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

from fleet import new_folder
from network import RELAY, Internet

ROOT = Path(__file__).resolve().parents[2]
WORKERS, UPLOAD, DOWNLOAD, SECONDS_PER_TOKEN, PREEMPTED_AT = 3, 20, 100, 0.003, 0.4


def block(text, language="sh"):
    """Returns the first code block of the tutorial that contains a text."""
    command = [ROOT / "tests/block.sh", "docs/tutorials/fine-tuning.md", language, text]
    return subprocess.check_output(command, text=True).replace("relay.example.com", RELAY)


class Machine:
    """Runs commands in a new folder with the files that the tutorial tells you to copy."""

    def __init__(self, internet, folder, commands, namespace=None, **variables):
        self.folder, self.namespace = new_folder(folder), namespace or internet.add_machine(rates=(UPLOAD, DOWNLOAD))
        for file in ROOT / "examples/pytorch/finetune.py", *folder.parent.glob("relay/token.txt"):
            shutil.copy(file, folder)
        (folder / "export.py").write_text(block("load_weights", "python"))
        variables |= {"XDG_DATA_HOME": str(folder / "data"), "HF_HOME": str(folder / "cache"), "HF_HUB_OFFLINE": "1", "OMP_NUM_THREADS": "1"}
        self.process = internet.start(self.namespace, ["sh", "-ec", commands], folder, folder / "output", variables)

    @property
    def output(self):
        return (self.folder / "output").read_text()

    def wait(self):
        if self.process.wait():
            sys.exit(f"A command has failed. See {self.folder}/output.")

    def wait_until(self, condition):
        while not condition():
            if self.process.poll() is not None:
                sys.exit(f"A command has ended too early. See {self.folder}/output.")
            time.sleep(0.5)


def steps_in(folder):
    return [[*map(float, line.split())] for file in folder.glob("*/steps") for line in file.read_text().split("\n")[:-1]]


def accuracy_of(machines):
    return re.search(r"Test accuracy: (\S+)", "".join(machine.output for machine in machines))[1]


def start_alone(internet, folder):
    return [Machine(internet, folder / "machine", block("python finetune.py"))]


def start_ddp(internet, folder):
    servers = [internet.add_server(UPLOAD) for _ in range(WORKERS)]
    return [Machine(internet, folder / f"machine{rank + 1}", block("python finetune.py"), namespace, RANK=str(rank), LOCAL_RANK="0",
                    WORLD_SIZE=str(WORKERS), MASTER_ADDR=servers[0][1], MASTER_PORT="29500", GLOO_SOCKET_IFNAME="eth0",
                    ACCELERATE_USE_CPU="1") for rank, (namespace, _) in enumerate(servers)]


def start_three(internet, folder):
    relay, token = Machine(internet, folder / "relay", block("dpwa relay"), internet.server), folder / "relay/token.txt"
    relay.wait_until(lambda: token.exists() and token.read_text())
    return [Machine(internet, folder / f"machine{rank + 1}", block("dpwa run")) for rank in range(WORKERS)]


def start_preempted(internet, folder):
    machines = start_three(internet, folder)
    machines[0].wait_until(lambda: any(progress >= PREEMPTED_AT for progress, *_ in steps_in(folder)))
    first, = (machine for machine in machines if "w1 started" in machine.output)
    internet.take_away(first.namespace)
    machines.remove(first)
    return [*machines, Machine(internet, folder / "replacement", block("dpwa run"))]


RUNS = {"alone": start_alone, "three": start_three, "preempted": start_preempted, "ddp": start_ddp}


def measure(name, folder):
    with contextlib.closing(Internet(folder)) as internet:
        began, machines = time.monotonic(), RUNS[name](internet, folder)
        for machine in machines:
            machine.wait()
        _, samples, planned, real = map(sum, zip(*steps_in(folder)))
        print(f"{name}: accuracy {accuracy_of(machines)} after {time.monotonic() - began:.0f} s and {samples:,.0f} samples. "
              f"The passes overran their padding by {real / planned - 1:.0%}.", flush=True)
        if (folder / "relay").exists():
            laptop = Machine(internet, folder / "laptop", block("dpwa pull") + block("python export.py"))
            laptop.wait()
            saved, = folder.glob("*/out/*.safetensors")
            if saved.read_bytes() != (laptop.folder / "intents" / saved.name).read_bytes():
                sys.exit(f"The pulled model differs from {saved}.")
            print(f"The pulled model equals the saved one, and has an accuracy of {accuracy_of([laptop])}.", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path, help="see ../README.md")
    parser.add_argument("runs", nargs="+", choices=RUNS)
    parser.add_argument("--out", type=Path, help="a new folder for the logs; default: a temporary one")
    options, passed_on = parser.parse_known_args()
    folder, data = new_folder(options.out), options.data.resolve()

    # The tutorial's `python` gets the padding, and the options for a machine that is offline.
    before = shlex.join([sys.executable, str(ROOT / "benchmarks/spot/padded.py"), str(SECONDS_PER_TOKEN)])
    after = shlex.join(["--model", f"{data}/models/all-MiniLM-L6-v2", "--data", f"{data}/banking77", *passed_on])
    (folder / "python").write_text(f'#!/bin/sh\nexec {before} "$@" {after}\n')
    (folder / "python").chmod(0o755)
    os.environ["PATH"] = f"{folder}:{os.environ['PATH']}"

    print(f"The logs are in {folder}.", flush=True)
    for name in options.runs:
        measure(name, folder / name)


if __name__ == "__main__":
    main()
