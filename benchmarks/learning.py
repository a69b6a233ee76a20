"""Draws docs/images/transformer.svg from the results of benchmarks/learning.

Usage: python3 benchmarks/learning.py [DIRECTORY OF THE RESULTS]
"""

from __future__ import annotations

import csv
import pathlib
import statistics
import sys
from collections.abc import Callable
from typing import NamedTuple

from chart import Axes, Chart

HERE = pathlib.Path(__file__).parent
FAINT = "2 6"
DPWA = "Dpwa"
METHODS = [
    ("local SGD", "soft"),
    ("SparseLoCo", "red"),
    ("Streaming DiLoCo", "orange"),
    (DPWA, "blue"),
]
WAITING = " (waiting)"  # ends the name of a rival that waits for the straggler; see Recipe.Waits
LOWEST_LOSS = 1.7
HIGHEST_LOSS = 2.7

#: the columns of transformer.csv that are tuned for each cell
TUNED = ("beta1", "learning rate", "gain", "momentum", "interval")

Row = dict[str, str]


class Cell(NamedTuple):
    """The conditions under which the methods are compared."""

    workers: int = 4
    link: int = 128  #: the steps that sending the model takes
    slowdown: int = 1  #: of the slowest worker


class Panel(NamedTuple):
    heading: str
    width: int
    cells: dict[str, Cell]  #: by their labels


PANELS = [
    Panel(
        "4 workers, by steps needed to send the model",
        385,
        {str(link): Cell(link=link) for link in (8, 128, 512, 2048)},
    ),
    Panel(
        "128 steps, by number of workers",
        305,
        {str(workers): Cell(workers=workers) for workers in (4, 8, 16)},
    ),
    Panel("one 5 × slower", 130, {"4 workers, 128 steps": Cell(slowdown=5)}),
]


def losses(runs: list[Row], method: str, cell: Cell) -> list[float]:
    """Returns a method's loss for each seed.

    Of all settings that were tried, it takes those with the most seeds, and then the best.
    """
    wanted = {"width": 64, "method": method, "batch": 8, "steps": 1000, **cell._asdict()}
    if cell.slowdown == 1:  # there is nobody to wait for
        wanted["method"] = method.removesuffix(WAITING)
    if method == "all-reduce":  # stored as one worker with all batches; see Recipe.AllReduce
        wanted |= {
            "workers": 1,
            "link": 0,
            "slowdown": 1,
            "batch": 8 * cell.workers,
            "steps": 1000 // cell.slowdown,
        }

    by_settings = {}
    for run in sorted(runs, key=lambda run: int(run["seed"])):
        if all(run[column] == str(value) for column, value in wanted.items()):
            settings = tuple(run[column] for column in TUNED)
            by_settings.setdefault(settings, []).append(float(run["loss"]))
    return min(by_settings.values(), key=lambda values: (-len(values), values[0]), default=[])


def draw_legend(chart: Chart) -> None:
    left = 64
    for words, colour in [("one worker", "soft"), ("unlimited all-reduce", "text"), *METHODS]:
        if (words, colour) in METHODS:
            chart.dot(left + 22, 90, colour)
        else:
            chart.line([(left, 90), (left + 28, 90)], colour, 2.5, dashes=FAINT)
        chart.text(left + 36, 95, words)
        left += 66 + 7 * len(words)
    chart.text(936, 59, "Rings: the method waits for the slow worker", "soft", 15, "end")


def draw_axes(chart: Chart, left: int, panel: Panel) -> Axes:
    labels = list(panel.cells)
    axes = Axes(chart, left, 150, left + panel.width, 460, len(labels), (LOWEST_LOSS, HIGHEST_LOSS))
    chart.text(axes.x(len(labels) / 2), 134, panel.heading, size=15, anchor="middle", weight=600)
    ticks = [tenths / 10 for tenths in range(round(10 * LOWEST_LOSS), round(10 * HIGHEST_LOSS) + 1)]
    axes.y_ticks(ticks, lambda loss: f"{loss:.1f}" if panel is PANELS[0] else "")
    axes.x_ticks([i + 0.5 for i in range(len(labels))], lambda x: labels[int(x)])
    return axes


def draw_baselines(axes: Axes, panel: Panel, runs: list[Row]) -> None:
    alone = statistics.median(losses(runs, "all-reduce", Cell(workers=1)))
    axes.line([(0, alone), (len(panel.cells), alone)], "soft", 2.5, dashes=FAINT)
    for i, cell in enumerate(panel.cells.values()):
        if limits := losses(runs, "all-reduce", cell):
            limit = statistics.median(limits)
            axes.line([(i + 0.05, limit), (i + 0.95, limit)], "text", 2.5, dashes=FAINT)


def draw_methods(axes: Axes, panel: Panel, runs: list[Row]) -> None:
    """Draws the methods of a cell side by side, so that equal losses do not hide each other."""

    def draw_seeds(x: float, values: list[float], colour: str, mark: Callable[..., None]) -> None:
        if values:
            axes.line([(x, min(values)), (x, max(values))], colour, 7, 0.3)
            mark(axes.x(x), axes.y(min(HIGHEST_LOSS, statistics.median(values))), colour)

    for place, (method, colour) in enumerate(METHODS):
        offset = 0.5 + (place - 1.5) * 11 * len(panel.cells) / panel.width
        for i, cell in enumerate(panel.cells.values()):
            x = i + offset
            draw_seeds(x, losses(runs, method, cell), colour, axes.chart.dot)
            if cell.slowdown > 1:
                draw_seeds(x, losses(runs, method + WAITING, cell), colour, axes.chart.ring)


def draw(runs: list[Row]) -> None:
    title = "Validation loss of a transformer after the same time and bytes"
    subtitle = "Lower is better"
    chart = Chart(960, 500, f"{title}. {subtitle}.")
    chart.text(24, 36, title, size=19, weight=600)
    chart.text(24, 59, subtitle, "soft", 15)
    draw_legend(chart)

    left = 64
    for panel in PANELS:
        axes = draw_axes(chart, left, panel)
        draw_baselines(axes, panel, runs)
        draw_methods(axes, panel, runs)
        left += panel.width + 26
    chart.save(HERE.parent / "docs" / "images" / "transformer.svg")


def main() -> None:
    directory = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else HERE / "learning"
    with open(directory / "transformer.csv", encoding="utf-8") as file:
        runs = list(csv.DictReader(file))
    if not all(losses(runs, DPWA, Cell(slowdown=slowdown)) for slowdown in (1, 5)):
        sys.exit(
            f"transformer.csv lacks the results of {DPWA}: run the table transformer of "
            "benchmarks/learning first."
        )
    draw(runs)


if __name__ == "__main__":
    main()
