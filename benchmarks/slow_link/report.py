"""The table and the chart. Both take a dictionary from each Run to its entry in results.json."""
import sys
from pathlib import Path

from settings import BUDGET, BYTES_PER_SECOND, CROSSING, LONGEST_STEP, SNAPSHOTS, STEP

sys.path.append(str(Path(__file__).resolve().parents[1]))
from chart import Axes, Chart

# From back to front: the title and the color.
METHODS = {"alone": ("One worker", "soft"), "ddp": ("DDP, fp16", "red"), "powersgd": ("DDP, PowerSGD", "orange"),
           "localsgd": ("PostLocalSGD", "green"), "dpwa": ("Dpwa", "blue")}
LABEL_HEIGHT, HIGHEST_LOSS = 40, 4.25


def final_loss(result):
    return result["curve"][-1][1]


def has_merge(result):
    return result["ended"] > result["trained"]


def clock(seconds):
    return "{}:{:02}".format(*divmod(round(seconds), 60))


def best_of(results, method, budget=BUDGET):
    """Returns the best run of a method's grid, or None. Other layouts do not compete."""
    grid = [run for run in results if run.method == method and not run.layout and run.budget == budget]
    return min(grid, key=lambda run: final_loss(results[run]), default=None)


def table(results):
    rows = [("Method", "Setting", "Validation loss", "Before the merge", "Training, s", "Final merge, s", "Updates", "Samples",
             "MB sent in training", "MB sent in the merge", "Mean step, s"), ("---", "---", *["---:"] * 9)]
    for run, result in results.items():
        loss = ("**{:.3f}**" if run == best_of(results, run.method) else "{:.3f}").format(final_loss(result))
        before, seconds, megabytes = ("–",) * 3 if not has_merge(result) else (
            f"{result['curve'][-2][1]:.3f}", f"{result['ended'] - result['trained']:.0f}", f"{result['bytes_in_merge'] / 1e6:.1f}")
        step = f"{result['step']:.3f}" + (" (overran)" if result["step"] > LONGEST_STEP else "")
        rows.append((METHODS[run.method][0], run.setting, loss, before, f"{result['trained']:.0f}", seconds, str(result["updates"]),
                     f"{result['samples']:,}", f"{result['bytes_in_training'] / 1e6:.1f}", megabytes, step))
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def draw(results, path):
    """Draws the best run of each method, and one worker with more time, which shows what waiting for a merge is worth."""
    best = [best_of(results, "alone", 2 * BUDGET), *(best_of(results, method) for method in METHODS)]
    shown = {run: results[run] for run in best if run}
    ranking = sorted(shown, key=lambda run: final_loss(shown[run]))
    chart = Chart(960, 540, "Validation loss over time with four workers on slow links. " + " ".join(
        f"{METHODS[run.method][0]}: {final_loss(shown[run]):.2f} after {clock(shown[run]['ended'])} minutes." for run in ranking))
    chart.text(24, 36, "Validation loss over time on slow links", size=19, weight=600)
    chart.text(24, 59, f"nanoGPT with four workers at {BYTES_PER_SECOND / 125:.0f} kbit/s, where sending the model takes {CROSSING} steps. "
                       "Best setting of each method.", "soft", 15)
    end, lowest = 1.02 * max(result["ended"] for result in shown.values()), final_loss(shown[ranking[0]]) - 0.08
    axes = Axes(chart, 60, 88, 720, 496, end, (lowest, HIGHEST_LOSS), logarithmic=True)
    axes.y_ticks([loss for loss in (1.8, 2, 2.2, 2.4, 2.6, 3, 3.5, 4) if loss > lowest], "{:.1f}".format)
    axes.x_ticks(range(0, int(end), 60 if end < 720 else 120), lambda seconds: f"{seconds // 60} min" if seconds else "0")
    axes.line([(BUDGET * STEP, lowest), (BUDGET * STEP, HIGHEST_LOSS)], "soft", 1, 0.5)
    chart.text(axes.x(BUDGET * STEP) + 8, axes.top + 12, "Training ends. Dashed: waiting for the final merge", "soft", 13)
    for run, result in shown.items():
        draw_curve(axes, run, result)

    # The labels stand beside their final losses, and move up where they would overlap.
    y = axes.bottom + LABEL_HEIGHT - 16
    for run in ranking:
        result, colour = shown[run], METHODS[run.method][1]
        loss = final_loss(result)
        y = min(axes.y(loss), y - LABEL_HEIGHT)
        chart.line([(axes.x(result["ended"]) + 9, axes.y(loss)), (axes.right + 4, axes.y(loss)), (axes.right + 22, y)], colour, 1, 0.35)
        chart.text(axes.right + 28, y + 2, f"{loss:.2f}", colour, 16, weight=700)
        chart.text(axes.right + 76, y + 2, METHODS[run.method][0], colour, 16, weight=600)
        duration = f"{clock(result['trained'])} + {clock(result['ended'] - result['trained'])} merge" if has_merge(result) else (
            f"after {clock(result['ended'])}")
        chart.text(axes.right + 76, y + 18, duration, "soft", 12.5)
    chart.save(path)


def draw_curve(axes, run, result):
    colour, curve = METHODS[run.method][1], result["curve"]
    width, opacity = (1.5, 0.6) if run.budget > BUDGET else (3.5 if run.method == "dpwa" else 2.5, 1)
    points = [curve[0]]
    for when, loss in curve[1:-1] if has_merge(result) else curve[1:]:
        # A long gap between two snapshots is a wait for the network, during which the model does not change.
        if when - points[-1][0] > 1.5 * run.budget * STEP / SNAPSHOTS:
            points.append((when, points[-1][1]))
        points.append((when, loss))
    axes.line(points, colour, width, opacity)
    if has_merge(result):
        # The merged model is of no use before the merge has ended, so the curve drops only then.
        when, loss = curve[-2]
        axes.line([(when, loss), (result["ended"], loss), (result["ended"], final_loss(result))], colour, 2, dashes="5 6")
        axes.chart.ring(axes.x(when), axes.y(loss), colour, 6)
    axes.chart.dot(axes.x(result["ended"]), axes.y(final_loss(result)), colour, 6)
