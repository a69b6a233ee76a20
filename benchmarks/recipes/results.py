"""Keeps the results in a CSV file, so that no training runs twice.

Several processes may share the file.
"""

from __future__ import annotations

import dataclasses
import functools
import math
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from tasks import TASKS, Task
from training import Recipe, train

PATH = Path(__file__).with_name("results.csv")

#: Trains a recipe, and returns the fields of a Result.
Train = Callable[[Task, Any], tuple[float, float, float]]


class Result(NamedTuple):
    loss: float  #: on the test set; infinite if the training has diverged
    accuracy: float  #: NaN unless the model is a classifier
    factor: float  #: of the learning rate, near the end


@functools.cache
def load_task(name: str, data: Path) -> Task:
    return TASKS[name](data)


def results_of(
    recipe: Recipe, data: Path, seeds: int, train: Train = train, path: Path = PATH
) -> list[Result]:
    return [result_of(recipe.but(seed=seed), data, train, path) for seed in range(1, seeds + 1)]


def result_of(recipe: Recipe, data: Path, train: Train, path: Path) -> Result:
    """Returns the stored result of a recipe, and trains it first if there is none."""
    if not path.exists():
        columns = [field.name for field in dataclasses.fields(recipe)]
        path.write_text(",".join([*columns, *Result._fields]) + "\n")

    key = ",".join(map(str, dataclasses.astuple(recipe))) + ","
    lines = path.read_text("utf-8").splitlines()
    line = next((line for line in lines if line.startswith(key)), None)
    if line is None:
        values = train(load_task(recipe.task, data), recipe)
        line = key + ",".join(f"{value:.5g}" for value in values)
        print(line, file=sys.stderr)
        with path.open("a", encoding="utf-8") as file:
            file.write(line + "\n")
    loss, accuracy, factor = map(float, line.removeprefix(key).split(","))
    return Result(math.inf if math.isnan(loss) else loss, accuracy, factor)
