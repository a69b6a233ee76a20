"""Evaluates the files that the trainings of learning.py have saved, and prints the tables."""

from __future__ import annotations

import math
import statistics
from pathlib import Path
from typing import Any

from device import DEVICE

# isort: split
import torch
from corpus import Corpus
from learning_worker import MODEL_FILE, Recipe
from runs import Failure, Run, print_head, print_row

WORKERS = 4
EVALUATED_BATCHES = 64

COLUMNS = [
    "row",
    "held-out loss",
    "training",
    "end",
    "step",
    "T",
    "steps per visit",
    "upload",
    "missed messages",
    "factor of the rate",
]

LEGEND = (
    "The rows limited and unlimited have four workers with Dpwa. The rows quarter, half and all "
    "have one process with that share of the samples. Uploading the weights once takes T steps."
)

#: the steps of the rows with one process, as multiples of one worker's steps
BASELINES = {"quarter": 1, "half": 2, "all": 4}


def speed_up(loss: float, baselines: list[tuple[float, float]]) -> str:
    """Interpolates between pairs of steps and loss, which are ordered by their steps."""
    worse = sum(other > loss for _, other in baselines)
    index = min(max(worse, 1), len(baselines) - 1)
    (fewer, higher), (more, lower) = baselines[index - 1 : index + 1]
    if higher <= lower:
        return "unknown, because more steps have not helped one process"
    value = fewer * (more / fewer) ** ((higher - loss) / (higher - lower))
    return f"{value:.2f}" if index == worse else f"{value:.2f} (extrapolated)"


class Report:
    def __init__(self, recipe: Recipe, corpus_file: Path, max_upload: float) -> None:
        self._model = recipe.create_model()
        self._weights = sum(weight.numel() for weight in self._model.parameters())
        windows = Corpus(corpus_file, recipe.context).held_out(EVALUATED_BATCHES * recipe.batch)
        self._batches = windows.split(recipe.batch)
        self._chance = math.log(recipe.vocabulary)
        self._max_upload = max_upload
        self._losses: dict[str, float] = {}
        self._warnings: list[str] = []
        self._failures: list[str] = []
        print(f"{self._weights / 1e6:.1f} M weights; the limit is {max_upload:g} Mbit/s.\n")
        print(f"{LEGEND}\n")
        print_head(COLUMNS)

    def add(self, row: str, run: Run) -> None:
        try:
            results = run.results()
            loss = self._evaluate(run.folder / MODEL_FILE)
            print_row([row, f"{loss:.4f}", *self._format_cells(row, results)])
            self._check(loss, results)
            self._losses[row] = loss
        except Failure as failure:
            print_row([row, "**FAILED**"])
            self._failures.append(run.describe_failure(failure))
        run.stop()
        self._warnings += run.describe_warnings()

    def conclude(self) -> bool:
        """Prints the speed-ups and the failures, and returns whether all rows have succeeded."""
        losses = self._losses
        baselines = [(steps, losses[row]) for row, steps in BASELINES.items() if row in losses]
        others = [row for row in losses if row not in BASELINES]
        if len(baselines) > 1 and others:
            print()
            print_head(["row", "speed-up for the same loss"])
            for row in others:
                print_row([row, speed_up(losses[row], baselines)])
        print("", *self._warnings, *self._failures, sep="\n")
        return not self._failures

    @torch.no_grad()
    def _evaluate(self, path: Path) -> float:
        if not path.exists():
            raise Failure("No model was saved.")
        self._model.load_state_dict(torch.load(path, DEVICE))
        return torch.stack([self._model(batch) for batch in self._batches]).mean().item()

    def _check(self, loss: float, results: list[dict[str, Any]]) -> None:
        if not loss < self._chance:
            raise Failure("The saved model has learned nothing.")
        contributions = results[0].get("contributions", [])
        if not set(contributions) <= {"merged", "published"}:
            raise Failure(f"The final model lacks a worker: {contributions}.")

    def _format_cells(self, row: str, results: list[dict[str, Any]]) -> list[str]:
        if len(results) == 1:
            return ["–"] * (len(COLUMNS) - 2)  # its times depend on the rows beside it

        def mean(key: str) -> float:
            return statistics.mean(result[key] for result in results)

        def worst(decision: str) -> float:
            return max(result["decisions"][decision] for result in results)

        step = mean("seconds") / mean("steps")
        transfer_seconds = 32 * self._weights / (1e6 * self._max_upload)
        return [
            f"{mean('seconds'):.0f} s",
            f"{mean('end_seconds'):.1f} s",
            f"{1000 * step:.1f} ms",
            f"{transfer_seconds / step:.0f}" if row == "limited" else "–",
            f"{worst('stepsPerVisit'):.1f}",
            f"{8e-6 * mean('bytes_sent') / mean('seconds'):,.0f} Mbit/s",
            f"{100 * worst('missedShare'):.1f} %",
            f"{mean('lr_factor'):.2f}",
        ]
