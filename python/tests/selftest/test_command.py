"""Runs ``dpwa selftest`` as a user does.

That takes minutes, so only tests/wheel.sh runs it.
"""

import contextlib
import importlib.util
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support import devices

pytestmark = pytest.mark.selftest

TIMEOUT = 600
HAS_QLORA = bool(importlib.util.find_spec("bitsandbytes"))
TRAININGS = ["Loop", "QLoRA"] if HAS_QLORA else ["Loop"]

ONLY_TORCH = """
from importlib.machinery import PathFinder

def find_spec(name, *arguments, usual=PathFinder.find_spec):
    if name in ("numpy", "transformers", "accelerate", "lightning", "peft", "safetensors", "yaml", "tqdm"):
        return None
    return usual(name, *arguments)

PathFinder.find_spec = find_spec
"""

# The engine receives and counts all updates, and the final merge works. But what a step writes to
# the weights of w2 is undone.
DROPS_UPDATES = """
import os
if os.environ.get("DPWA_RANK") == "1":
    from dpwa._worker.core import WorkerCore

    def step(worker, *arguments, usual=WorkerCore.step):
        before = [(tensor, tensor.clone()) for tensor in worker.exchanged.values()]
        state = usual(worker, *arguments)
        for tensor, values in before:
            tensor.copy_(values)
        return state

    WorkerCore.step = step
"""

# On a GPU, this mutant also proves that the self-test uses asynchronous staging.
DROPS_UPDATES_ON_GPU = """
from dpwa._adapters.async_staging import AsyncStaging
AsyncStaging._correct = lambda *_: None
"""

ANOTHER_RUN = {
    "DPWA_CONFIG": "missing.yaml",
    "DPWA_RANK": "5",
    "DPWA_TOKEN": "dpwa1-secret",
    "DPWA_AUTO": "0",
    "RANK": "3",
    "LOCAL_RANK": "3",
    "WORLD_SIZE": "8",
    "TORCHELASTIC_RUN_ID": "a",
    "SLURM_JOB_ID": "1",
    "SLURM_STEP_ID": "0",
    "SLURM_PROCID": "3",
    "SLURM_NTASKS": "8",
}


class User:
    """Runs the self-test in a home folder that has the settings of another run."""

    def __init__(self, folder, exit_stack):
        self.folder = folder
        self.exit_stack = exit_stack
        self.site = self.folder / "site"
        self.site.mkdir()
        self.home = self.folder / "home"
        self.home.mkdir()
        (self.home / "dpwa.yaml").write_text("method: invalid")

    def start(self, code=""):
        variables = dict(
            devices.environment_of_programs(self.site, code),
            HOME=str(self.home),
            TMPDIR=str(self.home),
            **ANOTHER_RUN,
        )
        process = subprocess.Popen(
            [sys.executable, "-m", "dpwa", "selftest"],
            cwd=self.home,
            env=variables,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self.exit_stack.callback(process.terminate)
        return process

    def finish(self, process, exit_code):
        report, _ = process.communicate(timeout=TIMEOUT)
        print(report)
        assert process.returncode == exit_code
        assert os.listdir(self.home) == ["dpwa.yaml"]
        assert self.workers() == []
        assert str(self.home) not in report
        return report

    def workers(self):
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                is_ours = (process / "cwd").readlink().is_relative_to(self.home)
                if is_ours and re.search(rb"dpwa\._?selftest", (process / "cmdline").read_bytes()):
                    found.append(process.name)
        return found


@pytest.fixture
def user(tmp_path, exit_stack):
    return User(tmp_path, exit_stack)


def assert_rows(report, with_dpwa):
    expected = []
    for program in TRAININGS:
        expected += [
            (f"{program}, alone", "passed"),
            (f"{program}, AD-PSGD", with_dpwa),
            (f"{program}, sparse", with_dpwa),
        ]
    assert re.findall(r"^\| (\w+, \S+) +\| (\w+)", report, re.MULTILINE) == expected


@pytest.mark.qlora
@pytest.mark.gpu
def test_it_passes_whatever_run_the_user_has_configured(user):
    report = user.finish(user.start("" if HAS_QLORA else ONLY_TORCH), exit_code=0)
    assert_rows(report, with_dpwa="passed")
    assert re.search(
        r"\*\*PASSED\*\*.* this machine.s " + ("CPU" if devices.NAME == "cpu" else "GPU"), report
    )


@pytest.mark.qlora
@pytest.mark.gpu
def test_each_method_fails_if_received_updates_are_dropped(user):
    report = user.finish(
        user.start(DROPS_UPDATES if devices.NAME == "cpu" else DROPS_UPDATES_ON_GPU), exit_code=1
    )
    assert_rows(report, with_dpwa="FAILED")
    assert report.count("lacks its peer's updates") == 2 * len(TRAININGS)
    assert "**FAILED**" in report


def test_ctrl_c_leaves_neither_files_nor_workers(user):
    process = user.start()
    while not any(file.stat().st_size for file in user.home.glob("*/*/w2.steps")):
        assert process.poll() is None
        time.sleep(0.05)
    assert user.workers() != []
    os.killpg(process.pid, signal.SIGINT)
    assert "Traceback" not in user.finish(process, exit_code=130)
