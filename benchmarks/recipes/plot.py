"""Draws the usual recipe at every learning rate, for one process and for four workers."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path

import catalog
from results import results_of
from training import ALONE, DPWA, Recipe

sys.path.append(str(Path(__file__).resolve().parents[1]))
from chart import Axes, Chart

TITLE = "One recipe at every learning rate"
SUBTITLE = "LoRA with an accumulation of 4, on the same samples. Medians and ranges of three seeds."

# The rule, its label, its color, and the shift that keeps equal results from hiding each other.
LINES = [(ALONE, "one process", "soft", -0.04), (DPWA, "four workers with Dpwa", "blue", 0.04)]


def draw_panel(
    chart: Chart,
    left: int,
    recipe: Recipe,
    data: Path,
    heading: str,
    figure: str,
    ticks: list[float],
    label: Callable[[float], str],
) -> None:
    rates = catalog.RATES[recipe.task]
    axes = Axes(chart, left, 150, left + 390, 420, len(rates), (ticks[0], ticks[-1]))
    middle = axes.x(len(rates) / 2)
    chart.text(middle, 132, heading, size=15, anchor="middle", weight=600)
    chart.text(middle, 466, "learning rate", "soft", 13, "middle")
    axes.y_ticks(ticks, label)
    axes.x_ticks([i + 0.5 for i in range(len(rates))], lambda x: f"{rates[int(x)]:g}")

    for rule, _, colour, shift in LINES:
        seeds = {}
        for i, rate in enumerate(rates):
            results = results_of(recipe.but(rate=rate).under(rule), data, seeds=3)
            seeds[i + 0.5 + shift] = [getattr(result, figure) for result in results]
        axes.medians(seeds, colour)


def draw(data: Path, path: Path) -> None:
    chart = Chart(960, 486, f"{TITLE}. {SUBTITLE}")
    chart.text(24, 36, TITLE, size=19, weight=600)
    chart.text(24, 59, SUBTITLE, "soft", 15)
    for place, (_, words, colour, _) in enumerate(LINES):
        chart.dot(30 + 140 * place, 88, colour)
        chart.text(42 + 140 * place, 93, words)

    llama, bert = catalog.USUAL
    draw_panel(
        chart,
        64,
        llama,
        data,
        heading="Llama: test loss (lower is better)",
        figure="loss",
        ticks=[2.5, 3, 3.5, 4, 4.5, 5],
        label="{:.1f}".format,
    )
    draw_panel(
        chart,
        546,
        bert,
        data,
        heading="Small BERT: test accuracy (higher is better)",
        figure="accuracy",
        ticks=[0, 0.2, 0.4, 0.6, 0.8],
        label=lambda accuracy: f"{100 * accuracy:.0f} %",
    )
    chart.save(path)
