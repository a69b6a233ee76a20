"""The role of the main process, and the record that moves with it from worker to worker.

A framework assumes that one process writes all checkpoints, and remembers there which are the
latest and the best. In a run, the engine elects another worker when that one stops or is late. The
main process therefore publishes a :class:`Record` with each checkpoint. The engine gossips it, and
the next main process loads it into its own framework.

The workers may not share a disk, and a path may hold a file of an earlier run. So the record also
has a *stamp* of each important checkpoint: a checksum by which any worker can recognize it.
"""

from __future__ import annotations

import abc
import contextlib
import itertools
import logging
import os
import socket
import zlib
from pathlib import Path
from typing import TYPE_CHECKING, Generic, NamedTuple, TypeVar, cast

from .._native.engine import LOGGER, tell
from .history import pack, unpack

if TYPE_CHECKING:
    from .session import Session

# A stamp covers the end of a file, where an archive has its checksums and a Trainer's state has its
# last log entries.
STAMPED_BYTES = 4096

# The stamp of a missing checkpoint. A stamp of None instead means that it cannot be checked.
ABSENT_STAMP = 0

# The progress of the initial record, which is less than that of any published one.
BEFORE_START = -1

State = TypeVar("State")


class Origin(NamedTuple):
    """Where a checkpoint was written, and how to recognize it."""

    name: str
    #: Completes the sentence "It was written on ...".
    host: str
    #: ``None`` if the checkpoint cannot be checked, for example because its path is a URL.
    stamp: int | None


class Record(NamedTuple):
    """The message of a main process to its successors."""

    #: The fraction of the run at which it was published.
    progress: float
    #: The result of :meth:`MainProcessRole.export_state`.
    state: object
    #: One entry for each of :meth:`MainProcessRole.best_paths`.
    best: list[Origin]
    #: The stamp of the latest checkpoint, or :data:`ABSENT_STAMP`.
    last: int

    def encode(self) -> bytes:
        return pack(self._asdict())

    @classmethod
    def decode(cls, text: bytes) -> Record:
        fields = unpack(text)
        best = [Origin(*origin) for origin in fields["best"]]
        return cls(fields["progress"], fields["state"], best, fields["last"])


