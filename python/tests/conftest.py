"""Installs the simulated GPU before any test imports torch, and fails each test in which it finds a race."""
import devices
import pytest


@pytest.fixture(autouse=True)
def no_races():
    if devices.GPU:
        devices.GPU.races = 0
    yield
    devices.assert_no_races()
