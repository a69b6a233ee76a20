"""Creates the table and the chart of benchmarks/restarts.sh from the output of `dpwa run --json`."""
import argparse
import datetime
import json
import os
import statistics
import sys

from chart import Axes, Chart

WORKERS = 8


class Life:
    """One process of a worker, from its first test to its end. `tests` are (seconds, loss on the test images)."""

    def __init__(self, worker):
        self.worker, self.tests, self.was_killed, self.end = worker, [], False, 0.0


class Run:
    """One run. All times are in seconds since its first test."""

    def __init__(self, path):
        lives, now = [], {}
        with open(path, encoding="utf-8") as file:
            for event in map(json.loads, file):
                seconds = datetime.datetime.fromisoformat(event["time"][:26].rstrip("Z")).timestamp()
                if event["event"] == "started":
                    now[event["worker"]] = Life(event["worker"])
                    lives.append(now[event["worker"]])
                elif event["event"] == "output" and "test_loss" in event.get("data", {}):
                    now[event["worker"]].tests.append((seconds, event["data"]["test_loss"]))
                elif event["event"] == "exited":
                    now[event["worker"]].was_killed, now[event["worker"]].end = event["outcome"] != "succeeded", seconds
        self.kills = sum(life.was_killed for life in lives)
        self.lives = [life for life in lives if life.tests]
        start = min(life.tests[0][0] for life in self.lives)
        for life in self.lives:
            life.end -= start
            life.tests = [(seconds - start, loss) for seconds, loss in life.tests]
        finals = [life.tests[-1][1] for life in self.lives if not life.was_killed]
        self.finished, self.worst, self.final = len(finals), max(finals), statistics.fmean(finals)
        self.end = max(life.end for life in self.lives)

    def mean(self):
        """The mean loss of the workers that run, every half second."""
        points = []
        for seconds in (half / 2 for half in range(int(2 * self.end) + 1)):
            running = [life.tests for life in self.lives if life.tests[0][0] <= seconds <= life.tests[-1][0]]
            if running:
                points.append((seconds, statistics.fmean(min(tests, key=lambda test: abs(test[0] - seconds))[1] for tests in running)))
        return points


def draw(control, killed, every, path):
    """Losses above, and below them when each worker ran."""
    end = max(control.end, killed.end)
    losses = [loss for run in (control, killed) for _, loss in run.mean()]
    low, high = min(losses) * 0.8, max(losses) * 1.1
    chart = Chart(960, 540, f"Loss of eight workers over time: with a random worker killed every {every:g} seconds it falls as it does without kills.")
    chart.text(24, 36, f"A random worker is killed every {every:g} seconds", size=19, weight=600)
    chart.text(24, 59, "It restarts, and continues from the model of a peer", "soft", 15)

    axes = Axes(chart, 70, 80, 936, 350, end, (low, high), logarithmic=True)
    axes.y_ticks([tick for tick in (0.05, 0.1, 0.2, 0.5, 1, 2) if low < tick < high], lambda loss: f"{loss:g}")
    axes.line(control.mean(), "orange", 9, 0.45)
    for life in killed.lives:
        axes.line(life.tests, "blue", 1, 0.4)
    axes.line(killed.mean(), "blue", 2.5)
    for y, colour, width, opacity, words in ((112, "blue", 2.5, 1, "test loss with kills"), (138, "orange", 9, 0.45, "the same run without kills")):
        chart.line([(688, y), (720, y)], colour, width, opacity)
        chart.text(734, y + 5, words, size=15)

    top, height = 384, 16
    for life in killed.lives:
        y, begin, last = top + height * (int(life.worker[1:]) - 1), axes.x(life.tests[0][0]), axes.x(life.end)
        chart.line([(begin, y), (last, y)], "blue", 5, 0.5)
        if life.was_killed:
            chart.line([(last - 4, y - 4), (last + 4, y + 4)], "red", 2.5)
            chart.line([(last - 4, y + 4), (last + 4, y - 4)], "red", 2.5)
    for i in range(WORKERS):
        chart.text(60, top + height * i + 4.5, f"w{i + 1}", "soft", 12, "end")
    for seconds in range(0, int(end) + 1, 10):
        chart.text(axes.x(seconds), top + height * WORKERS + 14, f"{seconds} s", "soft", 13, "middle")
    chart.save(path)


def main():
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("out")
    arguments.add_argument("--plot", required=True)
    arguments.add_argument("--every", type=float, required=True)
    arguments.add_argument("--factor", type=float, required=True)
    chosen = arguments.parse_args()
    control, killed = (Run(os.path.join(chosen.out, f"{name}.events")) for name in ("control", "killed"))
    draw(control, killed, chosen.every, chosen.plot)

    # Compares at the same time, so a run that takes longer because of the kills gains nothing by it.
    loss = min(killed.mean(), key=lambda point: abs(point[0] - control.end))[1]
    print("| | with kills | without |\n|---|---|---|")
    print(f"| kill -9 | {killed.kills} | {control.kills} |")
    print(f"| workers that finished | {killed.finished} of {WORKERS} | {control.finished} of {WORKERS} |")
    print(f"| mean test loss after {control.end:.0f} s | {loss:.3f} | {control.final:.3f} |")
    print(f"| test loss at the end, worst worker | {killed.worst:.3f} | {control.worst:.3f} |")
    print(f"| seconds of training | {killed.end:.0f} | {control.end:.0f} |")
    print(f"\nThe mean loss is {loss / control.final:.2f} times that without kills.")
    if killed.kills == 0:
        sys.exit("No worker was killed.")
    if min(killed.finished, control.finished) < WORKERS:
        sys.exit("Not every worker finished.")
    if loss > chosen.factor * control.final:
        sys.exit(f"The loss ratio exceeds the limit of {chosen.factor:g}.")


main()
