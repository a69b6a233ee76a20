"""Lets any worker continue the checkpoints and the logs of Lightning's main process.

``_integrations/main_process.py`` moves the role between the workers. This module supplies the state
that moves with it: the files and scores of each ``ModelCheckpoint``, so that the next main process
keeps the same best ones, and the version of each logger, so that it writes to the same folder.
"""

from __future__ import annotations

import contextlib
import csv
import functools
import os
import time
from typing import TYPE_CHECKING, Any, NamedTuple, cast

import fsspec
import torch

from ..._native import received
from ..files import exists, is_url
from ..history import History, HistoryPart, callback_part, metrics_in
from ..main_process import MainProcessRole
from ..session import Session
from . import internals, logger_versions, package
from .checkpoint_files import CheckpointFiles, FileList

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger, Logger

# Reading the state of the callbacks may wait for the device. Within an epoch, it is therefore
# published only at this interval.
HISTORY_SECONDS = 1

# A new main process continues the files of these loggers. With any other logger, such as that of
# Weights & Biases, it would open a second run.
FILE_LOGGERS = {"CSVLogger", "TensorBoardLogger"}

# A ModelCheckpoint prefers these metrics to the Trainer's own position when it names a file. With
# them, a peer could choose the name of another run's checkpoint.
POSITION_METRICS = {"step", "epoch"}

# The entries in the saved state of a ModelCheckpoint that hold one path each.
PATH_KEYS = ("best_model_path", "kth_best_model_path", "last_model_path")


class State(NamedTuple):
    """The state that moves with the role, in the order of the Trainer's callbacks and loggers."""

    checkpoints: list[FileList]
    logger_versions: list[int | None]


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
        self._files = [CheckpointFiles(trainer, one) for one in self._checkpointers]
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

        def load_metrics(peer_metrics: dict[Any, Any]) -> None:
            for key, value in metrics_in(peer_metrics).items():
                if key not in POSITION_METRICS:
                    metrics[key] = torch.as_tensor(value)  # the callbacks expect tensors

        parts = [HistoryPart("The metrics", lambda: dict(metrics), load_metrics)]
        for one in self._trainer.callbacks:
            if one not in self._checkpointers:
                parts.append(callback_part(one.state_key, one, one.state_dict, one.load_state_dict))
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

    def _belongs_to_run(self, path: str) -> bool:
        return any(one.has_listed(path) for one in self._files)

    def may_delete(self, path: str) -> bool:
        return path in self._written or all(one.may_delete(path) for one in self._files)

    def export_state(self) -> State:
        return State(
            [one.export() for one in self._files],
            [_numbered_version(logger) for logger in self._trainer.loggers],
        )

    def decode_state(self, value: object) -> State:
        checkpoints, versions = received.fields(value, _decode_checkpoints, _decode_versions)
        return State(checkpoints, versions)

    def import_state(self, state: State) -> None:
        for own, listed in zip(self._files, state.checkpoints):
            choose_folder = functools.partial(own.continued_folder, listed)
            own.move_to(self._lead("find the run's folder", choose_folder))
            paths = self._lead("find the run's checkpoints", functools.partial(own.locate, listed))
            own.adopt(listed, paths)
        if self._has_role and not self._has_started_loggers:
            self._has_started_loggers = True
            self._continue_logs(state.logger_versions)
            self._start_progress_bar()

    def _continue_logs(self, versions: list[int | None]) -> None:
        """Makes the loggers write to the first main process's folders, not to a new version."""
        for logger, version in zip(self._trainer.loggers, versions):
            # A peer may neither overrule the program, nor choose the run of a tracker.
            may_change = logger_versions.is_automatic(logger) and not is_tracker(logger)
            if version is not None and may_change:
                internals.set_logger_version(logger, version)
            if "CSVLogger" in package.class_names(logger) and self._trainer.is_global_zero:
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
        if self._session.is_unchanged_program:
            self.publish()  # last.ckpt may be a link, which the callback makes after its last save
            self.mirror_final_checkpoints()
        return self._last_file

    def mirror_final_checkpoints(self) -> list[str]:
        mirrored = []
        for own, listed in zip(self._files, cast(State, self._record.state).checkpoints):
            write = functools.partial(self._write_copy, own.callback)
            for path, stamp in own.claim_final_paths(listed, self._record.final).items():
                self._mirror(path, stamp, write)
                mirrored.append(path)
        return mirrored

    def _write_copy(self, callback: ModelCheckpoint, path: str) -> None:
        self._trainer.save_checkpoint(path, callback.save_weights_only)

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


def is_tracker(logger: Logger) -> bool:
    return FILE_LOGGERS.isdisjoint(package.class_names(logger))


def _numbered_version(logger: Logger) -> int | None:
    version = internals.logger_version(logger)
    is_number = type(version) is int and 0 <= version <= received.MAX_COUNT
    return cast(int, version) if is_number else None


def _decode_checkpoints(value: object) -> list[FileList]:
    return received.items(value, FileList.decode)


def _decode_versions(value: object) -> list[int | None]:
    return received.items(value, received.optional(received.count))


def _is_absent(path: str) -> bool:
    return not is_url(path) and not exists(path)


def _append_to_csv(logger: CSVLogger) -> None:
    """Trick: a ``CSVLogger`` deletes an existing file. This makes it adopt the file's columns."""
    filesystem, path = fsspec.core.url_to_fs(os.path.join(logger.log_dir, "metrics.csv"))
    # If the file is missing or empty, there is nothing to continue.
    with contextlib.suppress(OSError, StopIteration):
        with filesystem.open(path, "r", newline="") as file:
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
        prefix = os.path.join(earlier, "")
        if not path.startswith(prefix):
            return path
        moved = os.path.join(folder, path.removeprefix(prefix))
        return path if os.path.exists(path) and not os.path.exists(moved) else moved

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
