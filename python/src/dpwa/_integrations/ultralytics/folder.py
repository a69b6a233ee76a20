"""Gives a run one folder, such as runs/detect/train, whichever worker is its main process.

The main process works in the *run folder*, and every other worker in a temporary *private folder*.
A worker that gets the role moves its files over. It must then find the folder that its predecessor
has used if they share a disk, but must never take that of another run. So the folder has a marker
with a random ID, which the workers gossip. No name or path comes from a peer.
"""

from __future__ import annotations

import contextlib
import copy
import glob
import json
import secrets
import tempfile
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Callable, NamedTuple

from ultralytics.cfg import get_save_dir
from ultralytics.engine.trainer import BaseTrainer
from ultralytics.utils import YAML

from ..._native.log import LOGGER
from ..._patches.members import replaced
from ..._process import machine
from ...training import Training
from .. import trial
from . import atomic

MARKER = ".dpwa.json"
ARGUMENTS = "args.yaml"
RESULTS = "results.csv"
BEST = "weights/best.pt"
LAST = "weights/last.pt"

# A sweep may train in one folder many times, and a follower is at most a few trainings behind.
MAX_FINISHED = 100


class Marker(NamedTuple):
    """Says which run a folder belongs to, and what it holds."""

    run: str = ""
    #: The fitness of best.pt, or ``None`` if that has not been validated.
    best_fitness: float | None = None
    #: The runs that have ended here. With ``exist_ok=True``, a later one may have begun since.
    finished: Sequence[str] = ()

    @classmethod
    def read(cls, folder: Path) -> Marker:
        try:
            fields = json.loads((folder / MARKER).read_text(encoding="utf-8"))
            return cls(*(fields[name] for name in cls._fields))
        except (OSError, ValueError, KeyError, TypeError):
            return cls()

    def write(self, folder: Path) -> None:
        atomic.write_text(folder / MARKER, json.dumps(self._asdict()))


