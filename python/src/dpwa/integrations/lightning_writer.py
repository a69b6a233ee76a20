"""Moves the state of Lightning's checkpoint callbacks and loggers with the role of the main worker."""
from __future__ import annotations

import contextlib
import csv
import os
import sys
from typing import Any

import torch

from .._patches.members import replaced
from .writer import Writer

PATHS = ("dirpath", "best_model_path", "last_model_path")

# The record has room for this many of a callback's best checkpoints. The next writer does not delete the others.
MAX_BEST = 16


class LightningWriter(Writer):
    """The paths and scores of each ``ModelCheckpoint``, and the version of each logger."""

    def __init__(self, trainer: Any, session: Any) -> None:
        """Call it before the run begins, while the main process is still the one that has started the loggers."""
        self._has_loggers = session.is_main
        self._callbacks = [one for one in trainer.checkpoint_callbacks if hasattr(one, "best_k_models")]
        super().__init__(trainer, session)

    def save_last(self) -> str | None:
        """Saves the merged model as the latest checkpoint of each ``ModelCheckpoint``, and returns the last file."""
        trainer = self._trainer
        for callback in self._callbacks if self.check() else ():
            if callback._last_global_step_saved != trainer.global_step or trainer.should_stop:
                candidates = callback._monitor_candidates(trainer)
                if callback.monitor is None:
                    callback._save_topk_checkpoint(trainer, candidates)
                callback._save_last_checkpoint(trainer, candidates)
        return self._last_file

    @property
    def state(self) -> Any:
        callbacks = [[{name: str(getattr(one, name)) for name in PATHS},
                      sorted(one.best_k_models.items(), key=lambda item: item[1], reverse=one.mode == "max")[:MAX_BEST]]
                     for one in self._callbacks]
        return [callbacks, [vars(one).get("_version") for one in self._trainer.loggers]]

    @state.setter
    def state(self, state: Any) -> None:
        for callback, (paths, best) in zip(self._callbacks, state[0]):
            scores: Any = [torch.tensor(float(score)) for _, score in best] or [None]
            vars(callback).update(paths, best_k_models=dict(zip(dict(best), scores)), best_model_score=scores[0], _last_global_step_saved=0)
            if best:
                callback.kth_best_model_path, callback.kth_value = best[-1][0], scores[-1]
        if self._has_role and not self._has_loggers:
            self._has_loggers = True
            self._start_loggers(state[1])

    def _start_loggers(self, versions: list[Any]) -> None:
        """Continues the first writer's logs in their folder, instead of starting the next version."""
        trainer = self._trainer
        for logger, version in zip(trainer.loggers, versions):
            logger._version = version
            if type(logger).__name__ == "CSVLogger" and trainer.is_global_zero:
                _append_to_csv(logger)
        if (bar := trainer.progress_bar_callback) and trainer.is_global_zero:
            bar.enable()
            bar.on_train_start(trainer, trainer.lightning_module)
            bar.on_train_epoch_start(trainer, trainer.lightning_module)

    def best_paths(self) -> list[str]:
        return [one.best_model_path for one in self._callbacks]


def _append_to_csv(logger: Any) -> None:
    """A new writer of a ``CSVLogger`` would delete the file."""
    with contextlib.suppress(OSError, StopIteration), open(os.path.join(logger.log_dir, "metrics.csv"), newline="") as file:
        with replaced(sys.modules[type(logger).__module__].ExperimentWriter, "_check_log_dir_exists", lambda _: None):
            logger.experiment.metrics_keys = next(csv.reader(file))
