"""Installs the simulated GPU before torch is imported, and fails each test that has a race."""

import contextlib
import os
import signal
import time
from pathlib import Path

import devices
import pytest

# A background job of a shell ignores Ctrl-C, and the tests that send it would wait forever.
signal.signal(signal.SIGINT, signal.default_int_handler)

# The workers of many tests wait for each other, and a staggered start would load the frameworks
# twice in a row.
os.environ.setdefault("DPWA_STAGGER", "0")


@pytest.fixture(autouse=True)
def no_races():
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


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Records the CPU time of each test and its processes in the folder ``DPWA_TEST_TIMES``."""
    cpu_before, began = cpu_seconds(), time.monotonic()
    result = yield
    if folder := os.environ.get("DPWA_TEST_TIMES"):
        cpu, duration = cpu_seconds() - cpu_before, time.monotonic() - began
        with Path(folder, f"python-{os.getpid()}.tsv").open("a") as file:
            file.write(f"{cpu:.2f}\t{duration:.2f}\t{item.nodeid}\n")
    return result
