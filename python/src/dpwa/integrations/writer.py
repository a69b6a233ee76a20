"""The role of the worker that logs and writes checkpoints, and the state that moves with it."""
from __future__ import annotations

import base64
import contextlib
import json
import os
import socket
import zlib
from pathlib import Path
from typing import Any

from .._native.engine import LOGGER

# A checkpoint is recognized by this many bytes at its end, where an archive has its checksums and a Trainer's state its last log.
STAMPED = 4096


class Writer:
    """Hands a framework's state from one main worker to the next, through the gossiped record. All ranks of an island make each call."""

    # Provided by each framework's subclass.
    state: Any
    best_paths: Any

    def __init__(self, trainer: Any, session: Any) -> None:
        self._trainer, self._session, self._training, self._lead = trainer, session, session.training, session.training._island.lead
        self._initial: Any = {"progress": -1, "state": self.state, "best": {}}
        self._record = self._initial
        self._progress, self._has_role = 0.0, False
        self._last_file = ""

    def check(self) -> bool:
        """Returns whether this worker writes now. It loses the role if another has written this step or a later one meanwhile."""
        training, had_role, has_watched = self._training, self._has_role, self._progress > 0
        self._progress, self._has_role = min(1, self._session.step / training.steps), training.is_main_worker
        if self._has_role:
            record = self._read()
            if record != self._record and record["progress"] >= self._progress and not training.done:
                self._has_role = training._is_main = False
            elif record != self._record or not had_role:
                self._adopt()
                if training.rank and not had_role and (has_watched or record is not self._initial):
                    LOGGER.warning("This worker writes the checkpoints and logs from step %d on. Any that were due since the last main "
                                   "process stopped are missing, also as candidates for the best model.", self._session.step)
        elif had_role and self._read() == self._record:
            self._check_last_file()  # a replacement may have cleaned the folder before it took the role
        return self._has_role

    def publish(self, written: str = "") -> None:
        """Tells the other workers the state, and which file has just been written."""
        if written:
            self._check_last_file()
        self._last_file = written if os.path.exists(written) else self._last_file
        self._record = self._lead("publish a checkpoint", lambda: self._send(written))

    def has_best(self) -> bool:
        """Returns whether the best checkpoints are on this machine's disk, and names the host of each that is not."""
        if not self._has_role:
            self._adopt()
        best = self._record["best"]
        absent = self._lead("find the best checkpoints", lambda: [path for path in best if best[path][1] not in (None, _stamp(path))])
        for path in absent:
            LOGGER.warning("The best checkpoint, %s, was written on the host %s, and is not on this disk. This worker keeps the final "
                           "weights. To use the best ones, copy that checkpoint, or give all machines a shared folder.",
                           path, best[path][0])
        return not absent

    def _check_last_file(self) -> None:
        if self._last_file and not os.path.exists(self._last_file):
            LOGGER.warning("The checkpoint %s has vanished. If the script cleans its output directory at the start, guard that with the "
                           "flag for the main process, because every worker has rank 0.", self._last_file)

    def _adopt(self) -> None:
        """Takes the state of the worker that has written last."""
        self._record, self._last_file = self._read(), ""
        self.state = self._record["state"]

    def _send(self, written: str) -> Any:
        known = {**self._record["best"], written: [socket.gethostname(), written and _stamp(written)]}
        progress = max(self._progress, self._record["progress"])
        text = json.dumps({"progress": progress, "state": self.state,
                           "best": {path: known[path] for path in self.best_paths() if path and path in known}}, default=float)
        self._training.worker._notify("publish_writer", progress, base64.b64encode(zlib.compress(text.encode())))
        return json.loads(text)

    def _read(self) -> Any:
        text = self._lead("read the writer's state", self._training.worker._read_writer)
        return json.loads(zlib.decompress(base64.b64decode(text))) if text else self._initial


def _stamp(checkpoint: str) -> int | None:
    for path in Path(checkpoint), Path(checkpoint, "trainer_state.json"), Path(checkpoint, "meta.pt"):
        with contextlib.suppress(OSError), path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - STAMPED))
            return zlib.crc32(file.read())
    return None
