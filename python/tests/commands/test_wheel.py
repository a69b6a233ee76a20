"""Tries every command of an installed wheel in an environment without .NET, with two NumPy workers.

tests/wheel.sh runs it with the folder of ``pip install --target`` on the path.
"""

import json
import re
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

import dpwa
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.installed

SITE = Path(dpwa.__file__).resolve().parents[1]

WORKER = """
import signal, sys, time, numpy
from dpwa.adapters.numpy import DpwaNumpyAdapter

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
weights, random = numpy.ones(1000, numpy.float32), numpy.random.default_rng()
with DpwaNumpyAdapter(weights) as worker:
    while True:
        weights -= 0.01 * (weights + random.normal(size=1000))
        worker.step((weights ** 2).mean())
        time.sleep(0.02)        # leaves the CPUs to the commands
"""


def get(url):
    # Without a proxy that the environment may name.
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=TIMEOUT)


def read(url):
    with get(url) as response:
        return response.read().decode()


class Installation:
    """Runs commands with only the wheel and a few tools on the path."""

    def __init__(self, folder, exit_stack):
        self.folder = folder
        self.exit_stack = exit_stack

        tools = self.folder / "tools"
        tools.mkdir()
        for tool in ("sh", "setsid", "sleep"):
            (tools / tool).symlink_to(shutil.which(tool))
        self.environment = {
            "PATH": f"{SITE / 'bin'}:{tools}",
            "PYTHONPATH": str(SITE),
            "HOME": str(self.folder),
        }

    def execute(self, *command, code=0):
        result = subprocess.run(
            command,
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        if code is not None:
            assert result.returncode == code, f"{command}\n{result.stdout}{result.stderr}"
        return result

    def dpwa(self, arguments, code=0):
        return json.loads(self.execute("dpwa", *arguments.split(), "--json", code=code).stdout)

    def start(self, *command):
        process = subprocess.Popen(
            command, cwd=self.folder, env=self.environment, stdout=subprocess.PIPE, text=True
        )
        self.exit_stack.callback(process.communicate, timeout=TIMEOUT)
        self.exit_stack.callback(process.terminate)
        return process

    def configure(self):
        """Writes a configuration with two workers on free ports."""
        with (
            socket.create_server(("127.0.0.1", 0)) as first,
            socket.create_server(("127.0.0.1", 0)) as second,
        ):
            nodes = [
                {"name": f"w{i + 1}", "host": "127.0.0.1", "port": s.getsockname()[1]}
                for i, s in enumerate((first, second))
            ]
        (self.folder / "dpwa.yaml").write_text(
            json.dumps({"nodes": nodes, "cluster_key": {"file": "cluster.key"}})
        )
        (self.folder / "cluster.key").touch(0o600)
        (self.folder / "cluster.key").write_text(secrets.token_hex(32))

    def wait_for_exchanges(self):
        until(
            lambda: all(node["exchanges"] for node in self.dpwa("status", code=None)["workers"]),
            every=0.1,
        )

    def check_dashboard(self):
        dashboard = self.start("dpwa", "dashboard", "--port", "0", "--interval", "0.1", "--json")
        url = json.loads(dashboard.stdout.readline())["url"]
        assert "js/main.js" in read(url)
        assert "import" in read(url + "js/main.js")
        with get(url + "api/live") as live:
            updates = (
                json.loads(line[len("data:") :]) for line in live if line.startswith(b"data:")
            )
            update = until(lambda: (latest := next(updates))["cluster"]["running"] == 2 and latest)
        assert update["notKept"] is None
        recorded = [run["id"] for run in json.loads(read(url + "api/cluster"))["runs"]]
        assert recorded == [update["run"]]
        assert json.loads(read(f"{url}api/runs/{update['run']}?points=10"))["times"]
        until(lambda: 'dpwa_up{dpwa_worker="w2"} 1' in read(url + "metrics"), every=0.1)
        dashboard.terminate()
        assert dashboard.wait(TIMEOUT) == 0


@pytest.fixture
def installation(tmp_path, exit_stack):
    return Installation(tmp_path, exit_stack)


def test_a_run_is_watched_recorded_and_ended_by_a_signal(installation):
    installation.configure()
    run = installation.start(
        "dpwa", "run", "--json", "--grace", "60", "--", sys.executable, "-c", WORKER
    )
    installation.wait_for_exchanges()
    # The script has become the compiled command, which has not loaded the .NET of this machine.
    assert Path(f"/proc/{run.pid}/exe").resolve() == SITE / "dpwa" / "bin" / "dpwa"
    assert "coreclr" not in Path(f"/proc/{run.pid}/maps").read_text()

    nodes = installation.dpwa("status --timeout 60")["workers"]
    states = [(node["state"], node["decisions"]["method"]) for node in nodes]
    assert states == [("running", "ad-psgd")] * 2
    assert installation.dpwa("check --running --timeout 60")["ok"]
    assert installation.dpwa("top --rounds 1 --timeout 60")["running"] == 2
    assert (
        "2 of 2 workers running"
        in installation.execute("dpwa", "top", "--rounds", "1", "--timeout", "60").stdout
    )
    installation.check_dashboard()

    run.terminate()
    last = json.loads(run.communicate(timeout=TIMEOUT)[0].splitlines()[-1])
    assert last["event"] == "finished"
    assert [worker["outcome"] for worker in last["workers"]] == ["stopped"] * 2
    assert run.returncode == 128 + signal.SIGTERM


def test_a_run_in_the_background_is_stopped(installation, exit_stack):
    installation.configure()
    exit_stack.callback(installation.execute, "dpwa", "stop", code=None)
    installation.execute(
        "dpwa", "run", "--detach", "--grace", "60", "--", sys.executable, "-c", WORKER
    )
    installation.wait_for_exchanges()
    assert installation.dpwa("stop")["outcome"] == "stopped"
    assert installation.dpwa("status", code=1)["running"] == 0


def test_the_wheel_fits_ubuntu_22_04_whichever_glibc_has_linked_it():
    # If this fails, find the new symbols with objdump -T, and add them to glibc_compat.c.
    newest_minor = 34
    wheel = next(SITE.glob("dpwa-*.dist-info")) / "WHEEL"
    assert int(re.findall(r"manylinux_2_(\d+)_", wheel.read_text())[0]) <= newest_minor
    # The tag does not cover the features that a linker can require, such as GLIBC_ABI_DT_RELR.
    for path in [*SITE.glob("dpwa/*.so"), *SITE.glob("dpwa/bin/*")]:
        assert not re.findall(rb"GLIBC_ABI_\w+", path.read_bytes()), path


def test_init_writes_a_configuration(installation):
    assert "2 workers" in installation.execute("dpwa", "init", "--workers", "2").stdout


def test_the_command_in_the_library_has_its_own_version_and_any_arguments(installation):
    release = next(SITE.glob("dpwa-*.dist-info")).name.removeprefix("dpwa-").partition(".d")[0]
    assert installation.execute("dpwa", "--version").stdout.strip().partition("+")[0] == release
    assert "'größer 😀'" in installation.execute("dpwa", "größer 😀", code=2).stderr


def test_the_command_starts_with_the_limited_address_space_of_a_login_node(installation):
    assert (
        "dpwa1-"
        in installation.execute(
            "sh", "-c", "ulimit -v 4000000; dpwa token --workers 2 127.0.0.1"
        ).stdout
    )


def test_the_module_runs_the_command_without_heavy_imports(installation):
    result = installation.execute(sys.executable, "-X", "importtime", "-m", "dpwa", "--help")
    assert "dashboard" in result.stdout
    assert "RuntimeWarning" not in result.stderr
    assert not re.search(r"(?m)\| +(torch|numpy)$", result.stderr)
    maps = installation.execute(
        sys.executable, "-c", "import dpwa.__main__; print(open('/proc/self/maps').read())"
    ).stdout
    assert "libdpwa" not in maps
