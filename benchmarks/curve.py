#!/usr/bin/env python3
"""Draws the training loss that a Trainer has sent to TensorBoard, under DistributedDataParallel and under Dpwa.

Two workers train the tiny Llama model from python/tests/programs.py on a text file. Rank 0, which writes the logs, is five times as slow as
rank 1. The picture is drawn from the event files. Requires the packages dpwa, transformers, accelerate and tensorboardX.

    python3 benchmarks/curve.py TEXT --plot docs/images/curve.svg
"""
import argparse
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

from chart import Axes, Chart
from tensorboardX.proto.event_pb2 import Event

PROGRAMS = Path(__file__).resolve().parent.parent / "python" / "tests" / "programs.py"
STEPS, BATCH = 400, 8


def train(*arguments):
    """Returns the events of the training loss."""
    command = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc_per_node", 2, PROGRAMS, "trainer", "--tensorboard",
               "--text", options.text.resolve(), "--batch", BATCH, "--samples", 2 * STEPS * BATCH, "--seed", 1, "--bf16",
               "--pause", 0.15, "--slowdown", 0.2, "--dpwa", '{"ddp_ranks": 2}', *arguments]
    with tempfile.TemporaryDirectory() as folder:
        run = subprocess.run(list(map(str, command)), cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if run.returncode != 0:
            sys.exit(run.stdout)
        file, = Path(folder).rglob("events.out.tfevents.*")
        return [event for event in read_events(file.read_bytes()) if [value.tag for value in event.summary.value] == ["train/loss"]]


def read_events(data):
    """Reads TFRecords: a length and its checksum, and then an event and its checksum."""
    while data:
        length, = struct.unpack_from("<Q", data)
        yield Event.FromString(data[12:12 + length])
        data = data[16 + length:]


def draw(ddp, dpwa):
    chart = Chart(760, 400, "The training loss in TensorBoard with a slow rank 0. Dpwa's curve has the same steps as DDP's, and nearly the same values.")
    chart.text(64, 34, "train/loss in TensorBoard, with a slow rank 0", size=17, weight=600)
    axes = Axes(chart, 64, 56, 724, 340, STEPS, (2, 5.5))
    axes.y_ticks((2, 3, 4, 5), str)
    axes.x_ticks(range(0, STEPS + 1, 100), str)
    chart.text(394, 386, "global step", "soft", 13, "middle")
    for row, (name, events, colour) in enumerate((("DDP", ddp, "orange"), ("Dpwa", dpwa, "blue"))):
        points = [(event.step, event.summary.value[0].simple_value) for event in events]
        axes.line(points, colour, 2.5)
        for point in axes.at(points):
            chart.dot(*point, colour, 3.5)
        text = f"{len(points)} points, last loss {points[-1][1]:.2f}, {events[-1].wall_time - events[0].wall_time:.0f} s"
        chart.text(460, 120 + 24 * row, name, colour, 15, "end", 600)
        chart.text(472, 120 + 24 * row, text, "soft", 14)
        print(f"{name}: {text}")
    chart.save(options.plot)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("text", type=Path)
    parser.add_argument("--plot", required=True)
    options = parser.parse_args()

    curves = train("--ddp"), train()
    draw(*curves)
    if [event.step for event in curves[0]] != [event.step for event in curves[1]]:
        sys.exit("The curves have different steps.")
