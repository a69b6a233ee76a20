"""Runs the tests and the benchmarks that matter on a GPU, and prints a report in Markdown.

tests/gpu.sh runs it, and describes its parts.
"""

from tests.support import devices

# isort: split
import argparse
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from importlib.util import find_spec
from pathlib import Path

import torch

from tests.support.paths import REPOSITORY
from tests.support.pytest_report import quoted

# The sections of the part "tests", as pytest's arguments.
ADAPTER = ["adapters", "-m", "gpu_gate", "--ignore", "adapters/test_async_staging.py"]
WAYS = ["training/test_devices.py"]
FRAMEWORKS = ["integrations/test_conformance.py", "-k", "more_workers and auto"]
ISLANDS = [
    "islands/test_loop.py::test_ddp_and_fsdp2_islands_train_one_model",
    "islands/test_loop.py::test_a_nan_in_one_shard_is_replaced",
    "islands/test_loop.py::test_islands_of_different_sizes_resume_from_a_sharded_checkpoint",
    "islands/test_loop.py::test_each_update_reaches_its_element_in_every_replica_and_shard",
    "islands/test_frameworks.py::test_the_trainer_resumes_with_different_island_sizes",
]

CORES = len(os.sched_getaffinity(0))
CORES_FOR_SECTIONS_AT_ONCE = 8

# The seconds after which a section counts as hanging, and those that it then gets to stop.
TIMEOUT = 1800
STOP_SECONDS = 10


class Section:
    """A command that writes a section of the report to its standard output, or else to a file."""

    def __init__(self, title, command, folder, report=None, variables=None):
        self._title = title
        self._command = command
        self._variables = variables
        name = title.lower().replace(" ", "-")
        self._log = Path(os.environ.get("DPWA_TEST_LOGS") or folder, f"{name}.log")
        self._writes_to_stdout = report is None
        self._report = report or Path(folder, f"{name}.md")
        self._report.touch()
        self._process = None

    def start(self):
        with self._log.open("w") as log, self._report.open("a") as report:
            self._process = subprocess.Popen(
                self._command,
                env=dict(self._variables or os.environ, PYTHONUNBUFFERED="1"),
                stdin=subprocess.DEVNULL,
                stdout=report if self._writes_to_stdout else log,
                stderr=log,
                start_new_session=True,
            )

    def follow(self):
        """Prints the section as it is written, and returns whether the command has succeeded."""
        print(f"\n### {self._title}\n", flush=True)
        if not self._process:
            self.start()
        deadline = time.monotonic() + TIMEOUT
        with self._report.open(errors="replace") as report:
            while self._process.poll() is None and time.monotonic() < deadline:
                print(report.read(), end="", flush=True)
                time.sleep(0.2)
            code = self._process.poll()
            self.stop()
            print(report.read(), end="", flush=True)

        is_explained = code == 1 and "FAILED" in self._report.read_text(errors="replace")
        if code != 0 and not is_explained:
            ending = f"timed out after {TIMEOUT} s" if code is None else f"exited with code {code}"
            log = self._log.read_text(errors="replace")
            print(f"- **FAILED** This section {ending}.\n\n{quoted(log)}", flush=True)
        return code == 0

    def stop(self):
        """Ends the command and its children, so that no worker keeps the GPU."""
        if not self._process:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGTERM)  # dpwa run passes it on to its workers
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(STOP_SECONDS)
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process = None


class Parts:
    """Each public method prints a part of the report, and returns whether it has passed."""

    def __init__(self, folder, exit_stack, dotnet):
        self._folder = folder
        self._exit_stack = exit_stack
        self._dotnet = dotnet

    def tests(self):
        selftest = [sys.executable, "-m", "dpwa.selftest"]
        variables = devices.environment_of_programs(self._folder)
        sections = [
            self._section("Self-test", selftest, variables=variables),
            self._pytest("The adapter", ADAPTER, processes=CORES // 8),
            self._pytest("Ways to train", WAYS, processes=CORES // 3),
            self._pytest("Frameworks", FRAMEWORKS, processes=CORES // 4),
        ]
        if CORES >= CORES_FOR_SECTIONS_AT_ONCE:
            for section in sections:
                section.start()
        results = [section.follow() for section in sections]
        return all([*results, self._islands()])

    def programs(self):
        return self._pytest("Programs", ["gpu"], processes=CORES // 2).follow()

    def torchsharp(self):
        return self._in_csharp("Training in TorchSharp", "check")

    def cost(self):
        has_passed = self._benchmark("Cost in PyTorch", "cost.py")
        return self._in_csharp("Cost in TorchSharp", "cost") and has_passed

    def learning(self):
        if not find_spec("tokenizers"):
            return skip("Learning", "needs the package tokenizers")
        return self._benchmark("Learning", "learning.py")

    def _islands(self):
        if torch.cuda.device_count() < 2:
            return skip("Islands", "needs two GPUs")
        has_passed = self._pytest("Islands", ISLANDS, processes=CORES // 5).follow()
        if torch.distributed.is_nccl_available():
            print("- NCCL", ".".join(map(str, torch.cuda.nccl.version())))
        return has_passed

    def _in_csharp(self, title, mode):
        if not self._dotnet:
            return skip(title, "needs --dotnet with a published program")
        command = ["bash", REPOSITORY / "tests/gpu/torchsharp.sh", self._dotnet, mode]
        variables = dict(os.environ, PYTHON=sys.executable)
        return self._section(title, command, variables=variables).follow()

    def _benchmark(self, title, name):
        return self._section(title, [sys.executable, REPOSITORY / "benchmarks/gpu" / name]).follow()

    def _pytest(self, title, arguments, processes):
        report = self._folder / f"{title}.md"
        command = [sys.executable, "-m", "tests.support.pytest_report", report, *arguments]
        if processes > 1 and find_spec("xdist"):
            # Tests are handed out as processes become free, because their durations differ widely.
            command += ["-n", str(processes), "--maxschedchunk", "1"]
        return self._section(title, command, report=report)

    def _section(self, title, command, **options):
        section = Section(title, command, self._folder, **options)
        self._exit_stack.callback(section.stop)
        return section


PARTS = ["tests", "programs", "torchsharp", "cost", "learning"]


def skip(title, reason):
    print(f"\n### {title}\n\n- skipped ({reason})", flush=True)
    return True


def print_machine():
    count = torch.cuda.device_count()
    card = torch.cuda.get_device_properties(0)
    print(f"# Dpwa on {card.name}\n")
    print(f"- GPUs: {count}, with {card.total_memory / 2**30:.0f} GiB")
    print(f"- PyTorch {torch.__version__}, CUDA {torch.version.cuda}, {CORES} cores", flush=True)
    if devices.GPU:
        print("\n**These GPUs are simulated on the CPU. The report says nothing about real ones.**")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--dotnet")
    parser.add_argument("parts", nargs="*")
    options = parser.parse_intermixed_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))

    print_machine()
    failed = []
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as exit_stack:
        parts = Parts(Path(folder), exit_stack, options.dotnet)
        for name in dict.fromkeys(options.parts or PARTS):
            print(f"\n## Part: {name}", flush=True)
            began = time.monotonic()
            if not getattr(parts, name)():
                failed.append(name)
            print(f"\nThis part took {time.monotonic() - began:.0f} s.", flush=True)

    print(f"\n**FAILED: {', '.join(failed)}.**" if failed else "\nNothing has failed.")
    sys.exit(bool(failed))


if __name__ == "__main__":
    main()
