"""Keeps the results in a CSV file, so that no training runs twice. Several processes may share the file."""
import dataclasses
import functools
import math
import sys
from pathlib import Path
from typing import NamedTuple

from tasks import TASKS
from training import Recipe, train

PATH = Path(__file__).with_name("results.csv")


class Result(NamedTuple):
    loss: float  #: on the test set; infinite if the training has diverged
    accuracy: float  #: NaN unless the model is a classifier
    factor: float  #: of the learning rate, near the end


@functools.cache
def load_task(name, data):
    return TASKS[name](data)


def results_of(recipe, data, seeds):
    return [result_of(recipe.but(seed=seed), data) for seed in range(1, seeds + 1)]


def result_of(recipe, data):
    if not PATH.exists():
        PATH.write_text(",".join(field.name for field in dataclasses.fields(Recipe)) + ",loss,accuracy,factor\n")
    key = ",".join(map(str, dataclasses.astuple(recipe))) + ","
    line = next((line for line in PATH.read_text("utf-8").splitlines() if line.startswith(key)), None)
    if line is None:
        line = key + ",".join(f"{value:.5g}" for value in train(load_task(recipe.task, data), recipe))
        print(line, file=sys.stderr)
        with PATH.open("a", encoding="utf-8") as file:
            file.write(line + "\n")
    loss, accuracy, factor = map(float, line.removeprefix(key).split(","))
    return Result(math.inf if math.isnan(loss) else loss, accuracy, factor)