class RunFolder:
    """Points a trainer to the run folder or to its private one.

    Create it once the trainer has its arguments, and before it has chosen its folder.

    Args:
        starts_run: Whether this worker creates the run folder now, as one process does.
    """

    def __init__(self, trainer: BaseTrainer, starts_run: bool) -> None:
        self._trainer = trainer
        # A checkpoint from a private folder names none, and continues in the one where it is now.
        if trainer.resume and not getattr(trainer.args, "save_dir", None):
            weights = Path(trainer.args.resume).absolute().parent
            if weights.name == "weights":
                trainer.args.save_dir = str(weights.parent)
        #: The arguments by which YOLO names a folder. It overwrites them with its choice.
        self._naming = copy.copy(trainer.args)
        # A trial is killed, so only its launcher can delete the folder.
        self._temporary = tempfile.TemporaryDirectory(prefix="dpwa-yolo-", dir=trial.FOLDER)
        self._private = Path(self._temporary.name).resolve() / self._usual_path().name
        #: The run's ID, once this worker has been in the run folder.
        self._run = ""
        if starts_run:
            return
        if trainer.resume:
            atomic.copy_files(self._usual_path(), self._private, [RESULTS, BEST, LAST])
        trainer.args.save_dir = str(self._private)
        LOGGER.debug(
            "The main process writes YOLO's run folder. This worker's folder is only temporary, "
            "unless it gets that role.",
        )

    @property
    def _is_private(self) -> bool:
        return self._trainer.save_dir == self._private

    def _usual_path(self) -> Path:
        """Returns the run folder without the number that YOLO appends to a name that is taken."""
        naming = copy.copy(self._naming)
        naming.exist_ok = True
        return get_save_dir(naming)

    def enter(self, training: Training) -> None:
        """Continues in the run folder, because this worker is the main process."""
        self._agree_on_id(training)
        if self._is_private:
            with machine.turn():
                self._move_to(self._find_or_create())
        else:
            self.update_marker()

    def _agree_on_id(self, training: Training) -> None:
        """The first main process chooses the ID, and publishes it again if all have rejoined."""
        engine = training.core.engine
        published = engine.read_main_state().decode(errors="replace")
        self._run = published or self._run or secrets.token_hex(16)
        if not published and not training.done:
            engine.publish_main_state(training.progress, self._run.encode())

    def leave(self) -> None:
        """Continues in the private folder, because another worker is the main process."""
        if not self._is_private:
            atomic.copy_files(self._trainer.save_dir, self._private, [ARGUMENTS, RESULTS, BEST])
            self._point_to(self._private)

    def follow(self, training: Training) -> None:
        """Gives a worker that follows the saver a final run folder, unless its disk has that."""
        self._agree_on_id(training)
        with machine.turn():
            for folder in self._candidates():
                if self._run in Marker.read(folder).finished:
                    self._point_to(folder)
                    return
            self._move_to(self._find_or_create(), replaces_all=True)
            self.update_marker(is_final=True)
        LOGGER.warning(
            "The run folder is on another machine, so this worker has written its own, %s. Its "
            "best.pt is the best by this worker's validation, and differs slightly. A training "
            "that starts from it gets the saver's weights. To use the same file as a teacher, give "
            "all machines a shared folder as project=.",
            self._trainer.save_dir,
        )

    def save_checkpoints(self, save_model: Callable[[], object]) -> object:
        """Calls YOLO's ``save_model``, whose checkpoints name the folder in which they resume."""
        trainer = self._trainer
        if self._is_private:
            with replaced(trainer.args, "save_dir", None):
                return save_model()

        self._defer_to_better_best(Marker.read(trainer.save_dir))
        with contextlib.ExitStack() as stack:
            weights = stack.enter_context(atomic.writing_to(trainer.wdir))
            stack.enter_context(replaced(trainer, "wdir", weights))
            stack.enter_context(replaced(trainer, "best", weights / trainer.best.name))
            stack.enter_context(replaced(trainer, "last", weights / trainer.last.name))
            has_saved = save_model()
        self.update_marker()
        return has_saved

    def _defer_to_better_best(self, marker: Marker) -> None:
        """Keeps a best.pt that another worker has written while it stood in for this one."""
        trainer = self._trainer
        if marker.run == self._run and (marker.best_fitness or 0) > (trainer.best_fitness or 0):
            trainer.best_fitness = marker.best_fitness

    def update_marker(self, is_final: bool = False) -> None:
        marker = Marker.read(self._trainer.save_dir)
        self._defer_to_better_best(marker)
        self._write_marker([*marker.finished, self._run] if is_final else marker.finished)

    def _write_marker(self, finished: Sequence[str]) -> None:
        fitness = self._trainer.best_fitness
        best_fitness = None if fitness is None else float(fitness)
        Marker(self._run, best_fitness, finished[-MAX_FINISHED:]).write(self._trainer.save_dir)

    def remove_private(self) -> None:
        self._temporary.cleanup()

    def _candidates(self) -> list[Path]:
        usual = self._usual_path()
        return sorted(usual.parent.glob(glob.escape(usual.name) + "*"))

    def _find_or_create(self) -> Path:
        for folder in self._candidates():
            if Marker.read(folder).run == self._run:
                return folder
        return get_save_dir(self._naming)

    def _move_to(self, folder: Path, replaces_all: bool = False) -> None:
        """Copies the private files. In a folder of this run, it keeps the better best.pt."""
        trainer = self._trainer
        names = atomic.names_in(self._private)
        marker = Marker.read(folder)
        if replaces_all or marker.run != self._run:
            # With exist_ok=True, these may be from another run.
            for name in {RESULTS, BEST, LAST} - names:
                (folder / name).unlink(missing_ok=True)
        else:
            existing = {name for name in names if (folder / name).exists()}
            # YOLO rewrites best.pt in place at the end, so a lost saver may have left a part.
            is_intact = zipfile.is_zipfile(folder / BEST)
            if not is_intact or (trainer.best_fitness or 0) > (marker.best_fitness or 0):
                existing.discard(BEST)
            else:
                trainer.best_fitness = marker.best_fitness
            names -= existing - {LAST}

        atomic.copy_files(self._private, folder, sorted(names))
        self._point_to(folder)
        arguments = YAML.load(self._private / ARGUMENTS)
        YAML.save(folder / ARGUMENTS, {**arguments, "name": folder.name, "save_dir": str(folder)})
        self._write_marker(Marker.read(folder).finished)

    def _point_to(self, folder: Path) -> None:
        trainer = self._trainer
        trainer.save_dir = folder
        trainer.csv = folder / RESULTS
        trainer.best = folder / BEST
        trainer.last = folder / LAST
        trainer.wdir = trainer.last.parent
        for args in (trainer.args, trainer.validator.args):
            args.save_dir = str(folder)
            args.name = folder.name
        trainer.validator.save_dir = folder
        trainer.validator.metrics.save_dir = folder  # train() returns this object
