"""Runs the tests and the benchmark that matter on a GPU, and prints a report in Markdown.

tests/gpu.sh runs it.
"""

import devices

# isort: split
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import torch

FOLDER = Path(__file__).resolve().parent
BENCHMARK = [
    FOLDER.parents[1] / "benchmarks" / "staging.py",
    "--device",
    devices.NAME,
    "--milliseconds",
    "80",
    "--seconds",
    "10",
]

# The sections of the report. They list names, not markers, because users run this without pytest.
ADAPTER = [
    f"test_devices.{name}"
    for name in ("Averaging", "Optimizers", "Buffers", "ChangedModels", "Checkpoints", "Loading")
]
ADAPTER += ["test_sparse"]
WAYS = ["test_devices.Ways", "test_devices.SparseWays"]
FRAMEWORKS = [
    f"test_conformance.{name}.test_a_run_resumes_with_more_workers"
    for name in ("Loop", "Accelerate", "Trainer", "Lightning")
]
ISLANDS = [
    f"test_islands.{name}"
    for name in (
        "Loop.test_ddp_and_fsdp2_islands_train_one_model",
        "Loop.test_a_nan_in_one_shard_is_replaced",
        "Loop.test_islands_of_different_sizes_resume_from_a_sharded_checkpoint",
        "Frameworks.test_the_trainer_resumes_with_different_island_sizes",
        "Sparse",
    )
]

# The seconds after which a part counts as hanging, and the lines of a failure's output that the
# report has.
TIMEOUT = 900
SHOWN_LINES = 30


class Lines(unittest.TestResult):
    """Appends a line to the report after each test, so that a later crash does not lose it."""

    def __init__(self, path, is_summed):
        super().__init__()
        self._path = path
        self._is_summed = is_summed
        self.passed = 0

    def startTest(self, test):
        super().startTest(test)
        self._failed = len(self.failures + self.errors)
        self._skipped = len(self.skipped)
        self._began = time.monotonic()

    def stopTest(self, test):
        super().stopTest(test)
        _, kind, name = test.id().split(".")
        title = f"{kind}: {name.removeprefix('test_').replace('_', ' ')}"
        if len(self.failures + self.errors) > self._failed:
            self.write(f"- **FAILED** {title}")
        elif len(self.skipped) > self._skipped:
            self.write(f"- skipped {title} ({self.skipped[-1][1].strip()})")
        else:
            self.passed += 1
            if not self._is_summed:
                self.write(f"- ok {title} ({time.monotonic() - self._began:.0f} s)")

    def write(self, line):
        with open(self._path, "a") as file:
            print(line, file=file)


def run_tests(path, *names):
    """One part of the report, in a process of its own.

    The adapter's tests are too many for a line each.
    """
    # On a user's machine, any import may initialize CUDA. So nothing forks its workers here, not
    # even with simulated GPUs.
    os.environ["DPWA_TEST_START_METHOD"] = "spawn"
    is_summed = list(names) == ADAPTER
    result = Lines(path, is_summed)
    unittest.defaultTestLoader.loadTestsFromNames(names).run(result)
    if is_summed:
        result.write(f"- ok {result.passed} of {result.testsRun} tests")
    for test, text in result.failures + result.errors:
        result.write(f"\n{test.id()}\n{quoted(text)}")
    sys.exit(not result.wasSuccessful())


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


def report_tests(title, names):
    print(f"\n### {title}\n", flush=True)
    with tempfile.NamedTemporaryFile("r") as lines:
        code, _, errors = run(__file__, lines.name, *names)
        text = lines.read()
    print(text, end="")
    if code != 0 and (code != 1 or "FAILED" not in text):
        report_end(code, errors)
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
