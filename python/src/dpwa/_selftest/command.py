"""The command ``dpwa selftest``: the order of its trainings, and its verdict."""

from __future__ import annotations

import argparse
import functools
import signal
import sys
import tempfile
import time
from importlib.util import find_spec
from pathlib import Path

from . import machine, report
from .job import Failure, Job
from .results import Devices, Result, find_problem

DESCRIPTION = (
    "Checks in about two minutes that Dpwa trains correctly on this machine. It trains a tiny "
    "transformer alone and with two workers, on the GPU if there is one, and also with QLoRA if "
    "peft and bitsandbytes are installed. It prints a report that you can paste into an issue. "
    "It downloads nothing and sends nothing."
)

# The titles of the programs and methods in the report.
PROGRAMS = {"transformer": "Loop", "qlora": "QLoRA"}
METHODS = {"ad-psgd": "AD-PSGD", "sparse": "sparse"}

STOP_SIGNALS = [
    number for number in signal.Signals if number.name in ("SIGINT", "SIGTERM", "SIGHUP")
]


class SelfTest:
    """Trains each program alone and then with each method, and prints the report meanwhile.

    The training without Dpwa tells a broken installation from a fault of Dpwa. It also sets the
    accuracy that the workers must approach.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._start = time.monotonic()
        self._failures: dict[str, Failure] = {}

    def run(self) -> bool:
        """Prints the report, and returns whether everything has passed."""
        print("## Dpwa self-test\n")
        report.print_fact("Packages", machine.describe_packages())
        report.print_fact("System", machine.describe_system())
        try:
            job = Job(self._folder / "devices", "devices")
            devices = job.run(Devices, functools.partial(report.show_progress, "PyTorch"))
        except Failure as failure:
            self._failures["loading PyTorch"] = failure
            return self._conclude("PyTorch fails even without Dpwa, so check its installation.")
        report.print_fact("Device", machine.describe_devices(devices))

        programs = list(PROGRAMS)
        missing = [package for package in ("peft", "bitsandbytes") if not _is_installed(package)]
        if missing:
            programs.remove("qlora")
            report.print_fact("Skipped", f"QLoRA, which needs {' and '.join(missing)}")
        return self._conclude(self._train_all(programs, devices))

    def _train_all(self, programs: list[str], devices: Devices) -> str:
        """Prints the table, and returns the sentence that explains the verdict."""
        report.print_table_head()
        broken = []
        for program in programs:
            alone = self._train(program, devices)
            if alone is None:
                broken.append(PROGRAMS[program])
                continue
            for method in METHODS:
                self._train(program, devices, method, alone)
        report.print_paragraph(report.LEGEND)

        if not self._failures:
            if devices.gpus:
                return "Dpwa trains correctly on this machine's GPU."
            return (
                "Dpwa trains correctly on this machine's CPU. No GPU was tested; if you have "
                "one, check its driver with nvidia-smi."
            )
        if len(self._failures) == len(broken):
            return (
                f"{' and '.join(broken)} failed even without Dpwa, so check your packages and "
                "your device first."
            )
        return "Please open an issue, and paste this report into it."

    def _train(
        self, program: str, devices: Devices, method: str | None = None, alone: Result | None = None
    ) -> Result | None:
        """Runs one training, prints its row, and returns its result if it has passed."""
        variant = METHODS[method] if method else "alone"
        title = f"{PROGRAMS[program]}, {variant}"
        job = Job(
            self._folder / f"{program}-{variant}",
            program,
            devices.kind,
            method=method,
            gpus=len(devices.gpus),
        )
        result = None
        try:
            result = job.run(Result, functools.partial(report.show_progress, title))
            if problem := find_problem(result, alone):
                raise job.failure(problem)
        except Failure as failure:
            self._failures[title] = failure
            report.print_row(title, result, has_passed=False)
            return None
        report.print_row(title, result, has_passed=True)
        return result

    def _conclude(self, explanation: str) -> bool:
        for title, failure in self._failures.items():
            report.print_failure(title, failure)
        has_passed = not self._failures
        seconds = time.monotonic() - self._start
        report.print_verdict(f"in {seconds:.0f} s. {explanation}", has_passed)
        return has_passed


class Stopped(BaseException):
    """A signal has asked the self-test to end. The argument is its number."""


def _stop(number: int, _: object) -> None:
    # A second Ctrl-C must not interrupt the clean-up.
    for other in STOP_SIGNALS:
        signal.signal(other, signal.SIG_IGN)
    raise Stopped(number)


def _is_installed(package: str) -> bool:
    # A mere folder of that name in the working directory has no origin.
    spec = find_spec(package)
    return spec is not None and spec.origin is not None


def main() -> int:
    argparse.ArgumentParser(prog="dpwa selftest", description=DESCRIPTION).parse_args()
    if not _is_installed("torch"):
        print("The self-test needs PyTorch. Install it with: pip install torch", file=sys.stderr)
        return 2

    for number in STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, _stop)
    try:
        with tempfile.TemporaryDirectory(prefix="dpwa-selftest-") as folder:
            has_passed = SelfTest(Path(folder)).run()
    except Stopped as stopped:
        report.clear_progress()
        print("\nThe self-test was stopped, and has removed its files.", file=sys.stderr)
        return 128 + stopped.args[0]
    except OSError as error:
        print(
            f"\nThe self-test cannot write its report or its temporary files: {error.strerror}.",
            file=sys.stderr,
        )
        return 2
    return 0 if has_passed else 1
