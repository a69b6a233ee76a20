"""The results that the programs of the self-test report, and the rules that judge them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple

RESULT_FILE = "result.json"

# Each worker adds one byte per step to a file with this suffix.
PROGRESS_SUFFIX = ".steps"

WORKERS = 2

# The steps of all workers together.
STEPS = 400

# Healthy models reach about 100 %. Without its peer's updates, a model knows half of all answers,
# and guesses the peer's.
MINIMUM_ALONE = 0.9
MAXIMUM_GAP_TO_ALONE = 0.1
MINIMUM_FROM_PEER = 0.7


class Devices(NamedTuple):
    """The devices that PyTorch can use."""

    kind: str  #: "cuda", "mps" or "cpu"
    gpus: list[str]  #: a description of each GPU
    toolkit: str  #: the version of CUDA or ROCm for which PyTorch was built, or ""


class Result(NamedTuple):
    """The scores of a training's saved models, and its cost.

    Time and memory are those of the process that has saved the final model.
    """

    accuracy: float
    #: each worker's accuracy on its peer's data before the final merge; empty without Dpwa
    from_peer: list[float]
    step_seconds: float
    host_bytes: int | None
    gpu_bytes: int | None


def write_result(result: Devices | Result) -> None:
    Path(RESULT_FILE).write_text(json.dumps(result._asdict()), encoding="utf-8")


def find_problem(result: Result, alone: Result | None) -> str | None:
    """Returns the reason why the models of a training are wrong, if they are.

    ``alone`` is the same training without Dpwa.
    """
    for rank, accuracy in enumerate(result.from_peer):
        if accuracy < MINIMUM_FROM_PEER:
            return (
                f"The model of w{rank + 1} lacks its peer's updates: its accuracy on the peer's "
                f"data is {accuracy:.0%}, but should be at least {MINIMUM_FROM_PEER:.0%}."
            )
    minimum = MINIMUM_ALONE if alone is None else alone.accuracy - MAXIMUM_GAP_TO_ALONE
    if result.accuracy < minimum:
        return (
            f"The accuracy of the final model is {result.accuracy:.0%}, but should be at least "
            f"{minimum:.0%}."
        )
    return None
