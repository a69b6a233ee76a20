"""Tries every command of an installed wheel in an environment without .NET, with two NumPy workers.

python3 python/tests/wheel_only.py FOLDER       the folder of `pip install --target FOLDER`
"""

import json
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

SITE = Path(sys.argv.pop(1)).resolve()
TIMEOUT = 120  # only a test that hangs takes so long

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


def until(condition):
    """Returns the first true result of a function."""
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, (
            f"the condition in line {condition.__code__.co_firstlineno} was never true"
        )
        time.sleep(0.1)
    return result


def get(url):
    # Without a proxy that the environment may name.
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=TIMEOUT)


def read(url):
    with get(url) as response:
        return response.read().decode()


class WheelOnly(unittest.TestCase):
    def setUp(self):
        self.folder = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.folder)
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
            self.assertEqual(code, result.returncode, f"{command}\n{result.stdout}{result.stderr}")
        return result

    def dpwa(self, arguments, code=0):
        return json.loads(self.execute("dpwa", *arguments.split(), "--json", code=code).stdout)

    def start(self, *command):
        process = subprocess.Popen(
            command, cwd=self.folder, env=self.environment, stdout=subprocess.PIPE, text=True
        )
        self.addCleanup(process.communicate, timeout=TIMEOUT)
        self.addCleanup(process.terminate)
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
        until(lambda: all(node["exchanges"] for node in self.dpwa("status", code=None)["workers"]))

    def test_a_run_is_watched_recorded_and_ended_by_a_signal(self):
        self.configure()
        run = self.start(
            "dpwa", "run", "--json", "--grace", "60", "--", sys.executable, "-c", WORKER
        )
        self.wait_for_exchanges()
        # The script has become the compiled command, which has not loaded the .NET of this machine.
        self.assertEqual(SITE / "dpwa" / "bin" / "dpwa", Path(f"/proc/{run.pid}/exe").resolve())
        self.assertNotIn("coreclr", Path(f"/proc/{run.pid}/maps").read_text())

        nodes = self.dpwa("status --timeout 60")["workers"]
        self.assertEqual(
            [("running", "ad-psgd")] * 2,
            [(node["state"], node["decisions"]["method"]) for node in nodes],
        )
        self.assertTrue(self.dpwa("check --running --timeout 60")["ok"])
        self.assertEqual(2, self.dpwa("top --rounds 1 --timeout 60")["running"])
        self.assertIn(
            "2 of 2 workers running",
            self.execute("dpwa", "top", "--rounds", "1", "--timeout", "60").stdout,
        )
        self.check_dashboard()

        run.terminate()
        last = json.loads(run.communicate(timeout=TIMEOUT)[0].splitlines()[-1])
        self.assertEqual(
            ("finished", ["stopped"] * 2),
            (last["event"], [worker["outcome"] for worker in last["workers"]]),
        )
        self.assertEqual(128 + signal.SIGTERM, run.returncode)

    def check_dashboard(self):
        dashboard = self.start("dpwa", "dashboard", "--port", "0", "--interval", "0.1", "--json")
        url = json.loads(dashboard.stdout.readline())["url"]
        self.assertIn("js/main.js", read(url))
        self.assertIn("import", read(url + "js/main.js"))
        with get(url + "api/live") as live:
            updates = (
                json.loads(line[len("data:") :]) for line in live if line.startswith(b"data:")
            )
            update = until(lambda: (latest := next(updates))["cluster"]["running"] == 2 and latest)
        self.assertIsNone(update["notKept"])
        self.assertEqual(
            [update["run"]], [run["id"] for run in json.loads(read(url + "api/cluster"))["runs"]]
        )
        self.assertTrue(json.loads(read(f"{url}api/runs/{update['run']}?points=10"))["times"])
        until(lambda: 'dpwa_up{dpwa_worker="w2"} 1' in read(url + "metrics"))
        dashboard.terminate()
        self.assertEqual(0, dashboard.wait(TIMEOUT))

    def test_a_run_in_the_background_is_stopped(self):
        self.configure()
        self.addCleanup(self.execute, "dpwa", "stop", code=None)
        self.execute("dpwa", "run", "--detach", "--grace", "60", "--", sys.executable, "-c", WORKER)
        self.wait_for_exchanges()
        self.assertEqual("stopped", self.dpwa("stop")["outcome"])
        self.assertEqual(0, self.dpwa("status", code=1)["running"])

    def test_init_writes_a_configuration(self):
        self.assertIn("2 workers", self.execute("dpwa", "init", "--workers", "2").stdout)

    def test_the_command_in_the_library_has_its_own_version_and_any_arguments(self):
        release = next(SITE.glob("dpwa-*.dist-info")).name.removeprefix("dpwa-").partition(".d")[0]
        self.assertEqual(
            release, self.execute("dpwa", "--version").stdout.strip().partition("+")[0]
        )
        self.assertIn("'größer 😀'", self.execute("dpwa", "größer 😀", code=2).stderr)

    def test_the_command_starts_with_the_limited_address_space_of_a_login_node(self):
        self.assertIn(
            "dpwa1-",
            self.execute("sh", "-c", "ulimit -v 4000000; dpwa token --workers 2 127.0.0.1").stdout,
        )

    def test_the_module_runs_the_command_without_heavy_imports(self):
        result = self.execute(sys.executable, "-X", "importtime", "-m", "dpwa", "--help")
        self.assertIn("dashboard", result.stdout)
        self.assertNotIn("RuntimeWarning", result.stderr)
        self.assertNotRegex(result.stderr, r"(?m)\| +(torch|numpy)$")
        maps = self.execute(
            sys.executable, "-c", "import dpwa.__main__; print(open('/proc/self/maps').read())"
        ).stdout
        self.assertNotIn("libdpwa", maps)


if __name__ == "__main__":
    unittest.main()
