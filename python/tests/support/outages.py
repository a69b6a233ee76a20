"""A team with a relay, whose workers are lost."""

import base64
import hashlib
import json
import re
import subprocess
import sys

import pytest

from tests.support.clusters import free_ports
from tests.support.teams import Team
from tests.support.waiting import until
from tests.support.workspace import Workspace


class Outages(Workspace):
    """Starts a team with a relay, and kills its workers."""

    def relay(self, folder, keeps=True, every=1):
        """Starts a relay.

        Returns a team with the configuration that ``dpwa run --join`` would write.
        """
        command = [sys.executable, "-m", "dpwa"]
        port, *ports = free_ports(3)
        token = subprocess.run(
            [*command, "token", "--workers", "2", f"127.0.0.1:{port}"],
            capture_output=True,
            text=True,
        ).stdout.strip()
        key = base64.urlsafe_b64decode(token[6:30])[:16]
        (folder / "key").touch(0o600)
        (folder / "key").write_text(key.hex())
        (folder / "dpwa.yaml").write_text(
            json.dumps(
                dict(
                    cluster=f"training-{hashlib.sha256(key).hexdigest()[:12]}",
                    cluster_key={"file": "key"},
                    outage_timeout_ms=0,
                    discovery={"gossip": 2, "seeds": [f"127.0.0.1:{port}"]},
                    policies={"stall_detection": "off", "outlier_filter": "off"},
                    workers=[
                        dict(name=f"w{rank + 1}", host="127.0.0.1", port=own)
                        for rank, own in enumerate(ports)
                    ],
                )
            )
        )
        self.log = folder / "relay.log"
        with self.log.open("w") as log:
            options = ["--keep", "kept", "--save-every", str(every)] if keeps else []
            relay = subprocess.Popen([*command, "relay", token, *options], cwd=folder, stdout=log)
        self.exit_stack.callback(relay.wait)
        self.exit_stack.callback(relay.terminate)
        until(lambda: "listens" in self.log.read_text())
        return Team(self.exit_stack, folder, folder / "dpwa.yaml", 2)

    def await_workers(self, team, condition):
        until(lambda: condition() or not all(one.is_alive() for one in team.processes.values()))
        for rank, process in team.processes.items():
            if not process.is_alive():
                pytest.fail(
                    (
                        process.exitcode,
                        team.result(rank, may_die=True),
                        [path.read_text() for path in self.folder.rglob("output?")],
                    )
                )

    def lose(self, team, ranks, kept=0):
        until(
            lambda: (
                max(map(int, re.findall(r"Saved .*\(step (\d+)", self.log.read_text())), default=0)
                >= kept
            )
        )
        for rank in ranks:
            until(lambda: f"w{rank + 1} connected" in self.log.read_text())
            team.processes[rank].kill()
        until(lambda: all(f"w{rank + 1} disconnected" in self.log.read_text() for rank in ranks))
