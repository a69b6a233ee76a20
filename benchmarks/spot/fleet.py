"""A run on spot machines: a relay, and machines behind NAT that all start from the same line, with an empty disk."""
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from network import PROXIES, RELAY, Internet

DPWA, BATCH = [sys.executable, "-m", "dpwa"], 4


def new_folder(path=None):
    folder = (path or Path(tempfile.mkdtemp(prefix="dpwa-spot-")) / "run").resolve()
    folder.mkdir(parents=True)
    return folder


class Fleet(contextlib.AbstractContextManager):
    """`arguments` are those of train.py, and `variables` are set for all processes."""

    def __init__(self, folder, workers, method, arguments, variables=None):
        self.folder, self.method, self.arguments, self.variables = folder, method, arguments, variables or {}
        self.token = subprocess.check_output([*DPWA, "token", "--workers", str(workers), RELAY], text=True, stderr=subprocess.PIPE).strip()
        self.internet, self.machines, self.began = Internet(folder), [], time.monotonic()

    def __exit__(self, *_):
        self.internet.close()

    def start(self, namespace, folder, log, *arguments, **variables):
        """Runs the command dpwa on a machine."""
        variables |= {"XDG_DATA_HOME": str(folder / "data"), "OMP_NUM_THREADS": "1", **self.variables}
        return self.internet.start(namespace, [*DPWA, *map(str, arguments)], folder, folder / log, variables)

    def start_relay(self, *options):
        return self.start(self.internet.server, self.folder, "relay.log", "relay", self.token, *options)

    def results(self):
        return [json.loads(file.read_text()) for file in self.folder.glob("*/result.json")]

    def samples_read(self):
        return [sample for machine in self.machines for step in machine.steps() for sample in step[1:]]

    def say(self, text):
        print(f"{time.monotonic() - self.began:5.0f} s  {text}", flush=True)


class Machine:
    def __init__(self, fleet, kind="nat"):
        fleet.machines.append(self)
        self.folder = new_folder(fleet.folder / f"machine{len(fleet.machines)}")
        (self.folder / "dpwa.yaml").write_text(f"method: {fleet.method}\n")
        self.namespace = fleet.internet.add_machine(PROXIES.get(kind))
        line = ["run", "--no-pin", "--join", fleet.token, "--", sys.executable, Path(__file__).with_name("train.py"), *fleet.arguments]
        self.process = fleet.start(self.namespace, self.folder, "output", *line, **PROXIES.get(kind, {}))

    def steps(self):
        """Returns the progress and the samples of each step."""
        file = self.folder / "samples"
        return [line.split() for line in file.read_text().split("\n")[:-1]] if file.exists() else []

    def progress(self):
        with contextlib.suppress(OSError, IndexError), open(self.folder / "samples", "rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - 200))
            return float(file.read().split(b"\n")[-2].split()[0])
        return 0


def await_progress(machines, wanted, meanwhile=lambda: None):
    while max(machine.progress() for machine in machines) < wanted:
        if failed := [machine.folder for machine in machines if machine.process.poll() is not None]:
            sys.exit(f"A machine has ended too early. See {failed[0]}/output.")
        meanwhile()
        time.sleep(0.05)
