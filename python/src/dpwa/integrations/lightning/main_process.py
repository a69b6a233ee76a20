"""Moves the state of Lightning's checkpoint callbacks and loggers with the role of the main worker."""

from __future__ import annotations

import contextlib
import csv
import functools
import os
import sys
import time
from typing import Any

import torch

from ..._patches.members import replaced
from ..history import History, HistoryPart
from ..main_process import MainProcessRole, locate, relative

# Within an epoch, the state of the callbacks is published at this interval, in seconds, because reading it may wait for the device.
HISTORY_EVERY = 1

# The record has room for this many of a callback's best checkpoints. The next writer does not delete the others.
MAX_BEST = 16


class LightningWriter(MainProcessRole[Any]):
    """The paths and scores of each ``ModelCheckpoint``, and the version of each logger."""

    def __init__(self, trainer: Any, session: Any) -> None:
        """Call it before the run begins, while the main process is still the one that has started the loggers."""
        self._has_loggers = session.is_main
        self._callbacks = [
            one for one in trainer.checkpoint_callbacks if hasattr(one, "best_k_models")
        ]
        self._published_at, self._has_ended = 0.0, False
        owners = {one.state_key: one for one in trainer.callbacks if one not in self._callbacks}
        metrics = trainer.callback_metrics
        self._history = History(
            session.training,
            [
                HistoryPart("The metrics", lambda: dict(metrics), metrics.update),
                *(HistoryPart(key, one.state_dict, one.load_state_dict) for key, one in owners.items()),
            ],
        )
        self._trainer = trainer
        super().__init__(session)

    def begin(self) -> None:
        self._history.load()
        super().begin()
        if self.update_role():
            self.publish()  # the folders of the logs

    def publish_history(self, is_due: bool) -> None:
        # In an island, a state_dict() may be a collective, so the ranks must not follow their clocks.
        if is_due or (
            self._training.core.island.size == 1
            and time.monotonic() > self._published_at + HISTORY_EVERY
        ):
            self._history.publish()
            self._published_at = time.monotonic()

    def save_last(self) -> str | None:
        """Saves the merged model as the latest checkpoint of each ``ModelCheckpoint``, and returns the last file."""
        if not self.update_role():
            return None
        trainer, absent, self._has_ended = self._trainer, self.report_absent_best(), True
        # A program that only runs again has no optimizer state to save.
        was_saved = not self._training.steps_taken and self._inherited.progress >= self._progress
        for callback in self._callbacks:
            candidates, has_lost_best = (
                callback._monitor_candidates(trainer),
                callback.best_model_path in absent,
            )
            is_due = not was_saved and (
                callback._last_global_step_saved != trainer.global_step or trainer.should_stop
            )
            if has_lost_best:  # ckpt_path="best" would fail
                callback.best_k_models.pop(callback.best_model_path, None)
                callback.best_model_path, callback.best_model_score = (
                    "",
                    candidates.get(callback.monitor),
                )
                callback._save_none_monitor_checkpoint(trainer, candidates)
            elif is_due and callback.monitor is None:
                callback._save_topk_checkpoint(trainer, candidates)
            if is_due or self._lead(
                "find the last checkpoint", functools.partial(_is_absent, callback.last_model_path)
            ):
                callback._save_last_checkpoint(trainer, candidates)
        return self._last_file

    def end(self) -> None:
        if not self._has_ended:
            self.report_absent_best()

    def export_state(self) -> Any:
        return [
            [_records_of(one) for one in self._callbacks],
            [vars(one).get("_version") for one in self._trainer.loggers],
        ]

    def import_state(self, state: Any) -> None:
        for callback, (earlier, best_name, last_name, best) in zip(self._callbacks, state[0]):
            # By default, the checkpoints are in the folder of the first logger's version, which this worker continues.
            folder = callback.dirpath = self._with_version_of(str(callback.dirpath), earlier)
            scores = {
                locate(name, folder, earlier): torch.tensor(float(score)) for name, score in best
            }
            vars(callback).update(
                best_model_path=locate(best_name, folder, earlier),
                last_model_path=locate(last_name, folder, folder),
                best_k_models=scores,
                best_model_score=next(iter(scores.values()), None),
                _last_global_step_saved=0,
            )
            if scores:
                callback.kth_best_model_path, callback.kth_value = [*scores.items()][-1]
        if self._has_role and not self._has_loggers:
            self._has_loggers = True
            self._start_loggers(state[1])

    def _with_version_of(self, own: str, earlier: str) -> str:
        logger, (version, name) = self._trainer.logger, os.path.split(own)
        root = logger and os.path.join(
            logger.save_dir or self._trainer.default_root_dir, str(logger.name)
        )
        if (
            not root
            or name != os.path.basename(earlier)
            or os.path.realpath(root) != os.path.realpath(os.path.dirname(version))
        ):
            return own
        return os.path.join(
            os.path.dirname(version), os.path.basename(os.path.dirname(earlier)), name
        )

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


def move_records(state: dict[str, Any], folder: Any) -> None:
    """Adapts the saved state of a ``ModelCheckpoint`` whose files are now in another folder. Lightning would forget them."""

    def moved(path: str) -> str:
        return locate(relative(path, earlier), folder, earlier)

    paths = {
        name: state.get(name) or ""
        for name in ("best_model_path", "kth_best_model_path", "last_model_path")
    }
    if (
        folder
        and (earlier := state.get("dirpath"))
        and any(moved(one) != one and os.path.exists(moved(one)) for one in paths.values())
    ):
        state.update(
            {name: moved(path) for name, path in paths.items()},
            dirpath=folder,
            best_k_models={
                moved(path): score for path, score in state.get("best_k_models", {}).items()
            },
        )


def _records_of(callback: Any) -> list[Any]:
    folder, last = str(callback.dirpath), callback.last_model_path
    # Claim the name before the first write. A successor that has not heard of that would choose last-v1.ckpt.
    if (
        callback.save_last
        and not last
        and _is_absent(usual := callback.format_checkpoint_name({}, callback.CHECKPOINT_NAME_LAST))
    ):
        last = usual
    best = sorted(
        callback.best_k_models.items(), key=lambda item: item[1], reverse=callback.mode == "max"
    )[:MAX_BEST]
    return [
        folder,
        relative(callback.best_model_path, folder),
        relative(last, folder),
        [(relative(path, folder), float(score)) for path, score in best],
    ]


def _is_absent(path: str) -> bool:
    return "://" not in path and not os.path.exists(path)


def _append_to_csv(logger: Any) -> None:
    """A new writer of a ``CSVLogger`` would delete the file."""
    with (
        contextlib.suppress(OSError, StopIteration),
        open(os.path.join(logger.log_dir, "metrics.csv"), newline="") as file,
    ):
        with replaced(
            sys.modules[type(logger).__module__].ExperimentWriter,
            "_check_log_dir_exists",
            lambda _: None,
        ):
            logger.experiment.metrics_keys = next(csv.reader(file))
