"""Workers in processes of their own, which run a function of the test."""

# A spawned worker imports this module first, and needs the simulated GPU before PyTorch.
from tests.support import devices

# isort: split
import multiprocessing
import os
import sys
import traceback
from dataclasses import dataclass, field
from pathlib import Path

import torch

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
        self._workers = workers
        self.processes = {}
        self._pipes = {}
        self.barrier = PROCESSES.Barrier(workers)
        self.event = PROCESSES.Event()

    def start(self, rank, function, *arguments):
        """Calls ``function(me, *arguments)`` in a new process, and does not wait for it."""
        self._pipes[rank], pipe = PROCESSES.Pipe(duplex=False)
        shared = rank, self._folder, self._config, self.barrier, self.event
        self.processes[rank] = PROCESSES.Process(
            target=_work, args=(pipe, *shared, function, arguments)
        )
        self.processes[rank].start()
        pipe.close()
        self._exit_stack.callback(self.processes[rank].kill)

    def result(self, rank, may_die=False):
        """Waits for the result of a worker's function.

        If the worker is killed or exits before its function returns, the test fails. With
        ``may_die``, the result is None instead.
        """
        assert self._pipes[rank].poll(TIMEOUT), f"w{rank + 1} has not ended"
        try:
            result, error = self._pipes[rank].recv()
        except EOFError:
            output = Path(self._folder, f"output{rank}")
            assert may_die, f"w{rank + 1} has ended without a result:\n{output.read_text()}"
            return None
        assert error is None, error
        return result

    def results(self, may_die=()):
        """Returns the results by rank, once all processes have ended.

        ``may_die`` has the ranks of the workers that the test expects to end without a result.
        """
        results = [self.result(rank, rank in may_die) for rank in range(self._workers)]
        for process in self.processes.values():
            process.join(TIMEOUT)
        return results

    def run(self, function, *arguments, may_die=()):
        """Calls a function with the same arguments in all workers, and returns their results."""
        for rank in range(self._workers):
            self.start(rank, function, *arguments)
        return self.results(may_die)

    def run_each(self, function, *argument_by_rank, may_die=()):
        """Like :meth:`run`, but each worker has an argument of its own."""
        assert len(argument_by_rank) == self._workers
        for rank, argument in enumerate(argument_by_rank):
            self.start(rank, function, argument)
        return self.results(may_die)

    def run_one(self, rank, function, *arguments):
        """Calls a function in one worker, and returns its result once that process has ended."""
        self.start(rank, function, *arguments)
        result = self.result(rank)
        self.processes[rank].join(TIMEOUT)
        return result


@dataclass
class Me:
    """The first argument of a worker's function: who it is, and how it waits for the others."""

    rank: int  #: 0 for w1
    barrier: object  #: opens for as many callers as the team has workers; the test may be one
    event: object  #: one for the whole team and the test
    is_oracle: bool = False  #: whether it trains without Dpwa, for comparison
    #: Dpwa's warnings so far, if the function has the decorator ``returns_warnings``
    warnings: list = field(default_factory=list)


def _work(pipe, rank, folder, config, barrier, event, function, arguments):
    os.chdir(folder)
    is_oracle = isinstance(config, dict)
    if not is_oracle:
        variables = dict(DPWA_NAME=f"w{rank + 1}", DPWA_CONFIG=config)
    elif config:
        variables = dict(config, RANK=rank, LOCAL_RANK=rank)
    else:
        variables = {}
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
