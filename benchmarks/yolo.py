"""The mAP of an unchanged YOLO on two and four workers, compared with one process.

    python benchmarks/yolo.py [--epochs 30] [--seeds 3] [--results benchmarks/yolo.csv]

It trains a tiny detector from random weights on generated images, with `yolo train` below
`dpwa run --method sparse`, which is the default for several machines. Then it validates best.pt
without Dpwa. Trainings that are already in the file of results are not repeated. It needs dpwa and
ultralytics, and about half an hour of CPU time.
"""

import argparse
import csv
import itertools
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))
from tests.support import shapes

WORKERS = (1, 2, 4)

# With optimizer=auto, YOLO chooses the first for a short run, and the second above 10,000 steps.
OPTIMIZERS = {
    "AdamW": ["optimizer=auto"],
    "MuSGD": ["optimizer=MuSGD", "lr0=0.01", "warmup_bias_lr=0"],
}


def train(folder, task, optimizer, workers, seed, epochs):
    """Returns the mAP50-95 of best.pt."""
    model, data = task
    command = [shutil.which("yolo", path=Path(sys.executable).parent), "train"]
    command += [f"model={model}", f"data={data}", f"imgsz={shapes.SIZE}", "device=cpu"]
    command += [f"epochs={epochs}", f"seed={seed}", *OPTIMIZERS[optimizer]]
    command += [f"project={folder}", "name=run", "val=False", "plots=False"]
    if workers > 1:
        launcher = [sys.executable, "-m", "dpwa", "run", "--workers", str(workers)]
        command = [*launcher, "--method", "sparse", "--no-stagger", "--no-pin", "--", *command]
    shutil.rmtree(folder / "run", ignore_errors=True)
    run = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    if run.returncode:
        sys.exit(run.stdout + run.stderr)

    from ultralytics import YOLO

    best = YOLO(folder / "run/weights/best.pt")
    return best.val(data=data, project=folder, plots=False, verbose=False).box.map


def read(path):
    if not path.exists():
        path.write_text("optimizer,workers,seed,epochs,map\n")
    rows = list(csv.reader(path.read_text().splitlines()))[1:]
    return {(name, *map(int, counts)): float(value) for name, *counts, value in rows}


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--epochs", type=int, default=30)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--results", type=Path, default=Path(__file__).with_suffix(".csv"))
    options = parser.parse_args()
    seeds = range(options.seeds)

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        os.environ.update(shapes.offline(folder), OMP_NUM_THREADS="1", YOLO_VERBOSE="false")
        task = shapes.write_task(folder, "detect", train_images=640, val_images=512)
        for seed, optimizer, workers in itertools.product(seeds, OPTIMIZERS, WORKERS):
            settings = (optimizer, workers, seed, options.epochs)
            if settings not in read(options.results):
                value = train(folder, task, *settings)
                with options.results.open("a") as file:
                    print(*settings, f"{value:.4f}", sep=",", file=file)

    results = read(options.results)
    print(
        "| Optimizer | Workers | Median mAP50-95 | Range | Of one process |\n|---|--:|--:|--:|--:|"
    )
    for optimizer, workers in itertools.product(OPTIMIZERS, WORKERS):
        values = [results[optimizer, workers, seed, options.epochs] for seed in seeds]
        alone = statistics.median(results[optimizer, 1, seed, options.epochs] for seed in seeds)
        median = statistics.median(values)
        spread = f"{min(values):.3f} to {max(values):.3f}"
        print(
            f"| {optimizer} | {workers} | {median:.3f} | {spread} | {100 * median / alone:.0f} % |"
        )


if __name__ == "__main__":
    main()