class MainProcessRole(abc.ABC, Generic[State]):
    """Takes and gives up the role of the main process during one training.

    Every worker has one. An integration calls :meth:`begin` once it has joined the run,
    :meth:`update_role` after each step, and :meth:`publish` after each checkpoint. All ranks of an
    island must make each call.

    The constructor calls :meth:`export_state`, so a subclass must set its own fields first.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._training = session.training
        #: Runs a function in the island's rank 0, and gives all ranks its result.
        self._lead = session.core.island.lead

        own_state = self._lead("list the checkpoints", self.export_state)
        #: Stands for the run's record until a worker has published one.
        self._initial = Record(progress=BEFORE_START, state=own_state, best=[], last=ABSENT_STAMP)
        #: The run's record when this worker joined. Subclasses read it too.
        self._inherited = self._initial
        #: The record that this worker has published or adopted last.
        self._record = self._initial

        # Both are as of the last call of update_role().
        self._has_role = False
        self._progress = 0.0

        # The checkpoints that this worker has written since it took the role, and the latest one.
        self._written: set[str] = set()
        self._last_file = ""

    @abc.abstractmethod
    def export_state(self) -> State:
        """Returns what the framework remembers about its checkpoints, in types that JSON has."""

    @abc.abstractmethod
    def import_state(self, state: State) -> None:
        """Loads a result of :meth:`export_state`. JSON may have turned its tuples into lists."""

    @abc.abstractmethod
    def best_paths(self) -> list[str]:
        """Returns the best checkpoint of each monitored metric, or "" where there is none yet."""

    def begin(self) -> None:
        """Loads the run's record, because every worker needs the best metric for early stopping."""
        self._inherited = self._read()
        # The weights from a relay may be older than the record. Their metrics would be worse than
        # its best one, and would use up the patience of early stopping.
        progress = self._session.step / self._training.steps
        if self._session.has_peers and self._inherited.progress <= progress:
            self.import_state(cast(State, self._inherited.state))

    def update_role(self) -> bool:
        """Takes, keeps or gives up the role. Returns whether this worker has it afterwards."""
        had_role = self._has_role
        was_training = self._progress > 0
        self._progress = min(1, self._session.step / self._training.steps)
        self._has_role = self._training.is_main_worker

        if not self._has_role:
            # The new main process may be a restarted script that has cleaned the folder. If it has
            # published since, it may also have deleted the file as part of its rotation.
            if had_role and self._read() == self._record:
                self._warn_if_last_file_vanished()
            return False

        record = self._read()
        has_other_published = record != self._record
        if has_other_published and record.progress >= self._progress and not self._training.done:
            # Another worker has stood in, and has already written this step or a later one.
            self._has_role = False
            self._training.core.resign_as_main()
            return False

        if not had_role:
            self._adopt_record()
            # Until a worker has published a record, _read() returns the initial object itself.
            has_predecessor = was_training or record is not self._initial
            # Rank 0 only takes its usual role back, which needs no message.
            if has_predecessor and self._training.rank != 0:
                self._tell_of_takeover()
        elif has_other_published:
            self._adopt_record()
        return True

    def publish(self, written: str = "") -> None:
        """Sends the framework's state to the other workers.

        Args:
            written: The checkpoint that this worker has just written, if any.
        """
        if written:
            self._written.add(written)
            self._warn_if_last_file_vanished()
        if os.path.exists(written):
            self._last_file = written
        self._record = self._lead("publish a checkpoint", lambda: self._send(written))

    def report_absent_best(self) -> list[str]:
        """Warns of the best checkpoints that are not on this machine's disk, and returns them.

        A worker without the role first adopts the latest record, to learn which are the best.
        """
        if not self._has_role:
            self._adopt_record()
        absent = self._lead("find the best checkpoints", self._find_absent_best)
        for path, origin in absent:
            LOGGER.warning(
                "The best checkpoint, %s, was written on %s, and is not on this disk. This worker "
                "keeps the final weights. To use the best ones, copy that checkpoint, or give all "
                "machines a shared folder.",
                path,
                origin.host,
            )
        return [path for path, _ in absent]

    def _find_absent_best(self) -> list[tuple[str, Origin]]:
        best = zip(self.best_paths(), self._origins())
        return [(path, origin) for path, origin in best if not self._is_on_disk(path, origin)]

    def _is_on_disk(self, path: str, origin: Origin) -> bool:
        if origin.stamp in (None, stamp_of(path)):
            return True
        # An asynchronous write or a callback may have changed this worker's file after its stamp.
        return path in self._written and os.path.exists(path)

    def _tell_of_takeover(self) -> None:
        if self._training.core.engine.step_state.stands_in:
            level = logging.INFO  # a slow upload or a long compilation is part of a healthy run
            reason = "is late or busy"
        else:
            level = logging.WARNING
            reason = "has stopped"
        tell(
            level,
            "This worker writes the checkpoints and logs from step %d on, because the main process "
            "%s. Any that were due in between are missing, also as candidates for the best model.",
            self._session.step,
            reason,
        )

    def _warn_if_last_file_vanished(self) -> None:
        if self._last_file and not os.path.exists(self._last_file):
            LOGGER.warning(
                "The checkpoint %s has vanished. If the script cleans its output directory at the "
                "start, guard that with the flag for the main process, because every worker has "
                "rank 0.",
                self._last_file,
            )

    def _adopt_record(self) -> None:
        """Continues from the state of the worker that has published last."""
        self._record = self._read()
        self._last_file = ""
        self._written = set()
        self.import_state(cast(State, self._record.state))

    def _origins(self, written: str = "") -> list[Origin]:
        """Returns the origin of each of :meth:`best_paths`."""
        this_host = f"the host {socket.gethostname()}"
        recorded = itertools.chain(self._record.best, itertools.repeat(None))
        origins = []
        for path, known in zip(self.best_paths(), recorded):
            name = os.path.basename(path)
            if not path:
                origins.append(Origin(name, this_host, stamp=None))
            elif path == written or is_url(path):
                origins.append(Origin(name, this_host, stamp_of(path)))
            elif known is not None and known.name == name:
                origins.append(known)
            else:
                # The path is from before a resume, so the file may be missing.
                origins.append(Origin(name, "another machine", stamp_of(path) or ABSENT_STAMP))
        return origins

    def _send(self, written: str) -> Record:
        """Publishes a record, and returns it as :meth:`_read` will, so that the two are equal."""
        stamp = stamp_of(written) if written else None
        record = Record(
            progress=max(self._progress, self._record.progress),
            state=self.export_state(),
            best=self._origins(written),
            last=stamp or self._record.last,
        )
        text = record.encode()
        self._training.core.engine.publish_main_state(record.progress, text)
        return Record.decode(text)

    def _read(self) -> Record:
        engine = self._training.core.engine
        text = self._lead("read the state of the main process", engine.read_main_state)
        return Record.decode(text) if text else self._initial


def is_url(path: str) -> bool:
    return "://" in path


def relative(path: str, folder: str | os.PathLike[str]) -> str:
    """Returns the name of a checkpoint within a folder, or its whole path if it is elsewhere."""
    prefix = os.path.join(folder, "")
    if path.startswith(prefix):
        return path.removeprefix(prefix)
    if not path or is_url(path):
        return path
    return os.path.abspath(path)


def locate(name: str, own: str | os.PathLike[str], earlier: str | os.PathLike[str]) -> str:
    """Turns a result of :func:`relative` back into a path.

    Args:
        own: This worker's output folder.
        earlier: That of the previous main process. It is used if the checkpoint exists only there.
    """
    if not name or is_url(name):
        return name
    for folder in (own, earlier):
        path = os.path.join(folder, name)
        if os.path.exists(path):
            return path
    return os.path.join(own, name)


def stamp_of(checkpoint: str) -> int | None:
    """Returns the checksum that identifies a checkpoint, or ``None`` if it cannot be read."""
    # A checkpoint is one file, a folder of the Trainer, or a folder of Lightning's shards.
    root = Path(checkpoint)
    for path in (root, root / "trainer_state.json", root / "meta.pt"):
        with contextlib.suppress(OSError), path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - STAMPED_BYTES))
            return zlib.crc32(file.read())
    return None
