"""A main process that lies to its successor, and files that it must not reach."""

import os
import pickle

from dpwa._native import received
from dpwa._worker.core import WorkerCore
from tests.support.workspace import Workspace


class Trap:
    """Creates a folder when it is unpickled."""

    def __init__(self, mark):
        self.mark = str(mark)

    def __reduce__(self):
        return os.mkdir, (self.mark,)


class HostileRun(Workspace):
    """w1 is a hostile main process in the folder ``rented``. w2 takes over in the folder ``pc``."""

    def __init__(self, folder, exit_stack):
        super().__init__(folder, exit_stack)
        self.planted = {}
        (self.folder / "rented").mkdir()

    def plant(self, *names):
        for name in names:
            path = self.folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            self.planted[path] = pickle.dumps(Trap(self.folder / "unpickled"))
            path.write_bytes(self.planted[path])

    def assert_unharmed(self):
        found = {path: path.exists() and path.read_bytes() for path in self.planted}
        assert found == self.planted
        assert not (self.folder / "unpickled").exists()


def record_with(state, last=0):
    return received.pack(dict(progress=0.1, state=state, best=[], last=last))


def claim(me, record):
    """Makes w1 publish a record instead of its own ones."""
    if not me.rank:
        publish = WorkerCore.publish_main_state
        WorkerCore.publish_main_state = lambda core, *_: publish(core, 0.1, record)
        WorkerCore.read_main_state = lambda _: b""
