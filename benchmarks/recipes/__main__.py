"""Compares the model that N workers save with that of one process, for recipes that nobody has adapted to N workers.

    python3 benchmarks/recipes DATA [--rows WORD ...] [--seeds N]

DATA is described in ../README.md. The workers are simulated with Dpwa's engine. "DDP" trains on the same samples with the same learning
rate. Only the trainings that results.csv lacks are run. After a change to the engine, delete the lines with ",Dpwa,", which take about
20 CPU-minutes.
"""
import argparse
import math
import statistics
from pathlib import Path

import torch
from results import result_of
from training import ALONE, DDP, DPWA, Recipe

CAUTIOUS = [Recipe("MiniLM", 5e-5, 320, clips=True), Recipe("LoRA", 3e-4, 960, clips=True),
            Recipe("transformer", 3e-4, 2400, warmup=0.05, clips=True), Recipe("CNN", 0.003, 2400, warmup=0.05),
            Recipe("diffusion", 1e-4, 3200, warmup=0.05)]

# The best rates for one process with the first seed, on a grid with the factor 2. For MiniLM, no higher one was tried.
TUNED = [recipe.but(rate=rate) for recipe, rate in zip(CAUTIOUS, (4e-4, 0.005, 0.005, 0.02, 0.004))]

RATES = [row for pair in zip(CAUTIOUS, TUNED) for row in zip(("cautious", "tuned"), pair)]
ROWS = [
    *((name, recipe.but(workers=4)) for name, recipe in RATES),
    ("tuned, accumulation 8", TUNED[1].but(workers=4, steps=120, accumulation=8)),
    *((f"{name}, AD-PSGD", recipe.but(workers=4, method="ad-psgd", link=0)) for name, recipe in RATES if recipe.task == "LoRA"),
    *((name, recipe.but(workers=8)) for name, recipe in RATES if recipe.task == "LoRA"),
]


def medians(recipe, options):
    """Returns the loss, the accuracy and the factor. A training that has diverged has an infinite loss."""
    seeds = range(1, 2 if recipe.task == "MiniLM" else options.seeds + 1)
    columns = zip(*(result_of(recipe.but(seed=seed), options.data) for seed in seeds))
    return [statistics.median(math.inf if math.isnan(value) else value for value in column) for column in columns]


def print_table(options):
    print("| Recipe | Workers | One process | DDP | Dpwa | Against one process |\n|---|--:|--:|--:|--:|--:|")
    for name, recipe in ROWS:
        title = f"{recipe.task}, {name}"
        if any(word in title for word in options.rows):
            results = {rule: medians(recipe.under(rule), options) for rule in (ALONE, DDP, DPWA)}
            cells = [f"{loss:.3f}" + (f" ({100 * accuracy:.0f} %)" if accuracy <= 1 else "") for loss, accuracy, _ in results.values()]
            change = f"{100 * (results[DPWA][0] / results[ALONE][0] - 1):+.1f} %".replace("-", "−")
            print("|", " | ".join([title, str(recipe.workers), *cells, change]), "|", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path)
    parser.add_argument("--rows", nargs="+", default=[""], help="only the rows whose names contain one of these words")
    parser.add_argument("--seeds", type=int, default=3, help="for the small models; MiniLM has one")
    options = parser.parse_args()
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    print_table(options)


if __name__ == "__main__":
    main()
