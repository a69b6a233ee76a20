"""Compares the factor that follows the slope with the formula alone, on the same seeds."""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterator
from pathlib import Path

import catalog
from results import Result, results_of
from training import ALONE, DPWA, Recipe

SEEDS = 3


def recipes() -> Iterator[tuple[str, Recipe]]:
    """Yields the recipes to which the rule applies, each with what is special about it."""
    cautious = [recipe for recipe in catalog.CAUTIOUS if recipe.task != "CNN"]
    by_rate = {"cautious": cautious, "tuned": [catalog.TUNED[one.task] for one in cautious]}
    for rate, chosen in by_rate.items():
        for recipe in chosen:
            for link in 32, 128:
                yield f"{rate}, T = {link}", recipe.but(link=link)
            if recipe.task == "Llama":
                for workers in 2, 8:
                    yield f"{rate}, {workers} workers", recipe.but(link=32, workers=workers)

    llama, bert = map(catalog.without_accumulation, catalog.USUAL)
    for recipe in llama, bert:
        for rate in catalog.RATES[recipe.task]:
            yield f"{rate}", recipe.but(rate=rate)
    yield "0.002, three cosine cycles", bert.but(rate=0.002, schedule="restarts")
    yield "0.001", bert.but(task="small BERT with batches of 2", rate=0.001, steps=2400)


def with_formula(recipe: Recipe) -> Recipe:
    """Returns the recipe with the formula's factor as --lr-factor, which turns the rule off."""
    return recipe.but(lr_factor=min(2, round(math.sqrt(recipe.workers), 3)))


def cell(results: list[Result]) -> str:
    """Returns the mean and its standard error, of the accuracy or else of the loss."""
    is_classifier = not math.isnan(results[0].accuracy)
    values = [100 * one.accuracy if is_classifier else one.loss for one in results]
    mean = statistics.mean(values)
    error = statistics.stdev(values) / math.sqrt(len(values))
    return f"{mean:.1f} ± {error:.1f} %" if is_classifier else f"{mean:.3f} ± {error:.3f}"


def table(data: Path) -> Iterator[tuple[str, ...]]:
    yield "Model", "Rate", "One process", "Formula alone", "With the slope"
    for name, recipe in recipes():
        columns = recipe.under(ALONE), with_formula(recipe).under(DPWA), recipe.under(DPWA)
        yield recipe.task, name, *(cell(results_of(one, data, SEEDS)) for one in columns)
