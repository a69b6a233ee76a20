"""Creates the table and the chart of benchmarks/straggler.sh from the traces of its runs."""
import argparse
import csv
import glob
import math
import os
import statistics
import sys

from chart import Axes, Chart

TARGET = 0.965


class Run:
    """One contender in one round. `curves` has the tests of each worker's own model: (seconds since the first worker's first step, accuracy)."""

    def __init__(self, directory):
        workers = []
        for path in sorted(glob.glob(os.path.join(directory, "w*.csv"))):
            with open(path, encoding="utf-8") as file:
                workers.append(list(csv.DictReader(file)))
        start = min(float(steps[0]["started"]) for steps in workers)
        self.curves = [[(float(s["started"]) + float(s["step_ms"]) / 1e3 - start, float(s["test_accuracy"])) for s in steps if s["test_accuracy"]] for steps in workers]
        reached = [next((seconds for seconds, accuracy in curve if accuracy >= TARGET), None) for curve in self.curves]
        self.reached = None if None in reached else max(reached)
        """When the last worker's own model reached the target."""
        self.step = statistics.median(float(s["step_ms"]) for s in workers[0])
        self.exchange = statistics.median(float(s["exchange_ms"]) for s in workers[0])


def load(directory):
    return [Run(round_) for round_ in sorted(glob.glob(os.path.join(directory, "*")), key=lambda path: int(os.path.basename(path)))]


def spread(values, digits):
    values = [value for value in values if value is not None]
    if not values:
        return "not reached"
    middle = f"{statistics.median(values):.{digits}f}"
    return middle if len(values) == 1 else f"{middle} ({min(values):.{digits}f}–{max(values):.{digits}f})"


def at(curve, seconds):
    """The accuracy at a time between two tests."""
    after = next(i for i, (when, _) in enumerate(curve) if when >= seconds)
    (t0, a0), (t1, a1) = curve[max(after - 1, 0)], curve[after]
    return a1 if t1 == t0 else a0 + (a1 - a0) * (seconds - t0) / (t1 - t0)


def clock(seconds):
    return f"{seconds:.0f} s" if seconds < 60 else f"{seconds // 60:.0f} min {seconds % 60:.0f} s"


def draw(dpwa, gloo, path):
    """Draws one round."""
    ratio, end = gloo.reached / dpwa.reached, gloo.curves[0][-1][0]
    chart = Chart(960, 440, f"Test accuracy over time: four workers, one of them ten times slower. Dpwa passes {TARGET:.1%} after {clock(dpwa.reached)}, an all-reduce after {clock(gloo.reached)}.")
    chart.text(24, 36, "Test accuracy over time", size=19, weight=600)
    chart.text(24, 59, "Four workers, one of them ten times slower", "soft", 15)
    axes = Axes(chart, 70, 84, 936, 396, end, (0.80, 0.99))
    axes.y_ticks([0.80, 0.85, 0.90, 0.95], lambda share: f"{100 * share:.0f} %")
    axes.x_ticks(range(0, int(end), 30), lambda seconds: f"{seconds // 60}:{seconds % 60:02}")
    axes.line([(0, TARGET), (end, TARGET)], "soft", 1.2, dashes="1 5")
    chart.text(936, axes.y(TARGET) + 18, f"{100 * TARGET:.1f} %", "soft", 13, "end")

    for curve in dpwa.curves:
        axes.line(curve, "blue", 1.2, 0.35)
    common = range(math.ceil(max(curve[0][0] for curve in dpwa.curves)), int(min(curve[-1][0] for curve in dpwa.curves)) + 1)
    middle = [(seconds, statistics.median(at(curve, seconds) for curve in dpwa.curves)) for seconds in common]
    axes.line(gloo.curves[0], "orange", 3)
    axes.line(middle, "blue", 3)
    for run, colour in ((dpwa, "blue"), (gloo, "orange")):
        chart.dot(axes.x(run.reached), axes.y(TARGET), colour, 6)

    x, y = axes.at(middle)[-1]
    chart.text(x + 12, y + 1, "Dpwa", "blue", 16, weight=600)
    chart.text(axes.x(dpwa.reached) + 12, axes.y(TARGET) + 22, clock(dpwa.reached), "blue", 16, weight=600)
    chart.text(axes.x(gloo.reached), axes.y(TARGET) + 32, clock(gloo.reached), "orange", 16, "middle", 600)
    x, y = axes.at([(end * 0.27, at(gloo.curves[0], end * 0.27))])[0]
    chart.text(x + 4, y + 30, "All-reduce", "orange", 16, weight=600)
    chart.text(930, 322, f"{ratio:.1f} ×", "blue", 56, "end", 700)
    chart.text(930, 350, f"as fast to {100 * TARGET:.1f} %", "soft", 16, "end")
    chart.save(path)


def main():
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("traces")
    arguments.add_argument("--plot", required=True)
    arguments.add_argument("--least", type=float, required=True)
    chosen = arguments.parse_args()
    dpwa, gloo = load(os.path.join(chosen.traces, "dpwa")), load(os.path.join(chosen.traces, "gloo"))

    print(f"| | seconds to {100 * TARGET:.1f} % | step time of a fast worker, ms | time in exchanges per step, ms |")
    print("|---|---|---|---|")
    for title, runs in (("Dpwa", dpwa), ("PyTorch with gloo's all-reduce", gloo)):
        print(f"| {title} | {spread([run.reached for run in runs], 1)} | {spread([run.step for run in runs], 0)} | {spread([run.exchange for run in runs], 1)} |")
    if any(run.reached is None for run in dpwa + gloo):
        sys.exit(f"Not every run reached {TARGET:.1%}; train for longer (--seconds, --steps).")

    rounds = sorted(zip(dpwa, gloo), key=lambda pair: pair[1].reached / pair[0].reached)
    ratios = [slow.reached / fast.reached for fast, slow in rounds]
    draw(*rounds[len(rounds) // 2], chosen.plot)
    print(f"\nDpwa is {spread(ratios, 1)} times as fast to {100 * TARGET:.1f} %.")
    if statistics.median(ratios) < chosen.least:
        sys.exit(f"The speedup is below the required {chosen.least:g}.")


main()
