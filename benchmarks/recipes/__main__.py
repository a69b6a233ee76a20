"""Compares the model that N workers save with that of one process.

Nobody has adapted the recipes to N workers.

    python3 benchmarks/recipes DATA [--tables NAME ...] [--plot]

    usual      LoRA with accumulation at every rate, with three seeds
    variants   the same with AD-PSGD, and without accumulation; one seed
    teams      its best rate with other numbers of workers, and on a slower link; one seed
    tuned      five kinds of model without accumulation, at their best rates; three seeds, and one
               for MiniLM
    cautious   the same at low rates, also with --lr-factor; one seed
    slope      the recipes without accumulation that use Adam, with the formula alone and with the
               factor that follows the slope; three seeds
    sgd        the CNN with accumulation, also with the lower factor that Dpwa does not use
    sites      LoRA on sites with non-IID data, beside pooled training and FedAvg; three seeds
    speeds     sites with IID data and unequal speeds; three seeds
    slow       ten recipes at T = 512; the mean of three seeds, and its standard error
    links      three recipes with both methods from T = 0 to 512, beside one machine

--plot draws the tables "usual" and "links", if they are chosen, into docs/images.

DATA is described in ../README.md. The workers are simulated with Dpwa's engine. "DDP" trains on the
same samples with the same learning rate. Only the trainings that the CSV files lack are run. After
a change to the engine, delete the lines with ",Dpwa,", which take about four CPU-hours.
"""

from __future__ import annotations

import argparse
import math
import statistics
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import catalog
import links
import plot
import sites
import slope
import torch
from results import results_of
from training import ALONE, DDP, DPWA, Recipe

IMAGES = Path(__file__).resolve().parents[2] / "docs" / "images"

Row = Sequence[object]


def cell(recipe: Recipe, data: Path, seeds: int = 1) -> str:
    """Returns the median test loss, and the median accuracy of a classifier."""
    results = results_of(recipe, data, seeds)
    loss = statistics.median(one.loss for one in results)
    accuracy = statistics.median(one.accuracy for one in results)
    return f"{loss:.3f}" if math.isnan(accuracy) else f"{loss:.3f} ({100 * accuracy:.0f} %)"


def sweep() -> list[Recipe]:
    return [
        recipe.but(rate=rate) for recipe in catalog.USUAL for rate in catalog.RATES[recipe.task]
    ]


def usual(data: Path) -> Iterator[Row]:
    yield "Model", "Rate", "One process", "Four workers"
    for recipe in sweep():
        cells = [cell(recipe.under(rule), data, seeds=3) for rule in (ALONE, DPWA)]
        yield recipe.task, recipe.rate, *cells


def variants(data: Path) -> Iterator[Row]:
    yield (
        "Model",
        "Rate",
        "One process",
        "AD-PSGD",
        "No accumulation: one process",
        "No accumulation: four workers",
    )
    for recipe in sweep():
        columns = recipe.but(**catalog.AD_PSGD), catalog.without_accumulation(recipe)
        cells = [cell(column.under(rule), data) for column in columns for rule in (ALONE, DPWA)]
        yield recipe.task, recipe.rate, *cells


def teams(data: Path) -> Iterator[Row]:
    llama, bert = catalog.USUAL
    columns = llama, bert, bert.but(rate=bert.rate / 2)
    yield "", "Llama", "Small BERT", "Small BERT at half the rate"
    yield "One process", *(cell(recipe.under(ALONE), data) for recipe in columns)
    for name, team in catalog.TEAMS.items():
        yield name, *(cell(recipe.but(**team).under(DPWA), data) for recipe in columns)


def tuned(data: Path) -> Iterator[Row]:
    yield "Tuned rate", "One process", "DDP", "Dpwa"
    for name, recipe in catalog.TUNED.items():
        seeds = 1 if recipe.task == "MiniLM" else 3
        yield name, *(cell(recipe.under(rule), data, seeds) for rule in (ALONE, DDP, DPWA))


def cautious(data: Path) -> Iterator[Row]:
    yield (
        "Cautious rate",
        "One process",
        "DDP",
        "Dpwa",
        f"With `--lr-factor {catalog.CAUTIOUS_FACTOR}`",
    )
    for recipe in catalog.CAUTIOUS:
        raised = recipe.but(lr_factor=catalog.CAUTIOUS_FACTOR).under(DPWA)
        cells = [cell(recipe.under(rule), data) for rule in (ALONE, DDP, DPWA)]
        yield recipe.task, *cells, cell(raised, data)


def sgd(data: Path) -> Iterator[Row]:
    yield "Rate", "One process", "Factor 1", "Factor √N/d = 0.5"
    for rate in 0.02, 0.003:
        whole = catalog.TUNED["CNN"].but(rate=rate)
        divided = whole.but(task="CNN with batches of 4", accumulation=4, link=32).under(DPWA)
        columns = whole.under(ALONE), divided.but(lr_factor=1), divided.but(lr_factor=0.5)
        yield rate, *(cell(recipe, data, seeds=3) for recipe in columns)


def slow(data: Path) -> Iterator[Row]:
    yield "Model", "Accumulation", "Rate", "Loss", "Accuracy"
    for recipe in catalog.ON_SLOW_LINK:
        results = results_of(recipe.but(link=512).under(DPWA), data, seeds=3)
        losses = [one.loss for one in results]
        loss = f"{statistics.mean(losses):.3f} ± {statistics.stdev(losses) / math.sqrt(3):.3f}"
        accuracy = statistics.fmean(one.accuracy for one in results)
        yield recipe.task, recipe.accumulation, recipe.rate, loss, f"{accuracy:.1%}"


TABLES = {table.__name__: table for table in (usual, variants, teams, tuned, cautious, sgd, slow)}
TABLES.update(slope=slope.table, sites=sites.table, speeds=sites.speeds_table)
TABLES["links"] = links.table


def print_table(rows: Iterable[Row]) -> None:
    for number, row in enumerate(rows):
        print("|", " | ".join(map(str, row)), "|", flush=True)
        if number == 0:
            print("|---|" + "--:|" * (len(row) - 1))
    print()


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("data", type=Path)
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=list(TABLES))
    parser.add_argument("--plot", action="store_true")
    options = parser.parse_args()
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    for name in options.tables:
        print_table(TABLES[name](options.data))
    if options.plot and "usual" in options.tables:
        plot.draw(options.data, IMAGES / "recipes.svg")
    if options.plot and "links" in options.tables:
        links.draw(options.data, IMAGES / "links.svg")


if __name__ == "__main__":
    main()
