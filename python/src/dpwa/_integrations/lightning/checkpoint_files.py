"""Moves the list of a ``ModelCheckpoint``'s files between workers, as names without a folder.

The callback loads, overwrites and deletes the files on its list. Its folder may also hold the
checkpoints of earlier runs, or even the user's code, so a peer cannot put just any name there.
"""

from __future__ import annotations

import collections
import os
import re
from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple

import torch

from ..._native import received
from .. import files
from . import internals, logger_versions

if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.callbacks import ModelCheckpoint

# The record has room for this many of a callback's best checkpoints. The next main process does not
# learn of the others, and so never deletes them.
MAX_BEST = 16

# A checkpoint of the run may have the name of an unrelated file on this disk. It must keep its
# place in the ranking, so it is listed in this subfolder. That exists only if a worker that follows
# the saver writes its copy of the final model there.
ELSEWHERE = "_on-another-machine"

# The parts of a file name that differ between the checkpoints of one callback: the values of the
# metrics, and the suffix that Lightning adds to a name that is taken.
VARIABLE_PARTS = re.compile(r"-v\d+(?=\.\w+$)|nan|inf|e[+-]\d|[\d.,+\- ]")


class File(NamedTuple):
    #: Relative to the callback's folder. It is empty if there is no such checkpoint.
    name: str
    stamp: int | None

    @classmethod
    def decode(cls, value: object) -> File:
        return cls(*received.fields(value, received.name, received.optional(received.count)))


class FileList(NamedTuple):
    """The files of one ``ModelCheckpoint``."""

    #: The logger's version in the path of the default folder, or ``None`` for any other folder.
    version: int | None
    best: File
    last: File
    #: The top k with their scores, the best first.
    ranking: list[tuple[File, float]]

    @classmethod
    def decode(cls, value: object) -> FileList:
        def ranking(entries: object) -> list[tuple[File, float]]:
            return received.items(entries, ranked)[:MAX_BEST]

        def ranked(entry: object) -> tuple[File, float]:
            file, score = received.fields(entry, File.decode, received.number)
            return file, score

        version = received.optional(received.count)
        return cls(*received.fields(value, version, File.decode, File.decode, ranking))


