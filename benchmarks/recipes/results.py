"""Keeps the results in a CSV file, so that no training runs twice. Several processes may share the file."""
import dataclasses
import functools
import sys
from pathlib import Path

from tasks import TASKS
from training import Recipe, train

PATH = Path(__file__).with_name("results.csv")


@functools.cache
def load_task(name, data):
    return TASKS[name](data)


def result_of(recipe, data):
    """Returns the test loss, the accuracy and the factor."""
    if not PATH.exists():
        PATH.write_text(",".join(field.name for field in dataclasses.fields(Recipe)) + ",loss,accuracy,factor\n")
    key = ",".join(map(str, dataclasses.astuple(recipe))) + ","
    line = next((line for line in PATH.read_text("utf-8").splitlines() if line.startswith(key)), None)
    if line is None:
        line = key + ",".join(f"{value:.5g}" for value in train(load_task(recipe.task, data), recipe))
        print(line, file=sys.stderr)
        with PATH.open("a", encoding="utf-8") as file:
            file.write(line + "\n")
    return [float(value) for value in line.removeprefix(key).split(",")]
