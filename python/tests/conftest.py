"""Installs the simulated GPU before torch is imported, and fails each test that has a race."""

import os
import signal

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
