"""The role of the worker that logs and writes checkpoints, and the state that moves with it."""
from __future__ import annotations

import base64
import contextlib
import json
import os
import socket
import zlib
from pathlib import Path
from typing import Any, Callable

from .. import _standby
from .._native.engine import LOGGER
from ..training import Training

# A checkpoint is recognized by this many bytes at its end, where an archive has its checksums and a Trainer's state its last log.
STAMPED = 4096


class Writer:
    """Hands a framework's state from one main worker to the next, through the gossiped record. All ranks of an island make each call."""

    def __init__(self, training: Training) -> None:
        self._training = training
        self._initial: Any = {"progress": -1, "state": self._get_state(), "best": {}}
        self._record = self._initial
        self._progress, self._has_role = 0.0, False
        self._last_file = ""

    def check(self, step: float) -> bool:
        """Returns whether this worker writes now. It loses the role if another has written this step or a later one meanwhile."""
        training, had_role = self._training, self._has_role
        self._progress, self._has_role = min(1, step / training.steps), training.is_main_worker
        if self._has_role:
            record = self._read()
            if record != self._record and record["progress"] >= self._progress and not training.done:
                self._has_role = training._is_main = False
            elif record != self._record or not had_role:
                self.adopt()
        return self._has_role

    def adopt(self) -> None:
        """Takes the state of the worker that has written last."""
        self._record, self._last_file = self._read(), ""
        self._set_state(self._record["state"])

    def publish(self, written: str = "") -> None:
        """Tells the other workers the state, and which file has just been written."""
        if written and self._last_file and not os.path.exists(self._last_file):
            LOGGER.warning("The checkpoint %s has vanished. If the script cleans its output directory at the start, guard that with the "
                           "flag for the main process, because every worker has rank 0.", self._last_file)
        self._last_file = written if os.path.exists(written) else self._last_file
        self._record = self._training._island.lead("publish a checkpoint", lambda: self._send(written))

    def end(self, save: Callable[[], Any], is_stopped: bool, is_leaving: bool, stands_by: bool) -> None:
        """Ends the run if a callback has stopped the Trainer, and lets the saver write the last checkpoint.

        Args:
            is_leaving: Whether the callback has also saved. It then expects a resume, as after a preemption notice, so the others go on.
            stands_by: Whether only the saver runs the rest of the program.
        """
        training = self._training
        if is_stopped and not is_leaving:
            training.stop("its Trainer stopped early")
        result = training._merge(leaving=is_leaving)
        if stands_by:
            _standby.stand_by(training)
            save()
        else:
            result._save_in_place("the last checkpoint", save, all_ranks=True)
        if not self._has_role:
            self.adopt()

    def has_best(self) -> bool:
        """Returns whether the best checkpoints are on this machine's disk, and names the host of each that is not."""
        best = self._record["best"]
        absent = [path for path, (_, stamp) in best.items() if stamp not in (None, _stamp(path))]
        for path in absent:
            LOGGER.warning("The best checkpoint, %s, was written on the host %s, and is not on this disk. This worker keeps the final "
                           "weights. To use the best ones, copy that checkpoint, or give all machines a shared folder.",
                           path, best[path][0])
        return not absent

    def _get_state(self) -> Any:
        raise NotImplementedError

    def _set_state(self, state: Any) -> None:
        raise NotImplementedError

    def _best_paths(self) -> list[str]:
        raise NotImplementedError

    def _send(self, written: str) -> Any:
        known = {**self._record["best"], written: [socket.gethostname(), written and _stamp(written)]}
        progress = max(self._progress, self._record["progress"])
        text = json.dumps({"progress": progress, "state": self._get_state(),
                           "best": {path: known[path] for path in self._best_paths() if path and path in known}}, default=float)
        self._training.worker._notify("publish_writer", progress, base64.b64encode(zlib.compress(text.encode())))
        return json.loads(text)

    def _read(self) -> Any:
        text = self._training._island.lead("read the writer's state", self._training.worker._read_writer)
        return json.loads(zlib.decompress(base64.b64decode(text))) if text else self._initial


def _stamp(checkpoint: str) -> int | None:
    for path in Path(checkpoint), Path(checkpoint, "trainer_state.json"), Path(checkpoint, "meta.pt"):
        with contextlib.suppress(OSError), path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - STAMPED))
            return zlib.crc32(file.read())
    return None
