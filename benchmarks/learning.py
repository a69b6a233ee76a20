"""Draws docs/images/transformer.svg from the results of benchmarks/learning.

    python3 benchmarks/learning.py [DIRECTORY OF THE RESULTS]
"""
import csv
import pathlib
import statistics
import sys

from chart import Axes, Chart

HERE = pathlib.Path(__file__).parent
FAINT = "2 6"
DPWA = "Dpwa"
METHODS = [("local SGD", "soft"), ("SparseLoCo", "red"), ("Streaming DiLoCo", "orange"), (DPWA, "blue")]
WAITING = " (waiting)"      # ends the name of a rival that waits for the straggler; see Recipe.Waits
PANELS = [      # title, width, and the label, workers, link and slowdown of each cell
    ("4 workers, by steps needed to send the model", 385, [(str(link), 4, link, 1) for link in (8, 128, 512, 2048)]),
    ("128 steps, by number of workers", 305, [(str(workers), workers, 128, 1) for workers in (4, 8, 16)]),
    ("one 5 × slower", 130, [("4 workers, 128 steps", 4, 128, 5)])]


def losses(runs, method, workers, link, slowdown):
    """The transformer's losses, one for each seed. The cell's settings are those with most seeds, and then the best."""
    cell = {"width": 64, "method": method, "workers": workers, "link": link, "slowdown": slowdown, "batch": 8, "steps": 1000}
    if slowdown == 1:               # there is nobody to wait for
        cell["method"] = method.removesuffix(WAITING)
    if method == "all-reduce":      # stored as one worker with all batches; see Recipe.AllReduce
        cell |= {"workers": 1, "link": 0, "slowdown": 1, "batch": 8 * workers, "steps": 1000 // slowdown}
    by_settings = {}
    for run in sorted(runs, key=lambda run: int(run["seed"])):
        if all(run[column] == str(value) for column, value in cell.items()):
            settings = tuple(run[column] for column in ("beta1", "learning rate", "gain", "momentum", "interval"))
            by_settings.setdefault(settings, []).append(float(run["loss"]))
    return min(by_settings.values(), key=lambda values: (-len(values), values[0]), default=[])


def draw(runs):
    """Draws the cells of the main table. The methods of a cell are side by side, so that equal losses do not hide each other."""
    title, subtitle = "Validation loss of a transformer after the same time and bytes", "Lower is better"
    chart, low, high = Chart(960, 500, f"{title}. {subtitle}."), 1.7, 2.7
    chart.text(24, 36, title, size=19, weight=600)
    chart.text(24, 59, subtitle, "soft", 15)
    left = 64
    for words, colour in [("one worker", "soft"), ("unlimited all-reduce", "text"), *METHODS]:
        if (words, colour) not in METHODS:
            chart.line([(left, 90), (left + 28, 90)], colour, 2.5, dashes=FAINT)
        else:
            chart.dot(left + 22, 90, colour)
        chart.text(left + 36, 95, words)
        left += 66 + 7 * len(words)
    left, alone = 64, statistics.median(losses(runs, "all-reduce", 1, 0, 1))
    chart.text(936, 59, "Rings: the method waits for the slow worker", "soft", 15, "end")
    for panel, (heading, width, cells) in enumerate(PANELS):
        axes = Axes(chart, left, 150, left + width, 460, len(cells), (low, high))
        left += width + 26
        chart.text(axes.x(len(cells) / 2), 134, heading, size=15, anchor="middle", weight=600)
        axes.y_ticks([tenths / 10 for tenths in range(round(10 * low), round(10 * high) + 1)], lambda loss: "" if panel else f"{loss:.1f}")
        axes.x_ticks([i + 0.5 for i in range(len(cells))], lambda x: cells[int(x)][0])
        axes.line([(0, alone), (len(cells), alone)], "soft", 2.5, dashes=FAINT)
        for i, (_, *cell) in enumerate(cells):
            if limits := losses(runs, "all-reduce", *cell):
                axes.line([(x, statistics.median(limits)) for x in (i + 0.05, i + 0.95)], "text", 2.5, dashes=FAINT)
        for place, (method, colour) in enumerate(METHODS):
            offset = 0.5 + (place - 1.5) * 11 * len(cells) / width
            for i, (_, workers, link, slowdown) in enumerate(cells):
                for name, mark in [(method, chart.dot), *[(method + WAITING, chart.ring)] * (slowdown > 1)]:
                    if values := losses(runs, name, workers, link, slowdown):
                        axes.line([(i + offset, min(values)), (i + offset, max(values))], colour, 7, 0.3)
                        mark(axes.x(i + offset), axes.y(min(high, statistics.median(values))), colour)
    chart.save(HERE.parent / "docs" / "images" / "transformer.svg")


def main():
    directory = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else HERE / "learning"
    with open(directory / "transformer.csv", encoding="utf-8") as file:
        runs = list(csv.DictReader(file))
    if not all(losses(runs, DPWA, 4, 128, slowdown) for slowdown in (1, 5)):
        sys.exit(f"transformer.csv lacks the results of {DPWA}: run the table transformer of benchmarks/learning first.")
    draw(runs)


main()
