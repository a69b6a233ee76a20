"""The role of the main process, and the record that moves with it from worker to worker.

A framework assumes that one process writes all checkpoints, and remembers there which are the
latest and the best. In a run, the engine elects another worker when that one stops or is late. The
main process therefore publishes a :class:`Record` with each checkpoint. The engine gossips it, and
the next main process loads it into its own framework.

The workers may not share a disk, and a path may hold a file of an earlier run. So the record also
has a *stamp* of each important checkpoint: a checksum by which any worker can recognize it.

A record names no folder and no URL. Each worker looks for the checkpoints in its own folders, and
uses an existing file only if it is known to belong to the run.
"""

from __future__ import annotations

import abc
import itertools
import logging
import os
import socket
from typing import TYPE_CHECKING, Callable, Generic, NamedTuple, TypeVar, cast

from .._native import received
from .._native.log import LOGGER
from . import followers
from .files import exists, has_stamp, stamp_of

if TYPE_CHECKING:
    from .session import Session

# The stamp of a missing checkpoint. A stamp of None instead means that it cannot be checked.
ABSENT_STAMP = 0

# The progress of the initial record, which is less than that of any published one.
BEFORE_START = -1

# The engine's limit for an encoded record.
MAX_RECORD_BYTES = 4096

# The record has room for the stamps of this many checkpoints of the final model.
MAX_FINAL = 8

State = TypeVar("State")


class Origin(NamedTuple):
    """Where a checkpoint was written, and how to recognize it."""

    name: str
    #: Completes the sentence "It was written on ...".
    host: str
    #: ``None`` if the checkpoint cannot be checked, for example because it is still being written.
    stamp: int | None

    @classmethod
    def decode(cls, value: object) -> Origin:
        stamp = received.optional(received.count)
        return cls(*received.fields(value, received.label, received.label, stamp))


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
    #: The stamps of the checkpoints that were written after the final merge.
    final: tuple[int, ...] = ()

    def encode(self) -> bytes:
        return received.pack(self._asdict())

    @classmethod
    def decode(cls, text: bytes, decode_state: Callable[[object], object]) -> Record:
        fields = received.unpack(text)
        return cls(
            progress=received.fraction(fields.get("progress")),
            state=decode_state(fields.get("state")),
            best=received.items(fields.get("best"), Origin.decode),
            last=received.count(fields.get("last")),
            final=tuple(received.items(fields.get("final", []), received.count)[-MAX_FINAL:]),
        )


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
        #: The last malformed record, which has been reported.
        self._rejected = b""
        self._has_reported_unsendable = False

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
    def decode_state(self, value: object) -> State:
        """Validates each field of a peer's :meth:`export_state` with the module ``received``."""

    @abc.abstractmethod
    def import_state(self, state: State) -> None:
        """Loads a result of :meth:`export_state` or :meth:`decode_state`."""

    @abc.abstractmethod
    def best_paths(self) -> list[str]:
        """Returns the best checkpoint of each monitored metric, or "" where there is none yet."""

    @abc.abstractmethod
    def mirror_final_checkpoints(self) -> list[str]:
        """Passes the checkpoints of the final model to :meth:`_mirror`, and returns their paths."""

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
        local_path = os.path.expanduser(written)  # as Lightning does when it opens the file
        if os.path.exists(local_path):
            self._last_file = local_path
        self._record = self._lead("publish a checkpoint", lambda: self._send(written))

    def report_absent_best(self) -> list[str]:
        """Warns of the best checkpoints that are not on this machine's disk, and returns them.

        A worker without the role first adopts the latest record, to learn which are the best. If it
        follows the saver, it writes those itself that hold the final model.
        """
        if not self._has_role:
            self._adopt_record()
        if followers.is_follower(self._training.core):
            self._written.update(self.mirror_final_checkpoints())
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

    def _mirror(
        self, path: str, stamp: int, write: Callable[[str], None], may_be_deleted: bool = False
    ) -> None:
        """Calls ``followers.mirror``, unless a follower has the saver's very checkpoint."""
        core = self._training.core
        if followers.is_follower(core):
            has_it = self._lead("find a checkpoint", lambda: has_stamp(path, stamp))
            if has_it:
                return
        followers.mirror(core, path, write, all_ranks=True, may_be_deleted=may_be_deleted)

    def _find_absent_best(self) -> list[tuple[str, Origin]]:
        best = zip(self.best_paths(), self._origins())
        return [(path, origin) for path, origin in best if not self._is_on_disk(path, origin)]

    def _is_on_disk(self, path: str, origin: Origin) -> bool:
        if not path:
            return True
        if origin.stamp is None:
            # Its write had not ended when it was published.
            is_complete = self._belongs_to_run(path) and stamp_of(path) is not None
            return is_complete or path in self._written
        if has_stamp(path, origin.stamp):
            return True
        # An asynchronous write or a callback may have changed this worker's file after its stamp.
        return path in self._written and exists(path)

    @abc.abstractmethod
    def _belongs_to_run(self, path: str) -> bool:
        """Returns whether this worker can tell without a stamp that a checkpoint is the run's."""

    def _tell_of_takeover(self) -> None:
        if self._training.core.engine.step_state.stands_in:
            level = logging.INFO  # a slow upload or a long compilation is part of a healthy run
            reason = "is late or busy"
        else:
            level = logging.WARNING
            reason = "has stopped"
        LOGGER.log(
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
            name = received.label(os.path.basename(path))
            if not path:
                origins.append(Origin(name, this_host, stamp=None))
            elif path == written:
                origins.append(Origin(name, this_host, stamp_of(path)))
            elif known is not None and known.name == name:
                origins.append(known)
            else:
                # The path is from before a resume, so the file may be missing. A peer must not
                # learn the stamp of an unrelated file by naming it.
                stamp = stamp_of(path) if self._belongs_to_run(path) else None
                origins.append(Origin(name, "another machine", stamp or ABSENT_STAMP))
        return origins

    def _send(self, written: str) -> Record:
        """Publishes a record, and returns it as :meth:`_read` will, so that the two are equal."""
        stamp = stamp_of(written) if written else None
        final = self._record.final
        if stamp and self._training.core.result is not None:
            final = (*final, stamp)[-MAX_FINAL:]
        record = Record(
            progress=max(self._progress, self._record.progress),
            state=self.export_state(),
            best=self._origins(written),
            last=stamp or self._record.last,
            final=final,
        )
        text = record.encode()
        # The record continues that of a peer, whose size or steps may have been at their limits.
        if len(text) > MAX_RECORD_BYTES:
            return self._keep_record("it is too long")
        try:
            sent = Record.decode(text, self.decode_state)
        except received.MalformedError as error:
            return self._keep_record(str(error))
        self._training.core.engine.publish_main_state(record.progress, text)
        return sent

    def _keep_record(self, reason: str) -> Record:
        if not self._has_reported_unsendable:
            LOGGER.warning(
                "This worker cannot tell the others about its checkpoints, because their list is "
                "invalid: %s. The next main process will not know the latest and the best ones.",
                reason,
            )
        self._has_reported_unsendable = True
        return self._record

    def _read(self) -> Record:
        engine = self._training.core.engine
        text = self._lead("read the state of the main process", engine.read_main_state)
        if not text:
            return self._initial
        try:
            return Record.decode(text, self.decode_state)
        except received.MalformedError as error:
            if text != self._rejected:
                LOGGER.warning(
                    "Ignoring another worker's list of checkpoints, because %s. Check that all "
                    "machines have the same version of Dpwa, and that you trust them.",
                    error,
                )
            self._rejected = text
            return self._record
