"""Keeps all workers but the main process from logging to trackers and from uploading."""

from __future__ import annotations

from typing import Callable

from ultralytics.engine.trainer import BaseTrainer

from ..._patches.members import replaced

# The package of YOLO's callbacks for TensorBoard, Weights & Biases, MLflow, its platform and so on.
LOGGERS = "ultralytics.utils.callbacks."

# The events in which these open their run.
START_EVENTS = ("on_pretrain_routine_start", "on_pretrain_routine_end", "on_train_start")

# The events in which programs copy or upload files. Under DDP too, only rank 0 gets them.
MAIN_EVENTS = ("on_model_save", "on_train_end")


class Callbacks:
    """Runs a trainer's callbacks. The program's own ones run in every worker.

    Args:
        is_main: Whether this worker starts as the main process.
    """

    def __init__(self, trainer: BaseTrainer, is_main: bool) -> None:
        self._trainer = trainer
        self._is_main = is_main
        self._has_started_loggers = is_main

    def set_role(self, is_main: bool) -> None:
        """Starts the loggers when this worker first becomes the main process."""
        self._is_main = is_main
        if not is_main or self._has_started_loggers:
            return
        self._has_started_loggers = True
        for event in START_EVENTS:
            for callback in filter(_is_logger, self._trainer.callbacks[event]):
                callback(self._trainer)

    def run(self, run_callbacks: Callable[[str], None], event: str) -> None:
        if self._is_main:
            run_callbacks(event)
            return
        if event in MAIN_EVENTS:
            return
        every = self._trainer.callbacks
        own = [callback for callback in every.get(event, []) if not _is_logger(callback)]
        with replaced(self._trainer, "callbacks", {**every, event: own}):
            run_callbacks(event)


def _is_logger(callback: object) -> bool:
    return str(getattr(callback, "__module__", "")).startswith(LOGGERS)
