"""Runs pytest, and writes a Markdown list of its results to a file, for gpu_report.py.

python -m tests.support.pytest_report FILE PYTEST_ARGUMENT...
"""

import os
import sys
from pathlib import Path

import pytest

from tests.support.paths import REPOSITORY

SHOWN_LINES = 30

# Beyond this number of tests, those that pass share one line.
MOST_LINES = 40


def quoted(text):
    """Returns the end of a text as a block of code."""
    lines = text.strip().splitlines()[-SHOWN_LINES:]
    return "\n".join(["```", *(line[:200] for line in lines), "```"])


class Lines:
    """A plugin that adds a line to the report after each test, so that a crash does not lose it."""

    def __init__(self, path):
        self._path = path
        self._session = None
        self._passed = 0
        self._failures = []

    def pytest_sessionstart(self, session):
        self._session = session

    def pytest_runtest_logreport(self, report):
        module, *_, name = report.nodeid.split("::")
        title = f"{Path(module).stem}: {name}".replace("test_", "").replace("_", " ")
        figures = [f"{key} {value}" for key, value in report.user_properties]
        details = ", ".join([f"{report.duration:.0f} s", *figures])
        if report.failed:
            self._failures.append(report)
            self._write(f"- **FAILED** {title} ({details})")
        elif report.skipped:
            _, _, reason = report.longrepr
            self._write(f"- skipped {title} ({reason.removeprefix('Skipped: ')})")
        elif report.when == "call":
            self._passed += 1
            if not self._is_summed():
                self._write(f"- ok {title} ({details})")

    def pytest_sessionfinish(self, session):
        if self._is_summed():
            self._write(f"- ok {self._passed} of {session.testscollected} tests")
        for report in self._failures:
            self._write(f"\n{report.nodeid}\n{quoted(report.longreprtext)}")

    def _is_summed(self):
        return self._session.testscollected > MOST_LINES

    def _write(self, line):
        with open(self._path, "a") as file:
            print(line, file=file)


def main(path, *arguments):
    # On a user's machine, any import may initialize CUDA. So nothing forks its workers here, not
    # even with simulated GPUs.
    os.environ["DPWA_TEST_START_METHOD"] = "spawn"
    os.chdir(REPOSITORY / "python/tests")
    options = ["-m", "", "-p", "no:cacheprovider", "--tb=short"]
    sys.exit(pytest.main([*options, *arguments], plugins=[Lines(path)]))


if __name__ == "__main__":
    main(*sys.argv[1:])
