"""Runs the commands of Dpwa as if on several machines."""

import os
import subprocess
import sys
import time
from pathlib import Path

from tests.support.clusters import free_ports
from tests.support.waiting import TIMEOUT
from tests.support.workspace import Workspace


class Machines(Workspace):
    """Runs commands of Dpwa, each in the folder of its machine."""

    def start(self, machine, *arguments):
        (self.folder / machine).mkdir(exist_ok=True)
        with open(self.folder / f"{machine}.log", "w") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", "dpwa", *arguments],
                cwd=self.folder / machine,
                stdout=log,
                stderr=log,
                env={**os.environ, "XDG_DATA_HOME": str(self.folder / machine)},
            )
        self.exit_stack.callback(process.wait)
        self.exit_stack.callback(process.terminate)
        return process

    def await_line(self, machine, text):
        """Returns the rest of the first line with a text."""
        deadline = time.monotonic() + TIMEOUT
        while "\n" not in (rest := (log := Path(f"{machine}.log").read_text()).partition(text)[2]):
            assert time.monotonic() < deadline, log
            time.sleep(0.05)
        return rest.splitlines()[0]

    def pull(self, *source):
        from safetensors import safe_open

        pull = self.start("home", "pull", *source, "../model.safetensors")
        assert pull.wait(TIMEOUT) == 0, Path("home.log").read_text()
        with safe_open("model.safetensors", "pt") as file:
            return file.metadata()["dpwa.final"], float(file.metadata()["dpwa.progress"])

    def new_token(self):
        self.start("home", "token", "--workers", "2", f"127.0.0.1:{free_ports(1)[0]}").wait(TIMEOUT)
        return "dpwa1-" + self.await_line("home", "dpwa1-")
