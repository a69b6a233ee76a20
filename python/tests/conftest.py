"""Installs the simulated GPU before torch is imported, and fails each test that has a race."""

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


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Records the CPU time of each test and its processes in the folder ``DPWA_TEST_TIMES``."""
    cpu_before, began = sum(os.times()[:4]), time.monotonic()
    result = yield
    if folder := os.environ.get("DPWA_TEST_TIMES"):
        cpu, duration = sum(os.times()[:4]) - cpu_before, time.monotonic() - began
        with Path(folder, f"python-{os.getpid()}.tsv").open("a") as file:
            file.write(f"{cpu:.2f}\t{duration:.2f}\t{item.nodeid}\n")
    return result
