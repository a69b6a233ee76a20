"""Runs ``dpwa selftest`` as a user does.

That takes minutes, so pytest collects this file only by name, as in tests/wheel.sh.
"""

import contextlib
import importlib.util
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import devices
import markers

TIMEOUT = 600
HAS_QLORA = bool(importlib.util.find_spec("bitsandbytes"))
PROGRAMS = ["Loop", "QLoRA"] if HAS_QLORA else ["Loop"]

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


class AsUser(unittest.TestCase):
    def setUp(self):
        self.site = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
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
        self.addCleanup(process.terminate)
        return process

    def finish(self, process, exit_code):
        report, _ = process.communicate(timeout=TIMEOUT)
        print(report)
        self.assertEqual(exit_code, process.returncode)
        self.assertEqual(["dpwa.yaml"], os.listdir(self.home))
        self.assertEqual([], self.workers())
        self.assertNotIn(str(self.home), report)
        return report

    def workers(self):
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                is_ours = (process / "cwd").readlink().is_relative_to(self.home)
                if is_ours and re.search(rb"dpwa\._?selftest", (process / "cmdline").read_bytes()):
                    found.append(process.name)
        return found


@markers.qlora
@markers.gpu
class Verdict(AsUser):
    def assert_rows(self, report, with_dpwa):
        expected = []
        for program in PROGRAMS:
            expected += [
                (f"{program}, alone", "passed"),
                (f"{program}, AD-PSGD", with_dpwa),
                (f"{program}, sparse", with_dpwa),
            ]
        self.assertEqual(expected, re.findall(r"^\| (\w+, \S+) +\| (\w+)", report, re.MULTILINE))

    def test_it_passes_whatever_run_the_user_has_configured(self):
        report = self.finish(self.start("" if HAS_QLORA else ONLY_TORCH), exit_code=0)
        self.assert_rows(report, with_dpwa="passed")
        self.assertRegex(
            report,
            r"\*\*PASSED\*\*.* this machine.s " + ("CPU" if devices.NAME == "cpu" else "GPU"),
        )

    def test_each_method_fails_if_received_updates_are_dropped(self):
        report = self.finish(
            self.start(DROPS_UPDATES if devices.NAME == "cpu" else DROPS_UPDATES_ON_GPU),
            exit_code=1,
        )
        self.assert_rows(report, with_dpwa="FAILED")
        self.assertEqual(2 * len(PROGRAMS), report.count("lacks its peer's updates"))
        self.assertIn("**FAILED**", report)


class Interruption(AsUser):
    def test_ctrl_c_leaves_neither_files_nor_workers(self):
        process = self.start()
        while not any(file.stat().st_size for file in self.home.glob("*/*/w2.steps")):
            self.assertIsNone(process.poll())
            time.sleep(0.05)
        self.assertNotEqual([], self.workers())
        os.killpg(process.pid, signal.SIGINT)
        self.assertNotIn("Traceback", self.finish(process, exit_code=130))


@markers.gpu
@unittest.skipUnless(devices.GPU, "needs DPWA_TEST_DEVICE=simulated")
class GpuScript(unittest.TestCase):
    def test_its_workers_train_although_importing_a_framework_initializes_cuda(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "lightning.py").write_text(
            "import torch\ntorch.cuda.is_available()\nraise ImportError"
        )
        variables = dict(os.environ, PYTHONPATH=f"{folder}{os.pathsep}{os.environ['PYTHONPATH']}")
        test = "test_conformance.Loop.test_a_run_resumes_with_more_workers"
        subprocess.run(
            [sys.executable, Path(__file__).with_name("gpu.py"), folder / "report", test],
            env=variables,
            timeout=TIMEOUT,
        )
        self.assertRegex((folder / "report").read_text(), "^- ok")
