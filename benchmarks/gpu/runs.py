"""Starts the programs of a benchmark early, and lets each wait for its turn on the GPU.

A program and its benchmark signal each other with empty files in the program's folder. If
``DPWA_TEST_LOGS`` names a folder, the output of each program is copied there.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

RANK = int(os.environ.get("DPWA_RANK", 0))
SHOWN_LINES = 30
SHOWN_WARNINGS = 3
STOP_SECONDS = 10


class Failure(Exception):
    """A program has failed. The message is a sentence for the report."""


class Run:
    """A program in a folder of its own, either alone or as the workers of ``dpwa run``."""

    def __init__(
        self, folder: Path, program: Sequence[str], workers: int = 1, options: Sequence[str] = ()
    ) -> None:
        self.folder = folder
        self._workers = workers
        self._log = folder / "output.log"
        command = [sys.executable, str(Path(__file__).resolve().with_name(program[0]))]
        command += program[1:]
        if workers > 1:
            launcher = [sys.executable, "-m", "dpwa", "run", "--workers", str(workers)]
            command = [*launcher, "--no-stagger", "--grace", "0", *options, "--", *command]

        # The programs compute gradients before they join, which dpwa run takes for a mistake.
        variables = dict(os.environ, DPWA_REQUIRE_JOIN="0", OMP_NUM_THREADS="1")
        folder.mkdir()
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def allow(self, stage: str) -> None:
        """Ends the program's :func:`wait_until_allowed`."""
        (self.folder / f"may-{stage}").touch()

    def has_reached(self, stage: str) -> bool:
        """Returns whether all workers have announced a stage, or the program has ended."""
        return self.has_ended() or len(list(self.folder.glob(f"{stage}-*"))) == self._workers

    def has_ended(self) -> bool:
        # The launcher outlives a failed worker, whose peers may wait for it.
        return self._process.poll() is not None or any(self.folder.glob("failed-*"))

    def results(self) -> list[dict[str, Any]]:
        """Returns the workers' results by rank, or raises a :class:`Failure`."""
        if not self.has_ended():
            raise Failure("The program timed out.")
        if self._process.poll() != 0:
            raise Failure("The program failed.")
        return [json.loads(path.read_text()) for path in sorted(self.folder.glob("result-*"))]

    def describe_warnings(self) -> list[str]:
        """Returns the first warnings as items of a list, because they may explain a figure."""
        lines = self._log.read_text(errors="replace").splitlines()
        warnings = [line for line in lines if "warning:" in line]
        return [f"- {self.folder.name}: `{line[:300]}`" for line in warnings[:SHOWN_WARNINGS]]

    def describe_failure(self, failure: Failure) -> str:
        self.stop()
        lines = self._log.read_text(errors="replace").splitlines()[-SHOWN_LINES:]
        quoted = "\n".join(line[:200] for line in lines)
        return f"- **FAILED** {self.folder.name}: {failure}\n\n```\n{quoted}\n```"

    def stop(self) -> None:
        self._process.terminate()
        try:
            self._process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        if logs := os.environ.get("DPWA_TEST_LOGS"):
            Path(logs).mkdir(parents=True, exist_ok=True)
            shutil.copy(self._log, Path(logs, f"{self.folder.name}.log"))


def wait_until(condition: Callable[[], object], seconds: float) -> None:
    """Returns when a condition is true, or after a timeout."""
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)


def print_row(cells: Iterable[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def print_head(columns: Sequence[str]) -> None:
    print_row(columns)
    print("|---" + "|--:" * (len(columns) - 1) + "|", flush=True)


# The side of the programs.


def announce(stage: str) -> None:
    Path(f"{stage}-{RANK}").touch()


def wait_until_allowed(stage: str) -> None:
    parent = os.getppid()
    while not Path(f"may-{stage}").exists():
        if os.getppid() != parent:
            sys.exit("The benchmark has ended.")
        time.sleep(0.1)


def write_result(result: dict[str, Any]) -> None:
    Path(f"result-{RANK}.json").write_text(json.dumps(result))
    print("Result:", json.dumps(result), flush=True)


@contextlib.contextmanager
def announcing_failure() -> Iterator[None]:
    try:
        yield
    except Exception:
        sys.excepthook(*sys.exc_info())  # before the benchmark stops this process
        time.sleep(0.5)  # dpwa run still has to pass the traceback on
        announce("failed")
        sys.exit(1)
