"""Draws transformer.svg and learning.svg in docs/images from the results of benchmarks/learning.

    python3 benchmarks/learning.py [DIRECTORY OF THE RESULTS]
"""
import csv
import pathlib
import statistics
import sys

from chart import Axes, Chart

HERE = pathlib.Path(__file__).parent
TICKS = [10, 20, 60, 120, 300, 600, 1200, 3600, 7200, 18000, 36000, 86400]
FAINT = "2 6"
DPWA = "auto"       # the default method; see DpwaMethods
METHODS = [("local SGD", "soft", ""), ("SparseLoCo", "red", ""), ("Streaming DiLoCo", "orange", ""), (DPWA, "blue", "")]
WAITING = " (waiting)"      # ends the name of a rival that waits for the straggler; see Recipe.Waits
PANELS = [      # title, width, and the label, workers, link and slowdown of each cell
    ("4 workers, by steps needed to send the model", 385, [(str(link), 4, link, 1) for link in (8, 32, 128, 512, 2048)]),
    ("128 steps, by number of workers", 305, [(str(workers), workers, 128, 1) for workers in (2, 4, 8, 16)]),
    ("one 5 × slower", 130, [("4 workers, 128 steps", 4, 128, 5)])]


def clock(seconds):
    """120 → 2 min"""
    size, unit = next((size, unit) for size, unit in ((3600, "h"), (60, "min"), (1, "s")) if seconds >= size)
    return f"{seconds / size:.0f} {unit}"


def seconds(trials, workers, method, slowdown="1"):
    """Returns the seconds to the target accuracy on MNIST for each seed, or an empty list if a seed did not reach it."""
    wanted = {
        "problem": "mnist", "optimizer": "sgd", "learning rate": "0.01", "split": "fair", "workers": workers, "method": method,
        "slowdown": slowdown, "step ms": "100", "Mbit/s": "1000", "model MB": "0"}
    found = [trial["seconds"] for trial in trials if wanted.items() <= trial.items()]
    return [] if "" in found else [float(value) for value in found]


def draw(name, title, subtitle, labels, lines):
    """Draws lines of (words, colour, dashes, values for each label). A dot is a median; a pale bar shows the other seeds."""
    chart = Chart(960, 420, f"{title}. {subtitle}.")
    chart.text(24, 36, title, size=19, weight=600)
    chart.text(24, 59, subtitle, "soft", 15)
    everything = [value for *_, points in lines for values in points for value in values]
    if not everything:
        sys.exit(f"There are no results for {name} yet: run benchmarks/learning first.")
    low, high = max(tick for tick in TICKS if tick <= min(everything)), min(tick for tick in TICKS if tick >= max(everything))
    axes = Axes(chart, 80, 130, 936, 380, len(labels), (low, high), logarithmic=True)
    axes.y_ticks([tick for tick in TICKS if low <= tick <= high], clock)
    for i, label in enumerate(labels):
        chart.text(axes.x(i + 0.5), 404, label, "soft", 13, "middle")
    left = 80
    for words, colour, dashes, points in lines:
        chart.line([(left, 98), (left + 34, 98)], colour, 2.5, dashes=dashes)
        chart.text(left + 44, 103, words)
        left += 82 + 7.2 * len(words)
        points = [(i + 0.5, values) for i, values in enumerate(points) if values]
        axes.line([(x, statistics.median(values)) for x, values in points], colour, 2.5, dashes=dashes)
        for x, values in points:
            axes.line([(x, min(values)), (x, max(values))], colour, 7, 0.3)
            chart.dot(axes.x(x), axes.y(statistics.median(values)), colour)
    chart.save(HERE.parent / "docs" / "images" / name)


def losses(runs, method, workers, link, slowdown):
    """The transformer's losses, one for each seed. The cell's settings are those with most seeds, and then the best."""
    cell = {"text": "whole", "method": method, "workers": workers, "link": link, "slowdown": slowdown, "batch": 8, "steps": 1000}
    if slowdown == 1:               # there is nobody to wait for
        cell["method"] = method.removesuffix(WAITING)
    if method == "all-reduce":      # stored as one worker with all batches; see Recipe.AllReduce
        cell |= {"workers": 1, "link": 0, "slowdown": 1, "batch": 8 * workers, "steps": 1000 // slowdown}
    if method == DPWA and link == 128 and workers > 2:      # the other cells have not been repeated with the slow start
        cell["optimizer"] = "ScaledAdamW"
    by_settings = {}
    for run in sorted(runs, key=lambda run: int(run["seed"])):
        if all(run[column] == str(value) for column, value in cell.items()):
            settings = tuple(run[column] for column in ("optimizer", "schedule", "learning rate", "gain", "momentum", "interval"))
            by_settings.setdefault(settings, []).append(float(run["loss"]))
    return min(by_settings.values(), key=lambda values: (-len(values), values[0]), default=[])


def draw_transformer(runs):
    """Draws the cells of the main table. The methods of a cell are side by side, so that equal losses do not hide each other."""
    title, subtitle = "Validation loss of a transformer after the same time and bytes", "Lower is better"
    chart, low, high = Chart(960, 500, f"{title}. {subtitle}."), 1.7, 2.7
    chart.text(24, 36, title, size=19, weight=600)
    chart.text(24, 59, subtitle, "soft", 15)
    left = 64
    for words, colour, dashes in [("one worker", "soft", FAINT), ("unlimited all-reduce", "text", FAINT), *METHODS]:
        words = "Dpwa" if words == DPWA else words
        if dashes is FAINT:
            chart.line([(left, 90), (left + 28, 90)], colour, 2.5, dashes=dashes)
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
        for place, (method, colour, _) in enumerate(METHODS):
            offset = 0.5 + (place - 1.5) * 11 * len(cells) / width
            for i, (_, workers, link, slowdown) in enumerate(cells):
                for name, mark in [(method, chart.dot), *[(method + WAITING, chart.ring)] * (slowdown > 1)]:
                    if values := losses(runs, name, workers, link, slowdown):
                        axes.line([(i + offset, min(values)), (i + offset, max(values))], colour, 7, 0.3)
                        mark(axes.x(i + offset), axes.y(min(high, statistics.median(values))), colour)
    chart.save(HERE.parent / "docs" / "images" / "transformer.svg")


def read(name):
    with open(pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else HERE / "learning") / name, encoding="utf-8") as file:
        return list(csv.DictReader(file))


def main():
    runs = read("transformer.csv")
    if not all(losses(runs, DPWA, 4, 128, slowdown) for slowdown in (1, 5)):
        sys.exit(f"transformer.csv lacks the results of {DPWA}: run the table transformer of benchmarks/learning first.")
    draw_transformer(runs)
    trials = read("results.csv")
    alone, workers = seconds(trials, "1", "all-reduce"), ["2", "4", "8", "16"]
    labels = ["1 worker", *(f"{n} workers" for n in workers)]
    draw("learning.svg", "Time to 96.5 % on MNIST", "A step takes 100 ms, or 1 s on the straggler", labels, [
        (words, colour, dashes, [alone, *(seconds(trials, n, method, slowdown) for n in workers)])
        for words, colour, dashes, method, slowdown in (
            ("all-reduce", "orange", FAINT, "all-reduce", "1"), ("all-reduce, one straggler", "orange", "", "all-reduce", "10"),
            ("Dpwa", "blue", FAINT, "ad-psgd", "1"), ("Dpwa, one straggler", "blue", "", "ad-psgd", "10"))])


main()
