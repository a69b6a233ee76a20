"""Creates the table and the chart of benchmarks/straggler.sh from the traces of its runs."""

from __future__ import annotations

import argparse
import csv
import math
import statistics
import sys
from collections.abc import Sequence
from pathlib import Path

from chart import Axes, Chart

TARGET = 0.965


#: The tests of one worker's own model: the seconds since the first step of any worker, and the
#: accuracy.
Curve = list[tuple[float, float]]

#: A worker's CSV file, with one row for each step.
Trace = list[dict[str, str]]


class Run:
    """The measurements of one contender in one round.

    Attributes:
        curves: The curve of each worker.
        reached: The time at which the last worker reached the target, or None if one never did.
        step: The median milliseconds of the first worker's steps.
        exchange: The median milliseconds that it spent in exchanges, per step.
    """

    def __init__(self, directory: Path) -> None:
        traces = [read_trace(path) for path in sorted(directory.glob("w*.csv"))]
        start = min(float(trace[0]["started"]) for trace in traces)
        self.curves = [curve_of(trace, start) for trace in traces]
        reached = [time_to_target(curve) for curve in self.curves]
        self.reached = None if None in reached else max(reached)
        self.step = statistics.median(float(step["step_ms"]) for step in traces[0])
        self.exchange = statistics.median(float(step["exchange_ms"]) for step in traces[0])


def read_trace(path: Path) -> Trace:
    with open(path, encoding="utf-8") as file:
        return list(csv.DictReader(file))


def curve_of(trace: Trace, start: float) -> Curve:
    curve = []
    for step in trace:
        if step["test_accuracy"]:
            ended = float(step["started"]) + float(step["step_ms"]) / 1e3
            curve.append((ended - start, float(step["test_accuracy"])))
    return curve


def time_to_target(curve: Curve) -> float | None:
    return next((seconds for seconds, accuracy in curve if accuracy >= TARGET), None)


def load(directory: Path) -> list[Run]:
    """Returns a contender's runs, which are in folders with the numbers of the rounds."""
    rounds = sorted(directory.glob("[0-9]*"), key=lambda path: int(path.name))
    return [Run(folder) for folder in rounds]


def spread(values: Sequence[float | None], digits: int) -> str:
    """Formats the median and the range of the rounds."""
    values = [value for value in values if value is not None]
    if not values:
        return "not reached"
    middle = f"{statistics.median(values):.{digits}f}"
    if len(values) == 1:
        return middle
    return f"{middle} ({min(values):.{digits}f}–{max(values):.{digits}f})"


def at(curve: Curve, seconds: float) -> float:
    """Interpolates the accuracy at a time between two tests."""
    after = next(i for i, (when, _) in enumerate(curve) if when >= seconds)
    t0, a0 = curve[max(after - 1, 0)]
    t1, a1 = curve[after]
    return a1 if t1 == t0 else a0 + (a1 - a0) * (seconds - t0) / (t1 - t0)


def median_curve(curves: list[Curve]) -> Curve:
    """Returns the workers' median accuracy for each second that all curves cover."""
    first = math.ceil(max(curve[0][0] for curve in curves))
    last = int(min(curve[-1][0] for curve in curves))
    return [
        (seconds, statistics.median(at(curve, seconds) for curve in curves))
        for seconds in range(first, last + 1)
    ]


def clock(seconds: float) -> str:
    return f"{seconds:.0f} s" if seconds < 60 else f"{seconds // 60:.0f} min {seconds % 60:.0f} s"


def draw(dpwa: Run, gloo: Run, path: str) -> None:
    """Draws one round."""
    ratio = gloo.reached / dpwa.reached
    end = gloo.curves[0][-1][0]
    chart = Chart(
        960,
        440,
        "Test accuracy over time: four workers, one of them ten times slower. Dpwa passes "
        f"{TARGET:.1%} after {clock(dpwa.reached)}, an all-reduce after {clock(gloo.reached)}.",
    )
    chart.text(24, 36, "Test accuracy over time", size=19, weight=600)
    chart.text(24, 59, "Four workers, one of them ten times slower", "soft", 15)
    axes = Axes(chart, 70, 84, 936, 396, end, (0.80, 0.99))
    axes.y_ticks([0.80, 0.85, 0.90, 0.95], lambda share: f"{100 * share:.0f} %")
    axes.x_ticks(range(0, int(end), 30), lambda seconds: f"{seconds // 60}:{seconds % 60:02}")
    axes.line([(0, TARGET), (end, TARGET)], "soft", 1.2, dashes="1 5")
    chart.text(936, axes.y(TARGET) + 18, f"{100 * TARGET:.1f} %", "soft", 13, "end")

    for curve in dpwa.curves:
        axes.line(curve, "blue", 1.2, 0.35)
    middle = median_curve(dpwa.curves)
    axes.line(gloo.curves[0], "orange", 3)
    axes.line(middle, "blue", 3)
    for run, colour in ((dpwa, "blue"), (gloo, "orange")):
        chart.dot(axes.x(run.reached), axes.y(TARGET), colour, 6)

    x, y = axes.at(middle)[-1]
    chart.text(x + 12, y + 1, "Dpwa", "blue", 16, weight=600)
    target = axes.y(TARGET)
    chart.text(axes.x(dpwa.reached) + 12, target + 22, clock(dpwa.reached), "blue", 16, weight=600)
    chart.text(axes.x(gloo.reached), target + 32, clock(gloo.reached), "orange", 16, "middle", 600)
    x, y = axes.at([(end * 0.27, at(gloo.curves[0], end * 0.27))])[0]
    chart.text(x + 4, y + 30, "All-reduce", "orange", 16, weight=600)
    chart.text(930, 322, f"{ratio:.1f} ×", "blue", 56, "end", 700)
    chart.text(930, 350, f"as fast to {100 * TARGET:.1f} %", "soft", 16, "end")
    chart.save(path)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("traces")
    parser.add_argument("--plot", required=True)
    parser.add_argument("--least", type=float, required=True)
    options = parser.parse_args()
    dpwa = load(Path(options.traces, "dpwa"))
    gloo = load(Path(options.traces, "gloo"))

    print(
        f"| | seconds to {100 * TARGET:.1f} % | step time of a fast worker, ms | time in "
        "exchanges per step, ms |"
    )
    print("|---|---|---|---|")
    for title, runs in (("Dpwa", dpwa), ("PyTorch with gloo's all-reduce", gloo)):
        reached = spread([run.reached for run in runs], 1)
        step = spread([run.step for run in runs], 0)
        exchange = spread([run.exchange for run in runs], 1)
        print(f"| {title} | {reached} | {step} | {exchange} |")
    if any(run.reached is None for run in dpwa + gloo):
        sys.exit(f"Not every run reached {TARGET:.1%}; train for longer (--seconds, --steps).")

    rounds = sorted(zip(dpwa, gloo), key=lambda pair: pair[1].reached / pair[0].reached)
    ratios = [slow.reached / fast.reached for fast, slow in rounds]
    draw(*rounds[len(rounds) // 2], options.plot)
    print(f"\nDpwa is {spread(ratios, 1)} times as fast to {100 * TARGET:.1f} %.")
    if statistics.median(ratios) < options.least:
        sys.exit(f"The speedup is below the required {options.least:g}.")


if __name__ == "__main__":
    main()
