"""Stops a YOLO trainer that has not joined the run, as in a notebook that calls ``dpwa.init()``."""

from __future__ import annotations

from types import ModuleType
from typing import Callable

from .joining import require_joined
from .members import wrap

REMEDY = (
    "YOLO joins only below dpwa run, in a program that imports none of Dpwa's adapters: "
    "dpwa run --join TOKEN -- yolo train ..."
)


def patch_trainer(module: ModuleType) -> None:
    wrap(module.BaseTrainer, "run_callbacks", _run_callbacks)


def _run_callbacks(run: Callable[..., None], trainer: object, event: str) -> None:
    run(trainer, event)
    if event == "on_train_batch_start":
        require_joined(REMEDY)
