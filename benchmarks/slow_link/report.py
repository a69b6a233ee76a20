"""The table and the chart. Both take a dictionary from each Run to its entry in results.json."""
import math
import sys
from pathlib import Path

from settings import BUDGET, BYTES_PER_SECOND, CROSSING, LONGEST_STEP, SNAPSHOTS, STEP

sys.path.append(str(Path(__file__).resolve().parents[1]))
from chart import Axes, Chart

# From back to front: the title and the color.
METHODS = {"alone": ("One worker", "soft"), "ddp": ("DDP, fp16", "red"), "powersgd": ("DDP, PowerSGD", "orange"),
           "localsgd": ("PostLocalSGD", "green"), "unlimited": ("DDP, unlimited link", "text"), "dpwa": ("Dpwa", "blue")}
HIGHEST_LOSS = 2.8


def final_loss(result):
    return result["curve"][-1][1]


def total(result):
    """Returns the seconds from the command to the saved file. Older entries, of settings that lost, lack the start."""
    return result.get("start", 0) + result["ended"]


def clock(seconds):
    return "{}:{:02}".format(*divmod(round(seconds), 60))


def best_of(results, method, budget=BUDGET):
    """Returns the best run of a method's grid, or None. Other layouts do not compete."""
    grid = [run for run in results if run.method == method and not run.layout and run.budget == budget]
    return min(grid, key=lambda run: final_loss(results[run]), default=None)


def lengths_alone(results):
    """Returns the best run of one worker for each length, each with its own schedule."""
    return [best_of(results, "alone", budget) for budget in sorted({run.budget for run in results if run.method == "alone"})]


def time_alone(results, loss):
    """Returns the seconds that one worker needs for a loss, interpolated in their logarithm; None outside the measured lengths.

    In its favor, its start is not counted.
    """
    points = [(final_loss(results[run]), results[run]["ended"]) for run in lengths_alone(results)]
    for (worse, shorter), (better, longer) in zip(points, points[1:]):
        if better <= loss <= worse:
            return shorter * math.pow(longer / shorter, (worse - loss) / (worse - better))
    return None


def speed_up(results, run):
    seconds = run.method != "alone" and time_alone(results, final_loss(results[run]))
    return f"{seconds / total(results[run]):.1f} ×" if seconds else ""


def table(results):
    rows = [("Method", "Setting", "Validation loss", "Speed-up", "Total, s", "Start, s", "End, s", "Start and end", "Updates", "Samples",
             "MB sent in training", "MB sent in the end", "Mean step, s"), ("---", "---", *["---:"] * 11)]
    for run, result in results.items():
        loss = ("**{:.3f}**" if run == best_of(results, run.method, run.budget) else "{:.3f}").format(final_loss(result))
        start, end = result.get("start", math.nan) + result.get("joined", 0), result["ended"] - result["trained"]
        step = f"{result['step']:.3f}" + (" (overran)" if result["step"] > LONGEST_STEP else "")
        rows.append((METHODS[run.method][0], run.setting, loss, speed_up(results, run), f"{total(result):.0f}", f"{start:.1f}",
                     f"{end:.1f}", f"{(start + end) / total(result):.1%}", str(result["updates"]), f"{result['samples']:,}",
                     f"{result['bytes_in_training'] / 1e6:.1f}", f"{result['bytes_in_merge'] / 1e6:.1f}", step))
    return "\n".join(f"| {' | '.join('' if cell.startswith('nan') else cell for cell in row)} |" for row in rows)


def draw(results, path):
    """Draws the best run of each method, and the saved models of one worker with more and more time."""
    runs = [best_of(results, method) for method in METHODS if method != "alone"]
    alone = [(results[run]["ended"], final_loss(results[run])) for run in lengths_alone(results)]
    chart = Chart(960, 540, "Validation loss over time with four workers on slow links. " + " ".join(
        f"{METHODS[run.method][0]}: {final_loss(results[run]):.2f} after {clock(total(results[run]))} minutes." for run in runs))
    chart.text(24, 36, "Validation loss, from the command to the saved model", size=19, weight=600)
    chart.text(24, 59, f"nanoGPT with four workers at {BYTES_PER_SECOND / 125:.0f} kbit/s, where sending the model takes {CROSSING} steps. "
                       "Each dot is a saved model.", "soft", 15)
    end, lowest = 1.03 * alone[-1][0], alone[-1][1] - 0.04
    axes = Axes(chart, 60, 88, 930, 496, end, (lowest, HIGHEST_LOSS), logarithmic=True)
    axes.y_ticks([loss for loss in (1.8, 2, 2.2, 2.4, 2.6) if loss > lowest], "{:.1f}".format)
    axes.x_ticks(range(0, int(end), 300), lambda seconds: f"{seconds // 60} min" if seconds else "0")

    losses = [alone[0][1] + (alone[-1][1] - alone[0][1]) * i / 40 for i in range(40)]
    axes.line([*((time_alone(results, loss), loss) for loss in losses), alone[-1]], "soft", 2)
    for x, y in axes.at(alone):
        chart.dot(x, y, "soft", 6)
    chart.text(axes.x(alone[1][0]) + 12, axes.y(alone[1][1]) - 12,
               f"One worker, in {len(alone)} runs of different lengths", "soft", 16, weight=600)
    for run in runs:
        draw_run(axes, results, run)
    chart.save(path)


def draw_run(axes, results, run):
    (title, colour), result = METHODS[run.method], results[run]
    points, loss = [result["curve"][0]], final_loss(result)
    for when, reached in result["curve"][1:]:
        # A long gap between two snapshots is a wait for the network, during which the model does not change.
        if when - points[-1][0] > 1.5 * run.budget * STEP / SNAPSHOTS:
            points.append((when, points[-1][1]))
        points.append((when, reached))
    axes.line([(result["start"] + when, reached) for when, reached in points], colour, {"dpwa": 3.5, "unlimited": 1.5}.get(run.method, 2))
    x, y = axes.x(total(result)), axes.y(loss)
    if loss > HIGHEST_LOSS:
        axes.chart.text(x - 6, axes.top + 12, f"↑ {title}: {loss:.2f}", colour, 16, weight=600)
        return
    if seconds := time_alone(results, loss):
        axes.line([(total(result), loss), (seconds, loss)], colour, 1.5, dashes="4 5")
        axes.chart.ring(axes.x(seconds), y, colour, 5.5)
        axes.chart.text(x + 12, y + 20, f"{title}: {speed_up(results, run)} as fast", colour, 16,
                        weight=700 if run.method == "dpwa" else 400)
    else:
        axes.chart.text(x + 12, y + 5, title, colour, 16, weight=600)
    axes.chart.dot(x, y, colour, 6)
