#!/usr/bin/env python3
"""Compares the speed of an exchange in the working tree with that in an earlier commit.

Two processes, each pinned to a core, exchange a model over TCP, TLS and shared memory (swap/Program.cs). The table shows the median
ratio new / old, followed by both medians in milliseconds. The two versions alternate every few steps, because a machine's speed
drifts, and are restarted for each run. Times are comparable only if each exchange sends the whole model, so the last column counts
the measurements in which both did. Requires Linux and two idle cores.

    python3 benchmarks/against.py HEAD~1
"""
import argparse
import os
import secrets
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from subprocess import PIPE

ROOT = Path(__file__).resolve().parent.parent
TRANSPORTS = {
    "tcp": "transport: tcp",
    "tls": "transport: tcp\ncluster_key: {environment: SWAP_KEY}",
    "shared_memory": "transport: shared_memory",
}
# With a single core, the runtime would optimize code only after several seconds.
ENVIRONMENT = {**os.environ, "SWAP_KEY": secrets.token_hex(32), "DOTNET_TC_CallCountingDelayMs": "0"}


def build(tree):
    subprocess.run(["dotnet", "build", "-c", "Release", "-v", "quiet", tree / "benchmarks/swap"], check=True, stdout=2)
    return tree / "benchmarks/swap/bin/Release/net10.0/Swap.dll"


def start(stack, program, port, transport, size, settings=""):
    """Starts two workers, and returns the one that measures."""
    configuration = stack.enter_context(tempfile.NamedTemporaryFile("w", suffix=".yaml"))
    workers = ", ".join(f"{{name: w{i}, host: 127.0.0.1, port: {port + i}}}" for i in (1, 2))
    print(f"workers: [{workers}]\nmethod: ad-psgd\n{TRANSPORTS[transport]}\n{settings}", file=configuration, flush=True)
    peer = []
    for name, core in zip(("w2", "w1"), os.sched_getaffinity(0)):
        command = ["taskset", "-c", str(core), "dotnet", program, configuration.name, name, str(size), *peer]
        worker = stack.enter_context(subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True, env=ENVIRONMENT))
        read(worker)
        peer = [str(worker.pid)]
    return worker


def read(worker):
    return worker.stdout.readline() or sys.exit(worker.stderr.read())


def compare(old, new, transport, size):
    """Returns the cells for duration, CPU time, blocked time, allocated bytes, and how often whole models were sent."""
    runs = {old: [], new: []}
    for run in range(options.runs):
        with ExitStack() as stack:
            programs = (old, new) if run % 2 else (new, old)
            workers = {program: start(stack, program, 26600 + 2 * i, transport, size, options.old_settings * (program == old))
                       for i, program in enumerate(programs)}
            for program in programs * options.pairs:
                print(file=workers[program].stdin, flush=True)
                runs[program].append([float(word) for word in read(workers[program]).split()])
    *times, (_, allocated), both = zip(zip(*runs[old]), zip(*runs[new]))
    received = list(map(min, *both))
    cells = [f"{median(n / o for o, n in zip(olds, news)):.2f} ({median(news):.3g} / {median(olds):.3g})" for olds, news in times]
    return [*cells, f"{median(allocated):.0f}", f"{sum(count >= size for count in received)} of {len(received)}"]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit")
    parser.add_argument("--runs", type=int, default=4)
    parser.add_argument("--pairs", type=int, default=10, help="pairs of measurements per run")
    parser.add_argument("--megabytes", type=int, nargs="+", default=[45, 1])
    parser.add_argument("--transports", nargs="+", choices=TRANSPORTS, default=TRANSPORTS)
    parser.add_argument("--old-settings", default="", help="a line of YAML for the earlier commit, such as to make it send whole models")
    options = parser.parse_args()

    with tempfile.TemporaryDirectory() as folder:
        earlier = Path(folder)
        archive = subprocess.run(["git", "-C", ROOT, "archive", options.commit], stdout=PIPE)
        if archive.returncode != 0:
            parser.error(f"{options.commit} is not a commit of this repository")
        subprocess.run(["tar", "-x", "-C", earlier], input=archive.stdout, check=True)
        shutil.copytree(ROOT / "benchmarks/swap", earlier / "benchmarks/swap", dirs_exist_ok=True,
                        ignore=shutil.ignore_patterns("bin", "obj", "*.json"))
        old, new = build(earlier), build(ROOT)

        print("| model | transport | duration | CPU time of both | trainer blocked | bytes allocated | whole models |\n" + "|---" * 7 + "|")
        for megabytes in options.megabytes:
            for transport in options.transports:
                cells = compare(old, new, transport, megabytes * 1_000_000)
                print(f"| {megabytes} MB | {transport} | {' | '.join(cells)} |", flush=True)
