"""Lets any worker continue the checkpoints and the logs of Lightning's main process.

``integrations/main_process.py`` moves the role between the workers. This module supplies the state
that moves with it: the files and scores of each ``ModelCheckpoint``, so that the next main process
keeps the same best ones, and the version of each logger, so that it writes to the same folder.
"""

from __future__ import annotations

import contextlib
import csv
import os
import time
from typing import TYPE_CHECKING, Any, NamedTuple

import torch

from ..history import History, HistoryPart
from ..main_process import MainProcessRole, is_url, locate, relative
from ..session import Session
from . import internals

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

# Reading the state of the callbacks may wait for the device. Within an epoch, it is therefore
# published only at this interval.
HISTORY_SECONDS = 1

# The record has room for this many of a callback's best checkpoints. The next main process does not
# learn of the others, and so never deletes them.
MAX_BEST = 16

# The entries in the saved state of a ModelCheckpoint that hold one path each.
PATH_KEYS = ("best_model_path", "kth_best_model_path", "last_model_path")


class CheckpointFiles(NamedTuple):
    """The files of one ``ModelCheckpoint``. Their names are relative to the folder."""

    folder: str
    best: str
    last: str
    #: The names and the scores of the top k, the best first.
    ranking: list[tuple[str, float]]


class State(NamedTuple):
    """The state that moves with the role, in the order of the Trainer's callbacks and loggers."""

    checkpoints: list[CheckpointFiles]
    logger_versions: list[int | str | None]


class LightningMainProcess(MainProcessRole[State]):
    """The role of the main process during one ``fit()``. Every worker has one.

    Create it before the worker joins the run. Until then, ``session.is_main`` tells whether
    Lightning has started the loggers in this worker.
    """

    def __init__(self, trainer: Trainer, session: Session) -> None:
        self._trainer = trainer
        self._has_started_loggers = session.is_main
        self._has_reported_absent_best = False
        self._checkpointers: list[ModelCheckpoint] = [
            one for one in trainer.checkpoint_callbacks if hasattr(one, "best_k_models")
        ]
        self._history = History(session.training, self._history_parts())
        self._history_published_at = 0.0
        super().__init__(session)

    def begin(self) -> None:
        self._history.load()
        super().begin()
        has_role = self.update_role()
        if has_role:
            self.publish()  # a successor needs the folders of the logs, even without a checkpoint

    # The history, which every worker publishes for those that join later.

    def _history_parts(self) -> list[HistoryPart]:
        metrics = self._trainer.callback_metrics
        parts = [HistoryPart("The metrics", lambda: dict(metrics), metrics.update)]
        for one in self._trainer.callbacks:
            if one not in self._checkpointers:
                parts.append(HistoryPart(one.state_key, one.state_dict, one.load_state_dict))
        return parts

    def is_history_due(self) -> bool:
        # In an island, a state_dict() may be a collective. Each rank has its own clock, so only
        # some of them would call it.
        if self._session.core.island.size > 1:
            return False
        return time.monotonic() > self._history_published_at + HISTORY_SECONDS

    def publish_history(self) -> None:
        self._history.publish()
        self._history_published_at = time.monotonic()

    # Handing the role over.

    def best_paths(self) -> list[str]:
        return [callback.best_model_path for callback in self._checkpointers]

    def export_state(self) -> State:
        return State(
            [_files_of(callback) for callback in self._checkpointers],
            [internals.logger_version(logger) for logger in self._trainer.loggers],
        )

    def import_state(self, state: State) -> None:
        checkpoints, logger_versions = state  # JSON has turned the named tuples into lists
        for callback, files in zip(self._checkpointers, checkpoints):
            self._adopt_files(callback, CheckpointFiles(*files))
        if self._has_role and not self._has_started_loggers:
            self._has_started_loggers = True
            self._continue_logs(logger_versions)
            self._start_progress_bar()

    def _adopt_files(self, callback: ModelCheckpoint, files: CheckpointFiles) -> None:
        folder = self._continued_folder(str(callback.dirpath), files.folder)
        scores = {
            locate(name, folder, files.folder): torch.tensor(float(score))
            for name, score in files.ranking
        }
        callback.dirpath = folder
        callback.best_model_path = locate(files.best, folder, files.folder)
        callback.last_model_path = locate(files.last, folder, earlier=folder)
        callback.best_k_models = scores
        callback.best_model_score = next(iter(scores.values()), None)
        internals.forget_last_saved_step(callback)
        if scores:
            worst = list(scores)[-1]
            callback.kth_best_model_path = worst
            callback.kth_value = scores[worst]

    def _continued_folder(self, own: str, earlier: str) -> str:
        """Returns this worker's folder for checkpoints, given that of the earlier main process.

        The default folder contains the first logger's version, which each worker chooses by itself.
        So ``logs/version_1/checkpoints`` becomes ``logs/version_0/checkpoints`` if the earlier main
        process had version 0. Any other folder stays as it is.
        """
        logger = self._trainer.logger
        if not logger:
            return own
        logs = os.path.join(logger.save_dir or self._trainer.default_root_dir, str(logger.name))
        own_version, name = os.path.split(own)
        earlier_version, earlier_name = os.path.split(earlier)
        root = os.path.dirname(own_version)
        if name != earlier_name or os.path.realpath(root) != os.path.realpath(logs):
            return own
        return os.path.join(root, os.path.basename(earlier_version), name)

    def _continue_logs(self, versions: list[int | str | None]) -> None:
        """Makes the loggers write to the first main process's folders, not to a new version."""
        for logger, version in zip(self._trainer.loggers, versions):
            internals.set_logger_version(logger, version)
            if type(logger).__name__ == "CSVLogger" and self._trainer.is_global_zero:
                _append_to_csv(logger)

    def _start_progress_bar(self) -> None:
        """Trick: Lightning has disabled the bar in this worker, so this repeats its start hooks."""
        trainer = self._trainer
        bar = trainer.progress_bar_callback
        if bar and trainer.is_global_zero:
            bar.enable()
            bar.on_train_start(trainer, trainer.lightning_module)
            bar.on_train_epoch_start(trainer, trainer.lightning_module)

    # The end.

    def save_last(self) -> str | None:
        """Saves the final model with each ``ModelCheckpoint``, if this worker is the saver.

        Returns:
            The file that it has written last, or ``None`` if it is not the saver.
        """
        is_saver = self.update_role()
        if not is_saver:
            return None
        absent_best = self.report_absent_best()
        self._has_reported_absent_best = True
        for callback in self._checkpointers:
            self._save_last_with(callback, absent_best)
        return self._last_file

    def _save_last_with(self, callback: ModelCheckpoint, absent_best: list[str]) -> None:
        saves = internals.CheckpointSaves(self._trainer, callback)
        is_due = self._is_last_save_due(saves)
        if callback.best_model_path in absent_best:
            # The best checkpoint is on another machine, so test(ckpt_path="best") would fail. The
            # final model takes its place.
            callback.best_k_models.pop(callback.best_model_path, None)
            callback.best_model_path = ""
            callback.best_model_score = saves.metrics.get(callback.monitor)
            saves.save_as_best()
        elif is_due and callback.monitor is None:
            saves.save_top_k()

        if is_due:
            saves.save_last()
            return
        last = callback.last_model_path
        lacks_last = self._lead("find the last checkpoint", lambda: _is_absent(last))
        if lacks_last:
            saves.save_last()

    def _is_last_save_due(self, saves: internals.CheckpointSaves) -> bool:
        # A program that is started again after its run takes no step. It has no optimizer state,
        # and must not replace the checkpoint that has one.
        if not self._training.steps_taken and self._inherited.progress >= self._progress:
            return False
        # After an early stop, the callback may have saved this step before the final merge.
        return self._trainer.should_stop or not saves.has_saved_this_step()

    def end(self) -> None:
        """Lets a worker that has not saved learn which checkpoints are the best."""
        if not self._has_reported_absent_best:
            self.report_absent_best()


