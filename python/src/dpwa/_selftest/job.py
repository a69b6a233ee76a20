"""Runs one program of the self-test in a folder of its own, alone or under ``dpwa run``."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Callable, TypeVar

from .._native import PROGRAM
from .environment import anonymize, create_environment
from .results import PROGRESS_SUFFIX, RESULT_FILE, WORKERS

# A job counts as hanging after this time without a step. Its imports alone can take minutes on a
# network drive.
STALL_SECONDS = 300

STOP_SECONDS = 20
SHOWN_LINES = 20

Record = TypeVar("Record")


class Failure(Exception):
    """A part of the self-test has failed. The message is a sentence for the report."""

    def __init__(self, problem: str, log: str) -> None:
        super().__init__(problem)
        self.log = log


class Job:
    """A module of ``programs`` with its arguments. With a method, it runs in two workers."""

    def __init__(
        self, folder: Path, program: str, *arguments: str, method: str | None = None, gpus: int = 0
    ) -> None:
        self._folder = folder
        self._output = folder / "output.log"
        self._command = [sys.executable, "-m", f"{__package__}.programs.{program}", *arguments]
        processes = 1
        if method:
            processes = WORKERS
            options = ["--workers", str(WORKERS), "--method", method]
            options += ["--no-stagger", "--grace", "0", "--json"]
            self._command = [PROGRAM, "run", *options, "--", *self._command]
        self._variables = create_environment(folder, min(gpus, processes))

    def run(self, record: Callable[..., Record], show_steps: Callable[[int], None]) -> Record:
        """Returns the record that the program has written, or raises a :class:`Failure`.

        No process outlives this call.
        """
        process = self._start()
        try:
            self._wait(process, show_steps)
        finally:
            _stop(process)

        if process.returncode != 0:
            raise self.failure(f"The program {_describe_exit(process.returncode)}.")
        result = self._folder / RESULT_FILE
        if not result.exists():
            raise self.failure("The program ended without a result.")
        return record(**json.loads(result.read_text(encoding="utf-8")))

    def failure(self, problem: str, worker: str | None = None) -> Failure:
        """Returns a failure with the end of the output, either all of it or that of one worker."""
        lines = []
        for event in self._events():
            if "text" not in event:
                continue
            if "worker" not in event or event["worker"] == worker:
                lines.append(event["text"])
            elif worker is None:
                lines.append(f"{event['worker']} | {event['text']}")
        return Failure(problem, anonymize("\n".join(lines[-SHOWN_LINES:])))

    def _start(self) -> subprocess.Popen[bytes]:
        self._folder.mkdir()
        with self._output.open("wb") as output:
            try:
                return subprocess.Popen(
                    self._command,
                    cwd=self._folder,
                    env=self._variables,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=subprocess.STDOUT,
                )
            except OSError as error:
                name = Path(self._command[0]).name
                raise self.failure(
                    f"Cannot start `{name}`: {error.strerror}. Reinstall the package with pip."
                ) from error

    def _wait(self, process: subprocess.Popen[bytes], show_steps: Callable[[int], None]) -> None:
        known_steps = 0
        deadline = time.monotonic() + STALL_SECONDS
        while process.poll() is None:
            self._check_workers()
            steps = sum(file.stat().st_size for file in self._folder.glob(f"*{PROGRESS_SUFFIX}"))
            if steps > known_steps:
                known_steps = steps
                deadline = time.monotonic() + STALL_SECONDS
            if time.monotonic() > deadline:
                raise self.failure(
                    f"The program hangs: after {steps} steps, it made no progress for "
                    f"{STALL_SECONDS} seconds."
                )
            show_steps(steps)
            time.sleep(0.1)
        self._check_workers()

    def _check_workers(self) -> None:
        """Raises a failure as soon as one worker has failed.

        The launcher would keep the other one running, which waits for its peer.
        """
        for event in self._events():
            if event.get("event") == "exited" and event.get("level") == "error":
                worker = event["worker"]
                ending = _describe_exit(int(event["exitCode"]))
                raise self.failure(f"Worker {worker} {ending}.", worker)

    def _events(self) -> list[dict[str, str]]:
        lines = self._output.read_text(encoding="utf-8", errors="replace").splitlines()
        return [_parse_event(line) for line in lines]


def _parse_event(line: str) -> dict[str, str]:
    """Parses a line of ``dpwa run --json``.

    Any other line becomes an event that has only a text.
    """
    if not line.startswith("{"):
        return {"text": line}
    try:
        return json.loads(line)
    except ValueError:
        return {"text": line}


def _describe_exit(code: int) -> str:
    if code < 0:
        return f"was ended by signal {-code} ({signal.strsignal(-code)})"
    return f"failed with exit code {code}"


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Ends a process, and gives a launcher time to end its workers.

    They would otherwise write to the folder while it is deleted.
    """
    process.terminate()
    try:
        process.wait(STOP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
