"""The role of the worker that logs and writes checkpoints, and the state that moves with it."""

from __future__ import annotations

import contextlib
import itertools
import logging
import os
import socket
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .._native.engine import LOGGER, tell
from .history import pack, unpack

# A checkpoint is recognized by this many bytes at its end, where an archive has its checksums and a Trainer's state its last log.
STAMPED = 4096


class Writer:
    """Hands a framework's state from one main worker to the next, through the gossiped record. All ranks of an island make each call."""

    # Provided by each framework's subclass.
    state: Any
    best_paths: Any

    def __init__(self, trainer: Any, session: Any) -> None:
        self._trainer, self._session, self._training, self._lead = (
            trainer,
            session,
            session.training,
            session.training.core.island.lead,
        )
        self._initial: Any = {
            "progress": -1,
            "state": self._lead("list the checkpoints", lambda: self.state),
            "best": [],
            "last": 0,
        }
        self._record = self._initial
        self._progress, self._has_role = 0.0, False
        self._last_file = ""
        self._written: set[str] = (
            set()
        )  #: they need no stamp, which an asynchronous write or a callback may outdate

    def begin(self) -> None:
        """Takes the run's records, as a resume does. Even a worker that does not write needs the best metric, to stop early."""
        self._inherited = self._read()
        # The relay's weights may be older than its records. Their metrics would then use up the patience.
        if (
            self._session.has_peers
            and self._inherited["progress"] <= self._session.shown_step / self._training.steps
        ):
            self.state = self._inherited["state"]

    def check(self) -> bool:
        """Returns whether this worker writes now. It loses the role if another has written this step or a later one meanwhile."""
        training, had_role, has_watched = self._training, self._has_role, self._progress > 0
        self._progress, self._has_role = (
            min(1, self._session.shown_step / training.steps),
            training.is_main_worker,
        )
        if self._has_role:
            record = self._read()
            if (
                record != self._record
                and record["progress"] >= self._progress
                and not training.done
            ):
                self._has_role = False
                training.core.resign_as_main()
            elif record != self._record or not had_role:
                self._adopt()
                if training.rank and not had_role and (has_watched or record is not self._initial):
                    self._tell_of_takeover()
        elif had_role and self._read() == self._record:
            self._check_last_file()  # a replacement may have cleaned the folder before it took the role
        return self._has_role

    def publish(self, written: str = "") -> None:
        """Tells the other workers the state, and which file has just been written."""
        if written:
            self._written.add(written)
            self._check_last_file()
        self._last_file = written if os.path.exists(written) else self._last_file
        self._record = self._lead("publish a checkpoint", lambda: self._send(written))

    def absent_best(self) -> list[str]:
        """Returns the best checkpoints that are not on this machine's disk, and names their hosts."""
        if not self._has_role:
            self._adopt()
        absent = self._lead(
            "find the best checkpoints",
            lambda: [
                (path, host)
                for path, (_, host, stamp) in zip(self.best_paths(), self._origins())
                if stamp not in (None, stamp_of(path))
                and not (path in self._written and os.path.exists(path))
            ],
        )
        for path, host in absent:
            LOGGER.warning(
                "The best checkpoint, %s, was written on %s, and is not on this disk. This worker keeps the final weights. To "
                "use the best ones, copy that checkpoint, or give all machines a shared folder.",
                path,
                host,
            )
        return [path for path, _ in absent]

    def _tell_of_takeover(self) -> None:
        # A slow upload or a long compilation is part of a healthy run.
        stands_in = self._training.worker.core.step_state.stands_in
        level, reason = (
            (logging.INFO, "is late or busy") if stands_in else (logging.WARNING, "has stopped")
        )
        tell(
            level,
            "This worker writes the checkpoints and logs from step %d on, because the main process %s. Any that were due in "
            "between are missing, also as candidates for the best model.",
            self._session.shown_step,
            reason,
        )

    def _check_last_file(self) -> None:
        if self._last_file and not os.path.exists(self._last_file):
            LOGGER.warning(
                "The checkpoint %s has vanished. If the script cleans its output directory at the start, guard that with the "
                "flag for the main process, because every worker has rank 0.",
                self._last_file,
            )

    def _adopt(self) -> None:
        """Takes the state of the worker that has written last."""
        self._record, self._last_file, self._written = self._read(), "", set()
        self.state = self._record["state"]

    def _origins(self, written: str = "") -> Iterator[list[Any]]:
        """Yields the name, the host and the stamp of each best checkpoint. The stamp is ``None`` if it cannot be checked."""
        for path, known in zip(
            self.best_paths(), itertools.chain(self._record["best"], itertools.repeat([None]))
        ):
            name = os.path.basename(path)
            if path == written or not path or "://" in path:
                yield [name, f"the host {socket.gethostname()}", stamp_of(path) if path else None]
            else:
                yield known if known[0] == name else [name, "another machine", stamp_of(path) or 0]

    def _send(self, written: str) -> Any:
        progress = max(self._progress, self._record["progress"])
        text = pack(
            {
                "progress": progress,
                "state": self.state,
                "best": list(self._origins(written)),
                "last": (written and stamp_of(written)) or self._record["last"],
            }
        )
        self._training.worker.core.publish_main_state(progress, text)
        return unpack(text)

    def _read(self) -> Any:
        text = self._lead("read the writer's state", self._training.worker.core.read_main_state)
        return unpack(text) if text else self._initial


def relative(path: str, folder: Any) -> str:
    """Returns the name of a checkpoint within an output folder. One that is elsewhere keeps its whole path."""
    prefix = os.path.join(folder, "")
    return (
        path.removeprefix(prefix)
        if path.startswith(prefix) or not path or "://" in path
        else os.path.abspath(path)
    )


def locate(name: str, own: Any, earlier: Any) -> str:
    """Returns the path of a checkpoint in this worker's folder, unless it can only be read in that of the earlier writer."""
    paths = [
        os.path.join(folder, name) if name and "://" not in name else name
        for folder in (own, earlier)
    ]
    return next(filter(os.path.exists, paths), paths[0])


def stamp_of(checkpoint: str) -> int | None:
    for path in (
        Path(checkpoint),
        Path(checkpoint, "trainer_state.json"),
        Path(checkpoint, "meta.pt"),
    ):
        with contextlib.suppress(OSError), path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - STAMPED))
            return zlib.crc32(file.read())
    return None
