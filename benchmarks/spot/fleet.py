"""A run on spot machines: a relay, and machines behind NAT.

All machines start with the same command and an empty disk.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from network import PROXIES, RELAY, Internet

DPWA = [sys.executable, "-m", "dpwa"]
BATCH = 4


def new_folder(path: Path | None = None) -> Path:
    folder = (path or Path(tempfile.mkdtemp(prefix="dpwa-spot-")) / "run").resolve()
    folder.mkdir(parents=True)
    return folder


class Fleet(contextlib.AbstractContextManager):
    """The network, the relay and all machines of one run.

    `arguments` are those of train.py, and `variables` are set for all processes.
    """

    def __init__(
        self,
        folder: Path,
        workers: int,
        method: str,
        arguments: Sequence[object],
        variables: dict[str, str] | None = None,
    ) -> None:
        self.folder = folder
        self.method = method
        self.arguments = arguments
        self.variables = variables or {}
        command = [*DPWA, "token", "--workers", str(workers), RELAY]
        self.token = subprocess.check_output(command, text=True, stderr=subprocess.PIPE).strip()
        self.internet = Internet(folder)
        self.machines = []
        self.began = time.monotonic()

    def __exit__(self, *_: object) -> None:
        self.internet.close()

    def start(
        self, namespace: str, folder: Path, log: str, *arguments: object, **variables: str
    ) -> subprocess.Popen:
        """Runs the command dpwa on a machine."""
        variables |= {
            "XDG_DATA_HOME": str(folder / "data"),
            "OMP_NUM_THREADS": "1",
            **self.variables,
        }
        command = [*DPWA, *map(str, arguments)]
        return self.internet.start(namespace, command, folder, folder / log, variables)

    def start_relay(self, *options: str) -> subprocess.Popen:
        return self.start(
            self.internet.server, self.folder, "relay.log", "relay", self.token, *options
        )

    def results(self) -> list[dict[str, float]]:
        return [json.loads(file.read_text()) for file in self.folder.glob("*/result.json")]

    def samples_read(self) -> list[str]:
        return [
            sample for machine in self.machines for step in machine.steps() for sample in step[1:]
        ]

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:5.0f} s  {text}", flush=True)


class Machine:
    """A new machine that joins the run. Its `kind` is "nat", or the name of its proxy.

    `options` are those of dpwa run.
    """

    def __init__(self, fleet: Fleet, kind: str = "nat", options: Sequence[str] = ()) -> None:
        fleet.machines.append(self)
        self.folder = new_folder(fleet.folder / f"machine{len(fleet.machines)}")
        (self.folder / "dpwa.yaml").write_text(f"method: {fleet.method}\n")
        self.namespace = fleet.internet.add_machine(PROXIES.get(kind))
        train = [sys.executable, Path(__file__).with_name("train.py"), *fleet.arguments]
        line = ["run", "--no-pin", "--join", fleet.token, *options, "--", *train]
        self.process = fleet.start(
            self.namespace, self.folder, "output", *line, **PROXIES.get(kind, {})
        )

    def steps(self) -> list[list[str]]:
        """Returns the progress and the samples of each step."""
        file = self.folder / "samples"
        if not file.exists():
            return []
        complete_lines = file.read_text().split("\n")[:-1]
        return [line.split() for line in complete_lines]

    def progress(self) -> float:
        """Returns the progress of the run at this machine's last step, or 0 before its first."""
        with contextlib.suppress(OSError, IndexError), open(self.folder / "samples", "rb") as file:
            size = file.seek(0, os.SEEK_END)
            file.seek(max(0, size - 200))
            return float(file.read().split(b"\n")[-2].split()[0])
        return 0


def await_progress(
    machines: list[Machine], wanted: float, meanwhile: Callable[[], None] = lambda: None
) -> None:
    while max(machine.progress() for machine in machines) < wanted:
        for machine in machines:
            if machine.process.poll() is not None:
                sys.exit(f"A machine has ended too early. See {machine.folder}/output.")
        meanwhile()
        time.sleep(0.05)
