"""Runs the tests and the benchmark that matter on a GPU, and prints a report in Markdown.

tests/gpu.sh runs it.
"""

from tests.support import devices

# isort: split
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest
import torch

from tests.support.paths import REPOSITORY

TESTS = REPOSITORY / "python/tests"
BENCHMARK = [
    REPOSITORY / "benchmarks/staging.py",
    "--device",
    devices.NAME,
    "--milliseconds",
    "80",
    "--seconds",
    "10",
]

# The sections of the report, as pytest's arguments.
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

# The seconds after which a part counts as hanging, and the lines of a failure's output that the
# report has.
TIMEOUT = 900
SHOWN_LINES = 30


class Lines:
    """A plugin that adds a line to the report after each test, so that a crash does not lose it."""

    def __init__(self, path, is_summed):
        self._path = path
        self._is_summed = is_summed
        self._passed = 0
        self._failures = []

    def pytest_runtest_logreport(self, report):
        module, *_, name = report.nodeid.split("::")
        title = f"{Path(module).stem}: {name}".replace("test_", "").replace("_", " ")
        if report.failed:
            self._failures.append(report)
            self._write(f"- **FAILED** {title}")
        elif report.skipped:
            _, _, reason = report.longrepr
            self._write(f"- skipped {title} ({reason.removeprefix('Skipped: ')})")
        elif report.when == "call":
            self._passed += 1
            if not self._is_summed:
                self._write(f"- ok {title} ({report.duration:.0f} s)")

    def pytest_sessionfinish(self, session):
        if self._is_summed:
            self._write(f"- ok {self._passed} of {session.testscollected} tests")
        for report in self._failures:
            self._write(f"\n{report.nodeid}\n{quoted(report.longreprtext)}")

    def _write(self, line):
        with open(self._path, "a") as file:
            print(line, file=file)


def run_tests(path, *arguments):
    """One part of the report, in a process of its own.

    The adapter's tests are too many for a line each.
    """
    # On a user's machine, any import may initialize CUDA. So nothing forks its workers here, not
    # even with simulated GPUs.
    os.environ["DPWA_TEST_START_METHOD"] = "spawn"
    os.chdir(TESTS)
    options = ["-m", "", "-p", "no:cacheprovider", "--tb=short"]
    lines = Lines(path, is_summed=list(arguments) == ADAPTER)
    sys.exit(pytest.main([*options, *arguments], plugins=[lines]))


def quoted(text):
    return "\n".join(
        ["```", *(line[:200] for line in text.strip().splitlines()[-SHOWN_LINES:]), "```"]
    )


def run(*arguments):
    """Returns a Python program's exit code (None if it hangs), its stdout and its stderr."""
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        process = subprocess.Popen(
            [sys.executable, *arguments], stdout=output, stderr=errors, start_new_session=True
        )
        try:
            code = process.wait(TIMEOUT)
        except subprocess.TimeoutExpired:
            code = None
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # no worker may keep a GPU
        output.seek(0)
        errors.seek(0)
        return code, output.read(), errors.read()


def report_end(code, errors):
    ending = (
        f"did not end within {TIMEOUT} s" if code is None else f"ended with the exit code {code}"
    )
    print(f"- **FAILED** This part {ending}.\n\n{quoted(errors)}")


def report_tests(title, arguments):
    print(f"\n### {title}\n", flush=True)
    with tempfile.NamedTemporaryFile("r") as lines:
        code, output, errors = run("-m", __spec__.name, lines.name, *arguments)
        text = lines.read()
    print(text, end="")
    if code != 0 and (code != 1 or "FAILED" not in text):
        report_end(code, output + errors)
    return code == 0


def report_benchmark():
    print("\n### Staging, for two workers with 498 MB\n", flush=True)
    if torch.cuda.device_count() < 2:
        print("The workers share one GPU, which makes their steps longer.\n")
    code, table, errors = run(*BENCHMARK)
    print(table, end="")
    if code != 0:
        report_end(code, errors)
    return code == 0


def report_selftest():
    """Its report also names the versions and the devices."""
    with tempfile.TemporaryDirectory() as folder:
        variables = devices.environment_of_programs(Path(folder))
        return subprocess.call([sys.executable, "-m", "dpwa.selftest"], env=variables) == 0


def main():
    began = time.monotonic()
    if devices.GPU:
        print(
            "**These GPUs are simulated on the CPU. The report says nothing about real ones, and its times are not theirs.**\n",
            flush=True,
        )
    results = [report_selftest()]

    print("\n## Further tests on GPUs")
    results.append(report_tests("The adapter", ADAPTER))
    results.append(report_tests("Ways to train, with two workers", WAYS))
    results.append(report_tests("Frameworks", FRAMEWORKS))
    if torch.cuda.device_count() > 1:
        results.append(report_tests("Islands", ISLANDS))
        if torch.distributed.is_nccl_available():
            print("- NCCL", ".".join(map(str, torch.cuda.nccl.version())))
    else:
        print("\n### Islands\n\n- skipped (needs two GPUs)")
    results.append(report_benchmark())

    if all(results):
        verdict = "Nothing has failed"
    else:
        verdict = f"**{results.count(False)} of {len(results)} parts have FAILED**"
    print(f"\n{verdict}, in {time.monotonic() - began:.0f} s.")
    sys.exit(not all(results))


if __name__ == "__main__":
    if sys.argv[1:]:
        run_tests(*sys.argv[1:])
    else:
        main()
