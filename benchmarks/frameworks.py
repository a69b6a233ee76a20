#!/usr/bin/env python3
"""Compares Dpwa with DistributedDataParallel in Trainer, Lightning, accelerate and a plain loop, using the same settings.

Two workers train the tiny Llama model from python/tests/programs.py on a text file. The table shows the test loss after the same
number of steps (median over the seeds), and the training time when every step sleeps and one worker sleeps five times as long.
Requires the packages dpwa, transformers, accelerate and lightning.

    python3 benchmarks/frameworks.py TEXT
"""
import argparse
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

PROGRAMS = Path(__file__).resolve().parent.parent / "python" / "tests" / "programs.py"
FRAMEWORKS = ("trainer", "lightning", "accelerate", "loop")
BATCH = 8


def train(framework, steps, *arguments, workers=2):
    """Returns the report of the first worker."""
    launcher = ["-m", "torch.distributed.run", "--standalone", "--nproc_per_node", workers] if workers > 1 else []
    command = [sys.executable, *launcher, PROGRAMS, framework, "--text", options.text.resolve(), "--batch", BATCH,
               "--samples", workers * steps * BATCH, *arguments]
    with tempfile.TemporaryDirectory() as folder:
        run = subprocess.run(list(map(str, command)), cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if run.returncode != 0:
            sys.exit(run.stdout)
        return json.loads(Path(folder, "report0.json").read_text())


def loss(framework, *arguments, workers=2):
    losses = [train(framework, options.steps, "--seed", seed + 1, *arguments, workers=workers)["loss"] for seed in range(options.seeds)]
    return f"{median(losses):.3f}" + (f" ({min(losses):.3f}–{max(losses):.3f})" if len(losses) > 1 else "")


def seconds(framework, *arguments):
    report = train(framework, 100, "--seed", 1, "--pause", 0.05, "--slowdown", 5, *arguments)
    return f"{report['seconds']:.1f}"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("text", type=Path)
    parser.add_argument("--steps", type=int, default=600)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--frameworks", nargs="+", choices=FRAMEWORKS, default=FRAMEWORKS)
    options = parser.parse_args()

    print("| | loss, one worker | DDP | Dpwa | seconds with a slow worker, DDP | Dpwa |\n" + "|---" * 6 + "|")
    for name in options.frameworks:
        cells = loss(name, workers=1), loss(name, "--ddp"), loss(name), seconds(name, "--ddp"), seconds(name)
        print(f"| {name} | {' | '.join(cells)} |", flush=True)
