"""Runs a program of ``programs`` alone and with two workers, and compares the two."""

import json
import math
import os
import re
import subprocess
import sys
import time
from pathlib import Path

import torch

from dpwa._native import PROGRAM
from tests.gpu.programs import tasks
from tests.support import devices
from tests.support.waiting import TIMEOUT, together

PROGRAMS = Path(__file__).with_name("programs")

# The fall of the test loss with Dpwa, relative to its fall alone. Half of the steps give about 0.5.
LEAST_GAIN = 0.7

# The distance between the workers' weights late in the run, relative to their way from the start.
LARGEST_GAP = 0.25

ALARM = re.compile(r"(?i)\bwarning\b|warning:|error:|Traceback|Exception ignored|recompile_limit")

# These warnings depend on a cache, or on whether the first step overflows.
HARMLESS = re.compile(r"TensorFloat32|Detected call of `lr_scheduler.step")

#: matches the warnings and errors that the death of a worker explains
CRASH = r"(?i)exit|killed|signal|lost|fail|restart|not respond|unreachable|dead|lacks|reset|refused"


class Run:
    """A command in a folder of its own, with its output and the notes of its processes."""

    def __init__(self, folder, command, variables):
        folder.mkdir()
        self._folder = folder
        self._command = command
        self._variables = variables
        self.output = ""
        self.codes = []

    def execute(self, times=1):
        log = self._folder / "output.log"
        for _ in range(times):
            with log.open("a") as file:
                self.codes.append(self._call(file))
            self.output = log.read_text(errors="replace")
            if self.codes[-1] is None:
                return

    def notes(self):
        paths = sorted(self._folder.glob("notes-*.json"), key=lambda path: path.stat().st_mtime)
        return [json.loads(path.read_text()) for path in paths]

    def noted(self, key):
        """Returns the last value that any process has noted, or ``None``."""
        return next((notes[key] for notes in reversed(self.notes()) if key in notes), None)

    def steps(self):
        """Returns the steps of each worker that has taken any."""
        return [path.stat().st_size for path in sorted(self._folder.glob("steps-*"))]

    def gap(self):
        one, other = (notes for notes in self.notes() if "weights" in notes)
        way = max(math.dist(each["weights"], each["first_weights"]) for each in (one, other))
        return math.dist(one["weights"], other["weights"]) / way

    def unread_share(self):
        """Returns the share of the data that the last summary calls unread."""
        counts = re.findall(r"(?:all|([\d,]+) of ([\d,]+)) (?:samples|batches) read", self.output)
        assert counts, f"there is no summary:\n{self.end()}"
        read, planned = (int(count.replace(",", "") or 1) for count in counts[-1])
        return 1 - read / planned

    def alarms(self):
        lines = self.output.splitlines()
        return [line for line in lines if ALARM.search(line) and not HARMLESS.search(line)]

    def end(self):
        return "\n".join(self.output.splitlines()[-25:])

    def _call(self, log):
        """Returns the exit code, or ``None`` if the command hangs."""
        process = subprocess.Popen(
            self._command,
            cwd=self._folder,
            env=self._variables,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
        try:
            return self._wait(process)
        finally:
            process.terminate()  # dpwa run then ends its workers
            process.wait()

    def _wait(self, process):
        # A run on a busy CPU may take longer than TIMEOUT, so only the time without a step counts.
        steps, last_step_time = self.steps(), time.monotonic()
        while process.poll() is None and time.monotonic() - last_step_time < TIMEOUT:
            time.sleep(0.1)
            if (latest := self.steps()) != steps:
                steps, last_step_time = latest, time.monotonic()
        return process.returncode


class Comparison:
    """The fixture ``compare``. Call it with a file of ``programs``, and that file's arguments."""

    def __init__(self, folder, record):
        self._folder = folder
        self._record = record

    def __call__(
        self,
        program,
        *arguments,
        method="sparse",
        options=(),
        exit_codes=(0,),
        explained=None,
        has_fault=False,
        least_share=0.15,
        most_unread=0,
    ):
        """Checks that two workers save a model about as good as the one alone. Returns their run.

        Args:
            options: Further options of ``dpwa run``.
            exit_codes: ``dpwa run`` is started once for each of these.
            explained: A pattern for the warnings and errors that the test expects.
            has_fault: Whether a fault may separate the workers' weights for a while.
            least_share: The share of the steps that each worker must take.
            most_unread: The share of the data that the summary may call unread.
        """
        command = [sys.executable, str(PROGRAMS / program), *arguments]
        launcher = [PROGRAM, "run", "--workers", "2", "--method", method, *options]
        launcher += ["--no-pin", "--no-stagger", "--grace", "0", "--"]
        alone = Run(self._folder / "alone", command, self._variables(gpus=1))
        workers = Run(self._folder / "workers", launcher + command, self._variables(gpus=2))
        together(alone.execute, lambda: workers.execute(len(exit_codes)))
        self._keep_output(alone, workers)

        assert alone.codes == [0], f"{alone.end()}\nThe program fails even without peers."
        assert workers.codes == list(exit_codes), workers.end()
        self._check_learning(alone, workers, has_fault)
        assert min(workers.steps()) >= least_share * sum(workers.steps())
        assert sum(workers.steps()) <= 1.5 * sum(alone.steps())
        assert workers.unread_share() <= most_unread, workers.end()
        assert (workers.noted("skipped_graphs") or 0) <= (alone.noted("skipped_graphs") or 0)

        known = set(map(gist, alone.alarms()))
        new = [line for line in workers.alarms() if gist(line) not in known]
        assert [line for line in new if not (explained and re.search(explained, line))] == []
        assert [line for line in workers.output.splitlines() if "outlier" in line] == []
        return workers

    def _check_learning(self, alone, workers, has_fault):
        assert alone.noted("loss") < tasks.CHANCE - 0.3, "the program learns too little alone"
        assert workers.noted("loss") is not None, f"{workers.end()}\nNo model was saved."
        gain = (tasks.CHANCE - workers.noted("loss")) / (tasks.CHANCE - alone.noted("loss"))
        self._record("loss", f"{workers.noted('loss'):.2f} (alone {alone.noted('loss'):.2f})")
        self._record("gain", f"{gain:.2f}")
        self._record("steps", " + ".join(map(str, workers.steps())))
        is_asynchronous = any(notes.get("is_asynchronous") for notes in workers.notes())
        self._record("copies", "asynchronous" if is_asynchronous else "blocking")
        assert gain >= LEAST_GAIN
        if not has_fault:
            self._record("gap", f"{workers.gap():.2f}")
            assert workers.gap() <= LARGEST_GAP

    def _variables(self, gpus):
        every = ",".join(map(str, range(torch.cuda.device_count())))
        visible = os.environ.get("CUDA_VISIBLE_DEVICES", every).split(",")
        site = self._folder / "site"
        site.mkdir(exist_ok=True)
        (site / "sitecustomize.py").write_text(f"import {devices.__name__}")
        return dict(
            os.environ,
            CUDA_VISIBLE_DEVICES=",".join(visible[:gpus]),
            PYTHONPATH=f"{site}{os.pathsep}{os.environ['PYTHONPATH']}",
            PYTHONUNBUFFERED="1",
            XDG_DATA_HOME=str(self._folder / "data"),
            OMP_NUM_THREADS="1",
            TORCHINDUCTOR_COMPILE_THREADS="1",
            HF_HUB_OFFLINE="1",
        )

    def _keep_output(self, alone, workers):
        if logs := os.environ.get("DPWA_TEST_LOGS"):
            text = f"== Alone\n{alone.output}\n== Workers\n{workers.output}"
            Path(logs, f"{self._folder.name}-{os.getpid()}.log").write_text(text)


def gist(line):
    """Returns a warning without its worker, its place and its numbers."""
    return re.sub(r"[\W\d]+", "", line.rpartition("arning: ")[2])[-50:]