class CheckpointFiles:
    """Exports the files of one callback, and adopts those that another main process has listed."""

    def __init__(self, trainer: Trainer, callback: ModelCheckpoint) -> None:
        self._trainer = trainer
        self._callback = callback
        #: The paths that the callback has listed in this worker, and so belong to the run.
        self._listed: set[str] = set()
        #: Those of them that were not on this disk when a peer named them.
        self._absent: set[str] = set()
        #: The stamps from the last adoption. They stand in for the files that are not on this disk.
        self._adopted_stamps: dict[str, int | None] = {}
        #: After a resume, the best checkpoint may be in another folder.
        self._resumed_best = callback.best_model_path
        #: A folder or a version that the program has chosen stays, whatever a peer says.
        self._has_default_folder = (
            logger_versions.is_automatic(trainer.logger)
            and internals.logger_version(trainer.logger) == self._version_of_folder()
        )

    @property
    def callback(self) -> ModelCheckpoint:
        return self._callback

    @property
    def _folder(self) -> str:
        return str(self._callback.dirpath)

    def export(self) -> FileList:
        callback = self._callback
        scores = callback.best_k_models
        best_first = sorted(scores, key=scores.get, reverse=callback.mode == "max")[:MAX_BEST]
        ranking = [(self._export(path), float(scores[path])) for path in best_first]
        return FileList(
            version=self._version_of_folder(),
            best=self._export(callback.best_model_path),
            last=self._export(self._last_path()),
            ranking=[(file, score) for file, score in ranking if file.name],
        )

    def _export(self, path: str) -> File:
        elsewhere = os.path.join(self._folder, ELSEWHERE, "")
        if path.startswith(elsewhere):
            return File(files.name_in(elsewhere, path), self._adopted_stamps.get(path))
        if files.is_url(path) and not path.startswith(self._folder):
            return File("", stamp=None)  # only the configured bucket is ever contacted
        self._listed.add(path)
        stamp = files.stamp_of(path) or self._adopted_stamps.get(path)
        return File(files.name_in(self._folder, path), stamp)

    def has_listed(self, path: str) -> bool:
        return path in self._listed

    def may_delete(self, path: str) -> bool:
        """Returns false for a file that another job has written under a name that a peer chose."""
        return path not in self._absent or files.has_stamp(path, self._adopted_stamps.get(path))

    def _last_path(self) -> str:
        """Returns the path of ``last.ckpt``, even before the callback has written it.

        The main process may be lost between its first write and publishing that. Its successor
        would then take the file for that of another run, and choose the name ``last-v1.ckpt``.
        """
        callback = self._callback
        if callback.last_model_path or not callback.save_last:
            return callback.last_model_path
        usual = self._usual_path(callback.CHECKPOINT_NAME_LAST)
        return "" if files.exists(usual) else usual

    def _usual_path(self, pattern: str | None = None) -> str:
        """Returns the path that the callback would choose if all metrics were 0."""
        metrics: dict[str, torch.Tensor] = collections.defaultdict(lambda: torch.tensor(0))
        return self._callback.format_checkpoint_name(metrics, pattern)

    # Adopting another worker's list.

    def continued_folder(self, listed: FileList) -> str | None:
        """Returns the default folder of the earlier main process, or ``None`` to keep this one.

        That folder contains the first logger's version, which each worker chooses by itself. So
        ``logs/version_1/checkpoints`` becomes ``logs/version_0/checkpoints`` if the earlier main
        process had version 0. Any other folder stays as it is.
        """
        if not self._has_default_folder or listed.version is None:
            return None
        if self._version_of_folder() in (None, listed.version):
            return None
        own_version, name = os.path.split(self._folder)
        folder = os.path.join(os.path.dirname(own_version), f"version_{listed.version}", name)
        if not internals.overwrites_files(self._callback) or not files.exists(folder):
            return folder
        # On this machine, that version may be an earlier run, whose files would be replaced.
        named = (file for file in (listed.best, listed.last) if file.name)
        is_of_run = any(files.has_stamp(f"{folder}/{file.name}", file.stamp) for file in named)
        return folder if is_of_run else None

    def move_to(self, folder: str | None) -> None:
        if folder:
            self._callback.dirpath = folder

    def _version_of_folder(self) -> int | None:
        logger = self._trainer.logger
        if not logger:
            return None
        logs = os.path.join(logger.save_dir or self._trainer.default_root_dir, str(logger.name))
        root, version = os.path.split(os.path.dirname(self._folder))
        match = re.fullmatch(r"version_(\d{1,9})", version)
        if not match or os.path.realpath(root) != os.path.realpath(logs):
            return None
        return int(match[1])

    def locate(self, listed: FileList) -> dict[str, str]:
        """Returns this worker's path for each name of a list. In an island, rank 0 calls it."""
        paths = {}
        for file in (listed.best, *(file for file, _ in listed.ranking)):
            paths[file.name] = self._locate(file, self._usual_path())
        last = self._locate(listed.last, self._usual_path(self._callback.CHECKPOINT_NAME_LAST))
        paths.setdefault(listed.last.name, last)
        return paths

    def _locate(self, file: File, usual_path: str) -> str:
        if not file.name:
            return ""
        path = os.path.join(self._folder, *file.name.split("/"))
        if path in self._listed:
            return path
        is_resumed_best = file.name == os.path.basename(self._resumed_best)
        if is_resumed_best and files.has_stamp(self._resumed_best, file.stamp):
            return self._resumed_best

        elsewhere = os.path.join(self._folder, ELSEWHERE, *file.name.split("/"))
        if not self._could_choose(path, usual_path):
            return elsewhere
        if not files.exists(path):
            self._absent.add(path)
        elif not files.has_stamp(path, file.stamp):
            return elsewhere
        self._listed.add(path)
        return path

    def _could_choose(self, path: str, usual_path: str) -> bool:
        """Returns whether the callback could have chosen a path."""
        if VARIABLE_PARTS.sub("", path) != VARIABLE_PARTS.sub("", usual_path):
            return False
        return files.is_inside(self._folder, path)

    def claim_final_paths(self, listed: FileList, final_stamps: Collection[int]) -> dict[str, int]:
        """Returns the paths and stamps of the best and the last file, if they are the final model.

        The program may load a fixed name such as ``last.ckpt``, so an older file of that name is to
        be replaced. A name that a peer has chosen replaces nothing.
        """
        callback = self._callback
        usual_last = self._usual_path(callback.CHECKPOINT_NAME_LAST)
        stamps = {}
        for file, attribute, usual_path in (
            (listed.best, "best_model_path", self._usual_path()),
            (listed.last, "last_model_path", usual_last),
        ):
            named = os.path.join(self._folder, *file.name.split("/"))
            if file.stamp is None or file.stamp not in final_stamps:
                continue
            if not self._could_choose(named, usual_path):
                continue
            if named == usual_path:
                setattr(callback, attribute, named)
            stamps[getattr(callback, attribute)] = file.stamp
        return stamps

    def adopt(self, listed: FileList, paths: dict[str, str]) -> None:
        """Gives the callback a list, whose names :meth:`locate` has turned into ``paths``."""
        callback = self._callback
        ranking = [(file, score) for file, score in listed.ranking if file.name]
        if callback.save_top_k >= 0:
            # Lightning deletes a file only while the ranking has exactly this length.
            ranking = ranking[: callback.save_top_k]
        scores = {paths[file.name]: torch.tensor(float(score)) for file, score in ranking}
        named = (listed.best, listed.last, *(file for file, _ in ranking))
        self._adopted_stamps = {paths[file.name]: file.stamp for file in named}

        callback.best_model_path = paths[listed.best.name]
        callback.last_model_path = paths[listed.last.name]
        callback.best_k_models = scores
        callback.best_model_score = next(iter(scores.values()), None)
        internals.forget_last_saved_step(callback)
        if scores:
            worst = list(scores)[-1]
            callback.kth_best_model_path = worst
            callback.kth_value = scores[worst]
