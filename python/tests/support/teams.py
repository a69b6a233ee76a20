"""Workers in processes of their own, which run a function of the test."""

import multiprocessing
import os
import sys
import traceback
from dataclasses import dataclass
from pathlib import Path

import torch

from tests.support import devices
from tests.support.waiting import TIMEOUT

# The test's own process has the engine's threads, so it cannot fork. A fork server saves time,
# because it imports the frameworks only once. However, they import torchao or bitsandbytes if those
# are installed, which can initialize CUDA, and then no child can use it.
START_METHOD = os.environ.get(
    "DPWA_TEST_START_METHOD", "spawn" if devices.NAME == "cuda" else "forkserver"
)
PROCESSES = multiprocessing.get_context(START_METHOD)

PROCESSES.set_forkserver_preload(
    [
        "tests.support.devices",
        "tests.support.training",
        "pytest",
        "torch._dynamo",
        "dpwa.transformers",
        "dpwa.lightning",
        "lightning",
    ]
)


class Team:
    """Workers w1, w2, … in one folder."""

    def __init__(self, exit_stack, folder, config, workers):
        self._exit_stack = exit_stack
        self._folder = folder
        self._config = config
        self.processes = {}
        self._pipes = {}
        self.barrier = PROCESSES.Barrier(workers)
        self.event = PROCESSES.Event()

    def start(self, rank, function, *arguments):
        self._pipes[rank], pipe = PROCESSES.Pipe(duplex=False)
        shared = rank, self._folder, self._config, self.barrier, self.event
        self.processes[rank] = PROCESSES.Process(
            target=_work, args=(pipe, *shared, function, arguments)
        )
        self.processes[rank].start()
        pipe.close()
        self._exit_stack.callback(self.processes[rank].kill)

    def result(self, rank):
        """Returns the result of a worker's function; None if the worker was killed."""
        assert self._pipes[rank].poll(TIMEOUT), f"w{rank + 1} has not ended"
        try:
            result, error = self._pipes[rank].recv()
        except EOFError:
            return None
        assert error is None, error
        return result

    def run(self, function, *arguments_by_rank):
        for rank, argument in enumerate(arguments_by_rank):
            self.start(rank, function, argument)
        results = [self.result(rank) for rank in range(len(arguments_by_rank))]
        for process in self.processes.values():
            process.join(TIMEOUT)
        return results


@dataclass
class Me:
    rank: int
    barrier: object
    event: object
    is_oracle: bool = False


def _work(pipe, rank, folder, config, barrier, event, function, arguments):
    os.chdir(folder)
    is_oracle = isinstance(config, dict)
    variables = (
        config and dict(config, RANK=rank, LOCAL_RANK=rank)
        if is_oracle
        else dict(DPWA_NAME=f"w{rank + 1}", DPWA_CONFIG=config)
    )
    os.environ.update({name: str(value) for name, value in variables.items()})
    torch.set_num_threads(1)
    with open(f"output{rank}", "w") as output:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(output.fileno(), stream.fileno())
    try:
        result = function(Me(rank, barrier, event, is_oracle), *arguments)
        devices.assert_no_races()
        _save_coverage()
        pipe.send((result, None))
    except Exception:
        pipe.send((None, traceback.format_exc() + Path(folder, f"output{rank}").read_text()))


def _save_coverage():
    """The test may kill this process as soon as it has the result."""
    if "COVERAGE_PROCESS_START" in os.environ:
        import coverage

        coverage.Coverage.current().save()
