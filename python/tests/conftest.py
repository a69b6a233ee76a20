"""The fixtures that all folders share, and the measurement of each test's CPU time."""

import contextlib
import os
import signal
import time
from pathlib import Path

import pytest

# This installs the simulated GPU, which must happen before anything imports torch.
from tests.support import devices

# isort: split
from tests.support.hostile import HostileRun
from tests.support.islands import Islands
from tests.support.kernels import Kernels
from tests.support.machines import Machines
from tests.support.outages import Outages
from tests.support.workspace import METHOD, Workspace

# A background job of a shell ignores Ctrl-C, and the tests that send it would wait forever.
signal.signal(signal.SIGINT, signal.default_int_handler)

# The workers of many tests wait for each other, and a staggered start would load the frameworks
# twice in a row.
os.environ.setdefault("DPWA_STAGGER", "0")


@pytest.fixture
def exit_stack():
    """Closes the workers and ends the processes that a test has started, in reverse order."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def method():
    """The method of a test's workers. Override or parametrize it to choose another."""
    return METHOD


@pytest.fixture
def workspace(tmp_path, exit_stack, method):
    """Starts workers in ``tmp_path``: ``workspace.team(2).run(function)``."""
    return Workspace(tmp_path, exit_stack, method)


@pytest.fixture
def islands(tmp_path, exit_stack, method):
    """A workspace whose workers are process groups: ``islands.train(Island(2), Island(1))``."""
    return Islands(tmp_path, exit_stack, method)


@pytest.fixture
def outages(tmp_path, exit_stack):
    """A workspace that can also start a relay, and kill workers in the middle of a run."""
    return Outages(tmp_path, exit_stack)


@pytest.fixture
def hostile_run(tmp_path, exit_stack):
    """A workspace in which w1 lies to its successor, with files that must stay unharmed."""
    return HostileRun(tmp_path, exit_stack)


@pytest.fixture
def kernels(tmp_path, exit_stack):
    """A workspace that starts Jupyter kernels, and shuts them down after the test."""
    return Kernels(tmp_path, exit_stack)


@pytest.fixture
def machines(tmp_path, monkeypatch, exit_stack):
    """A workspace that runs Dpwa's commands, with a folder and a log for each machine."""
    monkeypatch.chdir(tmp_path)
    return Machines(tmp_path, exit_stack)


@pytest.fixture(autouse=True)
def no_races():
    """Fails each test during which the simulated GPU has found a race."""
    if devices.GPU:
        devices.GPU.races = 0
    yield
    devices.assert_no_races()


def cpu_seconds():
    """Returns the CPU time of this process and of its children, such as the fork server."""
    ticks = 0
    for listing in Path("/proc/self/task").glob("*/children"):
        with contextlib.suppress(OSError):  # the thread or the child has just ended
            for child in listing.read_text().split():
                fields = Path("/proc", child, "stat").read_text().rpartition(")")[2].split()
                ticks += sum(map(int, fields[11:15]))  # its own time, and its children's
    return sum(os.times()[:4]) + (ticks and ticks / os.sysconf("SC_CLK_TCK"))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item):
    """Records the CPU time of each test and its processes in the folder ``DPWA_TEST_TIMES``."""
    cpu_before, began = cpu_seconds(), time.monotonic()
    yield
    if folder := os.environ.get("DPWA_TEST_TIMES"):
        cpu, duration = cpu_seconds() - cpu_before, time.monotonic() - began
        with Path(folder, f"python-{os.getpid()}.tsv").open("a") as file:
            file.write(f"{cpu:.2f}\t{duration:.2f}\t{item.nodeid}\n")
