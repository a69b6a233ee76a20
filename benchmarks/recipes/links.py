"""Compares both methods with one machine, over a range of links."""

from __future__ import annotations

import statistics
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import catalog
from results import results_of
from training import ALONE, DPWA, Recipe

sys.path.append(str(Path(__file__).resolve().parents[1]))
from chart import Axes, Chart

TITLE = "The saved model, from a fast link to a slow one"
SUBTITLE = "Four workers. Medians and ranges of three seeds up to T = 16, and one seed beyond."

LINKS = [0, 1, 2, 4, 16, 64, 512]
SLOWEST_WITH_THREE_SEEDS = 16

# The label and the color of each method.
METHODS = {"sparse": ("Sparse gossip", "blue"), "ad-psgd": ("AD-PSGD", "orange")}

SAME_SAMPLES = "One machine, same samples"
SAME_TIME = "One machine, same time"
DASHES = {SAME_SAMPLES: "1 5", SAME_TIME: "7 6"}


class Panel(NamedTuple):
    """A recipe, and how its results are shown."""

    name: str
    recipe: Recipe
    figure: str  #: "accuracy" or "loss"
    ticks: list[float]

    def with_method(self, method: str, link: int, data: Path) -> list[float]:
        """Returns the figure of each seed."""
        recipe = self.recipe.but(method=method, link=link).under(DPWA)
        return self._figures(recipe, data, seeds=3 if link <= SLOWEST_WITH_THREE_SEEDS else 1)

    def baselines(self, data: Path) -> dict[str, float]:
        """Returns the medians of one machine. Its shorter run has a complete schedule too."""
        whole = self.recipe.under(ALONE)
        short = whole.but(steps=whole.steps // self.recipe.workers)
        return {
            SAME_SAMPLES: statistics.median(self._figures(whole, data, seeds=3)),
            SAME_TIME: statistics.median(self._figures(short, data, seeds=3)),
        }

    def cell(self, value: float) -> str:
        return f"{value:.3f}" if self.figure == "loss" else f"{100 * value:.1f} %"

    def tick(self, value: float) -> str:
        return f"{value:.1f}" if self.figure == "loss" else f"{100 * value:.0f} %"

    def _figures(self, recipe: Recipe, data: Path, seeds: int) -> list[float]:
        return [getattr(result, self.figure) for result in results_of(recipe, data, seeds)]


_LLAMA, _BERT = catalog.USUAL
PANELS = [
    Panel("CNN with SGD", catalog.TUNED["CNN"], "accuracy", [0, 0.2, 0.4, 0.6]),
    Panel("Small BERT", _BERT.but(rate=0.002), "accuracy", [0, 0.2, 0.4, 0.6]),
    Panel("Llama", _LLAMA, "loss", [2.6, 2.9, 3.2, 3.5]),
]


def table(data: Path) -> Iterator[Sequence[str]]:
    yield "", *(panel.name for panel in PANELS)
    for label in (SAME_SAMPLES, SAME_TIME):
        yield label, *(panel.cell(panel.baselines(data)[label]) for panel in PANELS)
    for method, (label, _) in METHODS.items():
        for link in LINKS:
            cells = [
                panel.cell(statistics.median(panel.with_method(method, link, data)))
                for panel in PANELS
            ]
            yield f"{label}, T = {link}", *cells


def draw(data: Path, path: Path) -> None:
    chart = Chart(960, 486, f"{TITLE}. {SUBTITLE}")
    chart.text(24, 36, TITLE, size=19, weight=600)
    chart.text(24, 59, SUBTITLE, "soft", 15)
    for place, (label, colour) in enumerate(METHODS.values()):
        chart.dot(30 + 145 * place, 88, colour)
        chart.text(42 + 145 * place, 93, label)
    for place, (label, dashes) in enumerate(DASHES.items()):
        left = 290 + 265 * place
        chart.line([(left, 88), (left + 33, 88)], "soft", width=2, dashes=dashes)
        chart.text(left + 42, 93, label)

    for place, panel in enumerate(PANELS):
        _draw_panel(chart, 64 + 312 * place, panel, data)
    chart.text(480, 470, "T: the steps that it takes to send the model once", "soft", 13, "middle")
    chart.save(path)


def _draw_panel(chart: Chart, left: int, panel: Panel, data: Path) -> None:
    axes = Axes(chart, left, 150, left + 248, 420, len(LINKS), (panel.ticks[0], panel.ticks[-1]))
    measure = "loss (lower is better)" if panel.figure == "loss" else "accuracy"
    middle = axes.x(len(LINKS) / 2)
    chart.text(middle, 132, f"{panel.name}: {measure}", size=15, anchor="middle", weight=600)
    axes.y_ticks(panel.ticks, panel.tick)
    axes.x_ticks([i + 0.5 for i in range(len(LINKS))], lambda x: str(LINKS[int(x)]))

    for label, value in panel.baselines(data).items():
        axes.line([(0, value), (len(LINKS), value)], "soft", width=2, dashes=DASHES[label])
    for method, (_, colour) in METHODS.items():
        seeds = {i + 0.5: panel.with_method(method, link, data) for i, link in enumerate(LINKS)}
        axes.medians(seeds, colour)
