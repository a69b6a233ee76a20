"""Measures how much four real workers learn on a GPU, compared with one process and an all-reduce.

    python3 benchmarks/gpu/learning.py [ROW...] [--size 90m] [--steps 2400] [--max-upload 100]

A GPT learns the Python sources of the installed packages. Each row is one training, and shows the
held-out loss of the file that it has saved:

    limited      four workers with sparse gossip and an upload limit
    unlimited    the same without a limit
    quarter      one process with a quarter of the samples, which is the share of one worker
    half         one process with half of the samples
    all          one process with all samples
    all-reduce   one process with four times the batch, which computes the same as DDP

The speed-up is the number of steps that one process needs for the same loss, divided by the steps
of one worker. It is interpolated in the logarithm of the steps, and leaves out the final merge.
Sending the weights once as float32 takes T steps.

The workers have the GPU to themselves, so each gets a quarter of its speed. The other rows share
it, and start during the final merge of the limited run. All six are sized for five minutes and
40 GB on an H200. Without a real GPU, the defaults are toy sizes;
DPWA_TEST_DEVICE=simulated chooses the simulated GPU. Requires Linux, PyTorch, NumPy, tokenizers
and the package dpwa.
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import os
import sys
import tempfile
import time
from pathlib import Path

import device

# isort: split
from corpus import write_corpus
from gpt import SIZES
from learning_report import WORKERS, Report
from learning_worker import CORPUS_FILE, Recipe
from runs import Run, wait_until

# The first row fills the compiler's cache, and is fastest if no launcher pins it to a few cores.
ALONE = ["quarter", "half", "all", "all-reduce"]
ROWS = [*ALONE, "limited", "unlimited"]

REAL = dict(size="90m", steps=2400, rate=1e-3, vocabulary=8192, context=512, megabytes=120)
TOY = dict(size="toy", steps=400, rate=4e-3, vocabulary=512, context=16, megabytes=0.5)


def create_recipe(options: argparse.Namespace) -> Recipe:
    """Returns the recipe of one process with all samples."""
    return Recipe(
        size=options.size,
        vocabulary=options.vocabulary,
        context=options.context,
        batch=options.batch,
        steps=options.steps,
        rate=options.rate,
        seed=options.seed,
        is_compiled=device.IS_REAL_GPU and not options.eager,
    )


def start(row: str, folder: Path, options: argparse.Namespace) -> Run:
    changes = {
        "quarter": dict(steps=options.steps // 4),
        "half": dict(steps=options.steps // 2),
        "all-reduce": dict(
            steps=options.steps // WORKERS,
            accumulation=WORKERS,
            rate=options.rate * options.all_reduce_factor,
        ),
    }
    recipe = dataclasses.replace(create_recipe(options), **changes.get(row, {}))
    program = ["learning_worker.py", json.dumps(dataclasses.asdict(recipe))]
    if row in ALONE:
        return Run(folder / row, program)
    limit = ["--max-upload", f"{options.max_upload:g}"] if row == "limited" else []
    return Run(folder / row, program, WORKERS, ["--method", "sparse", *limit])


def prepare(runs: dict[str, Run], folder: Path, options: argparse.Namespace) -> None:
    """Makes the corpus while the first row compiles. The others then find its kernels cached."""
    began = time.monotonic()
    first = next(iter(runs.values()))
    first.allow("compile")
    tokens = write_corpus(folder / CORPUS_FILE, options.vocabulary, options.megabytes)
    corpus_seconds = time.monotonic() - began
    print(f"- The corpus has {tokens / 1e6:.1f} M tokens, and took {corpus_seconds:.0f} s.")

    wait_until(lambda: first.has_reached("compiled"), options.timeout)
    for run in runs.values():
        run.allow("compile")
    wait_until(lambda: all(run.has_reached("compiled") for run in runs.values()), options.timeout)
    print(f"- All rows were compiled after {time.monotonic() - began:.0f} s.\n", flush=True)


def train(runs: dict[str, Run], report: Report, timeout: float) -> None:
    """Trains the rows, and reports each as soon as it has ended."""
    started: dict[str, Run] = {}

    def begin(*rows: str) -> None:
        for row in filter(runs.__contains__, rows):
            runs[row].allow("train")
            started[row] = runs[row]

    def report_ended() -> bool:
        for row, run in list(started.items()):
            if run.has_ended():
                report.add(row, started.pop(row))
        return not started

    def report_all() -> None:
        wait_until(report_ended, timeout)
        for row in list(started):
            report.add(row, started.pop(row))

    if "limited" in runs:
        begin("limited")
        wait_until(lambda: runs["limited"].has_reached("trained"), timeout)
    begin(*ALONE)
    report_all()
    begin("unlimited")
    report_all()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("rows", nargs="*", metavar="ROW", help="default: all six")
    add("--size", choices=SIZES)
    add("--steps", type=int, help="the steps of all workers together")
    add("--batch", type=int, default=16, help="the windows of one step")
    add("--context", type=int, help="the tokens of one window")
    add("--vocabulary", type=int, help="at most 32,768")
    add("--megabytes", type=float, help="the size of the corpus, if there are enough sources")
    add("--rate", type=float, help="the learning rate of one process")
    add("--all-reduce-factor", type=float, default=WORKERS**0.5, help="the factor for its rate")
    add("--max-upload", type=float, default=100, metavar="MBIT", help="for the row limited")
    add("--seed", type=int, default=0)
    add("--eager", action="store_true", help="do not use torch.compile")
    add("--timeout", type=float, default=900, help="the seconds for each phase")
    parser.set_defaults(**(REAL if device.IS_REAL_GPU else TOY))
    options = parser.parse_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"unknown row {unknown.pop()}; choose from {', '.join(ROWS)}")
    return options


def main() -> None:
    options = parse_options()
    # Otherwise, each of the twelve processes would start a compiler process for each core.
    os.environ.setdefault("TORCHINDUCTOR_COMPILE_THREADS", "1")
    print(f"- {device.describe()}, {len(os.sched_getaffinity(0))} cores.")
    print(
        f"- All samples are {options.steps:,} steps of {options.batch} × {options.context} tokens, "
        f"at a rate of {options.rate:g}; {options.all_reduce_factor:g} times that for all-reduce.",
        flush=True,
    )
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        runs = {}
        for row in ROWS:
            if row in (options.rows or ROWS):
                runs[row] = start(row, folder, options)
                stack.callback(runs[row].stop)
        prepare(runs, folder, options)
        report = Report(create_recipe(options), folder / CORPUS_FILE, options.max_upload)
        train(runs, report, options.timeout)
    sys.exit(not report.conclude())


if __name__ == "__main__":
    main()