def _files_of(callback: ModelCheckpoint) -> CheckpointFiles:
    folder = str(callback.dirpath)
    scores = callback.best_k_models
    best_first = sorted(scores, key=scores.get, reverse=callback.mode == "max")
    return CheckpointFiles(
        folder,
        best=relative(callback.best_model_path, folder),
        last=relative(_last_path(callback), folder),
        ranking=[(relative(path, folder), float(scores[path])) for path in best_first[:MAX_BEST]],
    )


def _last_path(callback: ModelCheckpoint) -> str:
    """Returns the path of ``last.ckpt``, even before the callback has written it.

    The main process may be lost between its first write and publishing that. Its successor would
    then take the file for that of another run, and choose the name ``last-v1.ckpt``.
    """
    if callback.last_model_path or not callback.save_last:
        return callback.last_model_path
    usual = callback.format_checkpoint_name({}, callback.CHECKPOINT_NAME_LAST)
    return usual if _is_absent(usual) else callback.last_model_path


def _is_absent(path: str) -> bool:
    return not is_url(path) and not os.path.exists(path)


def _append_to_csv(logger: CSVLogger) -> None:
    """Trick: a ``CSVLogger`` deletes an existing file. This makes it adopt the file's columns."""
    # If the file is missing or empty, there is nothing to continue.
    with contextlib.suppress(OSError, StopIteration):
        with open(os.path.join(logger.log_dir, "metrics.csv"), newline="") as file:
            columns = next(csv.reader(file))
        with internals.keeping_csv_file(logger):
            logger.experiment.metrics_keys = columns


def relocate_saved_paths(checkpoint: dict[str, Any], trainer: Trainer) -> None:
    """Edits a loaded checkpoint whose folder has another path now, as on another machine.

    A ``ModelCheckpoint`` forgets its best files if its folder differs from the saved one.
    """
    states = checkpoint.get("callbacks") or {}
    for callback in trainer.checkpoint_callbacks:
        state = states.get(callback.state_key, {})
        folder = getattr(callback, "dirpath", None)
        if folder and state.get("dirpath"):
            _relocate(state, folder)


def _relocate(state: dict[str, Any], folder: str) -> None:
    earlier = state["dirpath"]

    def new_path(path: str) -> str:
        return locate(relative(path, earlier), folder, earlier)

    def has_moved(path: str) -> bool:
        return new_path(path) != path and os.path.exists(new_path(path))

    paths = {key: state.get(key) or "" for key in PATH_KEYS}
    if not any(map(has_moved, paths.values())):
        return
    for key, path in paths.items():
        state[key] = new_path(path)
    scores = state.get("best_k_models", {})
    state["best_k_models"] = {new_path(path): score for path, score in scores.items()}
    state["dirpath"] = folder
