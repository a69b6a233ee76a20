"""Compares the model that N workers save with that of one process, for recipes that nobody has adapted to N workers.

    python3 benchmarks/recipes DATA [TABLE ...] [--rows WORD ...] [--seeds N]

DATA is described in ../README.md. The workers are simulated with Dpwa's engine. "DDP" trains on the same samples with the same learning
rate, and the "√N ramp" is the rule that the slow start has replaced. Only the trainings that results.csv lacks are run, which takes about
90 CPU-minutes for all. After a change to the engine, delete the lines with ",Dpwa,".
"""
import argparse
import math
import statistics
from pathlib import Path

import torch
from results import result_of
from training import ALONE, DDP, DPWA, RAMP, Recipe

CAUTIOUS = [Recipe("MiniLM", 5e-5, 320, clips=True), Recipe("LoRA", 3e-4, 960, clips=True),
            Recipe("transformer", 3e-4, 2400, warmup=0.05, clips=True), Recipe("CNN", 0.003, 2400, warmup=0.05),
            Recipe("diffusion", 1e-4, 3200, warmup=0.05)]

# The best rates for one process with the first seed, on a grid with the factor 2. For MiniLM, no higher one was tried.
TUNED = [recipe.but(rate=rate) for recipe, rate in zip(CAUTIOUS, (4e-4, 0.005, 0.005, 0.02, 0.004))]

FAST = {"method": "ad-psgd", "link": 0}
LORA, GPT, CNN = TUNED[1].but(workers=4), TUNED[2].but(workers=8), TUNED[3].but(workers=4, **FAST)
ACCUMULATING = LORA.but(steps=120, accumulation=8)
LONG = GPT.but(rate=0.002, steps=800, accumulation=8, clips=False, link=512)
RATES = [row for pair in zip(CAUTIOUS, TUNED) for row in zip(("cautious", "tuned"), pair)]

TABLES = {
    "sparse": [(name, recipe.but(workers=workers)) for name, recipe in RATES for workers in (4, 8)],
    "ad-psgd": [(name, recipe.but(workers=4, **FAST)) for name, recipe in RATES[2:]] + [("tuned", GPT.but(**FAST))],
    "accumulation": [(name, recipe.but(workers=workers))
                     for name, recipe in (("with clipping", ACCUMULATING), ("long, T = 512", LONG)) for workers in (4, 8)],
    "stress": [
        ("twice the tuned rate", GPT.but(rate=0.01)),
        ("twice the tuned rate, AD-PSGD", GPT.but(rate=0.01, **FAST)),
        ("twice the tuned rate", LORA.but(rate=0.01)),
        ("twice the tuned rate, AD-PSGD", CNN.but(rate=0.04)),
        ("no warm-up", GPT.but(warmup=0)),
        ("constant rate", GPT.but(decays=False)),
        ("constant rate, AD-PSGD", CNN.but(decays=False)),
        ("8 layers", GPT.but(task="post-norm", rate=0.006, steps=1600)),
        ("bfloat16", GPT.but(dtype="bfloat16")),
        ("cautious, loss without a trend", GPT.but(rate=3e-4, has_trend=False)),
        ("loss without a trend", LORA.but(has_trend=False)),
        ("one worker 5 × slower", GPT.but(slowdown=5)),
        ("accumulation 8, 1 worker present", ACCUMULATING.but(workers=8, absent=7)),
        ("accumulation 8, 2 workers present", ACCUMULATING.but(workers=8, absent=6)),
    ],
}


def rules_of(table):
    return (ALONE, RAMP, DPWA) if table == "stress" else (ALONE, DDP, RAMP, DPWA)


def medians(recipe, options):
    """Returns the loss, the accuracy and the factor. A training that has diverged has an infinite loss."""
    seeds = range(1, 2 if recipe.task == "MiniLM" else options.seeds + 1)
    columns = zip(*(result_of(recipe.but(seed=seed), options.data) for seed in seeds))
    return [statistics.median(math.inf if math.isnan(value) else value for value in column) for column in columns]


def print_table(table, options):
    headings = ["Recipe", "Rate", "Workers", *(rule[0].upper() + rule[1:] for rule in rules_of(table)), "Factor", "Against one process",
                "Against the ramp"]
    print(f"\n**{table}**\n\n| {' | '.join(headings)} |\n|---|{'--:|' * (len(headings) - 1)}")
    for name, recipe in TABLES[table]:
        title = f"{recipe.task}, {name}"
        if any(word in title for word in options.rows):
            results = {rule: medians(recipe.under(rule), options) for rule in rules_of(table)}
            cells = [f"{loss:.3f}" + (f" ({100 * accuracy:.0f} %)" if accuracy <= 1 else "") for loss, accuracy, _ in results.values()]
            loss, _, factor = results[DPWA]
            changes = [f"{100 * (loss / results[rule][0] - 1):+.1f} %".replace("-", "−") for rule in (ALONE, RAMP)]
            print("|", " | ".join([title, f"{recipe.rate:g}", str(recipe.workers), *cells, f"{factor:.2g}", *changes]), "|", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("data", type=Path)
    parser.add_argument("tables", nargs="*", help=", ".join(TABLES))
    parser.add_argument("--rows", nargs="+", default=[""], help="only the rows whose names contain one of these words")
    parser.add_argument("--seeds", type=int, default=3, help="for the small models; MiniLM has one")
    options = parser.parse_args()
    if unknown := set(options.tables) - TABLES.keys():
        parser.error(f"there is no table {unknown.pop()!r}")
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    for table in options.tables or TABLES:
        print_table(table, options)


if __name__ == "__main__":
    main()
