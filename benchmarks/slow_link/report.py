"""The table and the chart. Both take a dictionary from each Run to its entry in results.json."""

from __future__ import annotations

import math
import sys
from pathlib import Path

from settings import BUDGET, BYTES_PER_SECOND, CROSSING, LONGEST_STEP, SNAPSHOTS, STEP, Result, Run

sys.path.append(str(Path(__file__).resolve().parents[1]))
from chart import Axes, Chart

# From back to front: the title and the color.
METHODS = {
    "alone": ("One worker", "soft"),
    "ddp": ("DDP, fp16", "red"),
    "powersgd": ("DDP, PowerSGD", "orange"),
    "localsgd": ("PostLocalSGD", "green"),
    "unlimited": ("DDP, unlimited link", "text"),
    "dpwa": ("Dpwa", "blue"),
}
HIGHEST_LOSS = 2.8

TEXT_COLUMNS = ["Method", "Setting"]
NUMBER_COLUMNS = [
    "Validation loss",
    "Speed-up",
    "Total, s",
    "Start, s",
    "End, s",
    "Start and end",
    "Updates",
    "Samples",
    "MB sent in training",
    "MB sent in the end",
    "Mean step, s",
]

Results = dict[Run, Result]


def final_loss(result: Result) -> float:
    return result["curve"][-1][1]


def total(result: Result) -> float:
    """Returns the seconds from the command to the saved file.

    Older entries, of settings that lost, lack the start.
    """
    return result.get("start", 0) + result["ended"]


def clock(seconds: float) -> str:
    return "{}:{:02}".format(*divmod(round(seconds), 60))


def best_of(results: Results, method: str, budget: int = BUDGET) -> Run | None:
    """Returns the best run of a method's grid, or None. Other layouts do not compete."""
    grid = [
        run for run in results if run.method == method and not run.layout and run.budget == budget
    ]
    return min(grid, key=lambda run: final_loss(results[run]), default=None)


def lengths_alone(results: Results) -> list[Run]:
    """Returns the best run of one worker for each length, each with its own schedule."""
    budgets = sorted({run.budget for run in results if run.method == "alone"})
    return [best_of(results, "alone", budget) for budget in budgets]


def time_alone(results: Results, loss: float) -> float | None:
    """Returns the seconds that one worker needs for a loss, or None outside the measured range.

    The time is interpolated in its logarithm. In the worker's favor, its start is not counted.
    """
    points = [(final_loss(results[run]), results[run]["ended"]) for run in lengths_alone(results)]
    for (worse, shorter), (better, longer) in zip(points, points[1:]):
        if better <= loss <= worse:
            return shorter * math.pow(longer / shorter, (worse - loss) / (worse - better))
    return None


def speed_up(results: Results, run: Run) -> str:
    if run.method == "alone":
        return ""
    seconds = time_alone(results, final_loss(results[run]))
    return f"{seconds / total(results[run]):.1f} ×" if seconds else ""


def row_of(results: Results, run: Run) -> list[str]:
    result = results[run]
    title, _ = METHODS[run.method]
    loss = f"{final_loss(result):.3f}"
    if run == best_of(results, run.method, run.budget):
        loss = f"**{loss}**"
    step = f"{result['step']:.3f}"
    if result["step"] > LONGEST_STEP:
        step += " (overran)"
    start = result.get("start", math.nan) + result.get("joined", 0)
    end = result["ended"] - result["trained"]

    cells = [
        title,
        run.setting,
        loss,
        speed_up(results, run),
        f"{total(result):.0f}",
        f"{start:.1f}",
        f"{end:.1f}",
        f"{(start + end) / total(result):.1%}",
        str(result["updates"]),
        f"{result['samples']:,}",
        f"{result['bytes_in_training'] / 1e6:.1f}",
        f"{result['bytes_in_merge'] / 1e6:.1f}",
        step,
    ]
    return ["" if cell.startswith("nan") else cell for cell in cells]


def table(results: Results) -> str:
    rules = ["---"] * len(TEXT_COLUMNS) + ["---:"] * len(NUMBER_COLUMNS)
    rows = [TEXT_COLUMNS + NUMBER_COLUMNS, rules]
    rows += [row_of(results, run) for run in results]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def draw(results: Results, path: Path) -> None:
    """Draws the best run of each method, and the runs of one worker with more and more time."""
    runs = [best_of(results, method) for method in METHODS if method != "alone"]
    alone = [(results[run]["ended"], final_loss(results[run])) for run in lengths_alone(results)]
    description = "Validation loss over time with four workers on slow links."
    for run in runs:
        title, _ = METHODS[run.method]
        result = results[run]
        description += f" {title}: {final_loss(result):.2f} after {clock(total(result))} minutes."

    chart = Chart(960, 540, description)
    chart.text(24, 36, "Validation loss, from the command to the saved model", size=19, weight=600)
    chart.text(
        24,
        59,
        f"nanoGPT with four workers at {BYTES_PER_SECOND / 125:.0f} kbit/s, where sending the "
        f"model takes {CROSSING} steps. Each dot is a saved model.",
        "soft",
        15,
    )
    end = 1.03 * alone[-1][0]
    lowest = alone[-1][1] - 0.04
    axes = Axes(chart, 60, 88, 930, 496, end, (lowest, HIGHEST_LOSS), logarithmic=True)
    axes.y_ticks([loss for loss in (1.8, 2, 2.2, 2.4, 2.6) if loss > lowest], "{:.1f}".format)
    axes.x_ticks(
        range(0, int(end), 300), lambda seconds: f"{seconds // 60} min" if seconds else "0"
    )

    losses = [alone[0][1] + (alone[-1][1] - alone[0][1]) * i / 40 for i in range(40)]
    axes.line([*((time_alone(results, loss), loss) for loss in losses), alone[-1]], "soft", 2)
    for x, y in axes.at(alone):
        chart.dot(x, y, "soft", 6)
    chart.text(
        axes.x(alone[1][0]) + 12,
        axes.y(alone[1][1]) - 12,
        f"One worker, in {len(alone)} runs of different lengths",
        "soft",
        16,
        weight=600,
    )
    for run in runs:
        draw_run(axes, results, run)
    chart.save(path)


def draw_run(axes: Axes, results: Results, run: Run) -> None:
    title, colour = METHODS[run.method]
    result = results[run]
    points = [result["curve"][0]]
    loss = final_loss(result)
    for when, reached in result["curve"][1:]:
        # A long gap between two snapshots is a wait for the network, during which the model does
        # not change.
        if when - points[-1][0] > 1.5 * run.budget * STEP / SNAPSHOTS:
            points.append((when, points[-1][1]))
        points.append((when, reached))
    width = {"dpwa": 3.5, "unlimited": 1.5}.get(run.method, 2)
    axes.line([(result["start"] + when, reached) for when, reached in points], colour, width)

    x = axes.x(total(result))
    y = axes.y(loss)
    if loss > HIGHEST_LOSS:
        axes.chart.text(x - 6, axes.top + 12, f"↑ {title}: {loss:.2f}", colour, 16, weight=600)
        return
    if seconds := time_alone(results, loss):
        axes.line([(total(result), loss), (seconds, loss)], colour, 1.5, dashes="4 5")
        axes.chart.ring(axes.x(seconds), y, colour, 5.5)
        label = f"{title}: {speed_up(results, run)} as fast"
        weight = 700 if run.method == "dpwa" else 400
        axes.chart.text(x + 12, y + 20, label, colour, 16, weight=weight)
    else:
        axes.chart.text(x + 12, y + 5, title, colour, 16, weight=600)
    axes.chart.dot(x, y, colour, 6)
