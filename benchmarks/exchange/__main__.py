"""Compares the speed of two workers in the working tree with a baseline, and prints a Markdown table.

    python3 benchmarks/exchange commit HEAD~1         an exchange and a step, against an earlier commit
    python3 benchmarks/exchange all-reduce            an exchange, against Open MPI and gloo
    python3 benchmarks/exchange original DIRECTORY    an exchange in PyTorch, against a clone of the original library

The candidates alternate, because a machine's speed drifts. A ratio below 1 means that the working tree is faster.
Requires Linux, two idle cores and the .NET SDK. For all-reduce, this Python also needs mpi4py and PyTorch (on Debian: openmpi-bin,
python3-mpi4py and python3-torch). For original, it needs PyTorch, PyYAML and this project's package.
"""
import argparse
import math
import os
import secrets
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from subprocess import PIPE

import original

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
PORT = 26600
TRANSPORTS = {
    "tcp": "transport: tcp",
    "tls": "transport: tcp\ncluster_key: {environment: EXCHANGE_KEY}",
    "shared_memory": "transport: shared_memory",
}
# The values that Program.cs prints in each mode.
FIGURES = {"exchange": ["exchange, ms"], "step": ["UpdateSend + UpdateWait, ms", "CPU time per step, ms", "received per step, kB"]}
# On a single core, tiered compilation takes up to 15 s to reach the steady state. These settings optimize all code at its first call.
ENVIRONMENT = {**os.environ, "EXCHANGE_KEY": secrets.token_hex(32), "LC_ALL": "C",
               "DOTNET_TieredCompilation": "0", "DOTNET_ReadyToRun": "0"}


def build(tree):
    subprocess.run(["dotnet", "build", "-c", "Release", "-v", "quiet", "-p:RunAnalyzers=false", tree / "benchmarks/exchange"],
                   check=True, stdout=sys.stderr)
    return tree / "benchmarks/exchange/bin/Release/net10.0/Exchange.dll"


def build_commit(commit, folder):
    """Builds the present benchmark with the library of a commit."""
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], stdout=PIPE)
    if archive.returncode != 0:
        sys.exit(f"{commit} is not a commit of this repository.")
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    shutil.copytree(HERE, folder / "benchmarks/exchange", dirs_exist_ok=True, ignore=shutil.ignore_patterns("bin", "obj", "*.json"))
    return build(folder)


@contextmanager
def two_workers(program, port, megabytes, transport, method="ad-psgd", mode="exchange"):
    """Starts two workers, each pinned to a core. Yields a function that takes one measurement."""
    def read():
        return [worker.stdout.readline() or sys.exit("A worker failed. See its error above.") for worker in workers]

    def measure():
        for worker in workers:
            print(file=worker.stdin, flush=True)
        figures = [map(float, line.split()) for line in read() if line.strip()]
        return [sum(values) / len(values) for values in zip(*figures)]

    with ExitStack() as stack:
        configuration = stack.enter_context(tempfile.NamedTemporaryFile("w", suffix=".yaml"))
        addresses = ", ".join(f"{{name: w{i}, host: 127.0.0.1, port: {port + i}}}" for i in (1, 2))
        print(f"workers: [{addresses}]\nmethod: {method}\n{TRANSPORTS[transport]}", file=configuration, flush=True)
        workers = []
        for name, core in zip(("w1", "w2"), os.sched_getaffinity(0)):
            command = ["taskset", "-c", str(core), "dotnet", program, configuration.name, name, str(megabytes * 1_000_000), mode]
            workers.append(stack.enter_context(subprocess.Popen(command, stdin=PIPE, stdout=PIPE, text=True, env=ENVIRONMENT)))
            stack.callback(workers[-1].kill)
        read()
        measure()   # the warm-up
        yield measure


def print_row(*cells):
    print("|", " | ".join(cells), "|", flush=True)


def print_header(*cells):
    print_row(*cells)
    print("|---" * len(cells) + "|")


def compared(ours, baseline):
    """Returns the cells for both medians and for the ratios of the rounds."""
    ratios = [one / other if 0 < other < math.inf else math.nan for one, other in zip(ours, baseline)]
    return f"{median(ours):.2f}", f"{median(baseline):.2f}", f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def alternate(programs, case):
    """Runs one round with new processes. Returns the median of each figure for each program."""
    with ExitStack() as stack:
        measures = [stack.enter_context(two_workers(program, PORT + 2 * i, *case)) for i, program in enumerate(programs)]
        pairs = [[measure() for measure in measures] for _ in range(options.repeats)]
    return {program: list(map(median, zip(*samples))) for program, samples in zip(programs, zip(*pairs))}


def against_commit():
    cases = [(transport, "ad-psgd", "exchange") for transport in TRANSPORTS] + [("tcp", "ad-psgd", "step"), ("tcp", "sparse", "step")]
    with tempfile.TemporaryDirectory() as folder:
        old, new = build_commit(options.target, Path(folder)), build(ROOT)
        print_header("model", "method", "transport", "figure", "working tree", options.target, "ratio")
        for megabytes in options.megabytes:
            for transport, method, mode in cases:
                rounds = [alternate((old, new) if i % 2 else (new, old), (megabytes, transport, method, mode))
                          for i in range(options.rounds)]
                for i, figure in enumerate(FIGURES[mode]):
                    cells = compared([one[new][i] for one in rounds], [one[old][i] for one in rounds])
                    print_row(f"{megabytes} MB", method, transport, figure, *cells)


def against_all_reduce():
    def exchange(megabytes, transport):
        with two_workers(program, PORT, megabytes, transport) as measure:
            return median(measure()[0] for _ in range(options.repeats))

    def all_reduce(megabytes, library, *launcher):
        command = [*launcher, sys.executable, HERE / "all_reduce.py", library, str(megabytes * 1_000_000)]
        return float(subprocess.check_output(command, env={**os.environ, "GLOO_SOCKET_IFNAME": "lo", "OMP_NUM_THREADS": "1"}))

    mpirun = ["mpirun", "--allow-run-as-root", "--oversubscribe", "--bind-to", "none", "-n", "2"]
    program = build(ROOT)
    print_header("Model", "Shared memory, ms", "Open MPI, ms", "Ratio", "TCP, ms", "gloo, ms", "Ratio")
    for size in options.megabytes:
        rounds = [(exchange(size, "shared_memory"), all_reduce(size, "mpi", *mpirun), exchange(size, "tcp"), all_reduce(size, "gloo"))
                  for _ in range(options.rounds)]
        shared, mpi, tcp, gloo = zip(*rounds)
        print_row(f"{size} MB", *compared(shared, mpi), *compared(tcp, gloo))


def against_original():
    original.compare(options.target, options.rounds)


BASELINES = {"commit": against_commit, "all-reduce": against_all_reduce, "original": against_original}
parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("baseline", choices=BASELINES)
parser.add_argument("target", nargs="?", help="the commit, or the directory of the original library")
parser.add_argument("--rounds", type=int, default=4, help="how often the workers are restarted")
parser.add_argument("--repeats", type=int, default=5, help="measurements per round; not for original")
parser.add_argument("--megabytes", type=int, nargs="+", default=[1, 45], help="the sizes of the model; original always uses 45")
options = parser.parse_args()
if options.target is None and options.baseline != "all-reduce":
    parser.error(f"{options.baseline} requires a target")
BASELINES[options.baseline]()
