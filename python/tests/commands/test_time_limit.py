"""A job that a time limit has stopped continues its run when it is requeued."""

import base64
import sys
from pathlib import Path

import pytest

from tests.support.paths import PROGRAMS
from tests.support.programs.time_limit import CONTINUES, STEPS
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, needs("transformers", "accelerate")]


def run_job(machines, machine, run, *arguments):
    """Runs a job with these options of ``dpwa run``, and returns its exit code and output."""
    command = [sys.executable, PROGRAMS / "time_limit.py", *map(str, arguments)]
    process = machines.start(machine, "run", *run, "--wait", "0", "--", *command)
    return process.wait(TIMEOUT), Path(f"{machine}.log").read_text()


def check_requeue(machines, run, second_machine, restart_relay=lambda: None):
    code, output = run_job(machines, "first", run, 10)
    assert code == 0, output
    assert CONTINUES in output, output
    restart_relay()

    code, output = run_job(machines, second_machine, run, 2 * STEPS)
    assert code == 1, output
    assert "--continue-anyway" in output, output

    code, output = run_job(machines, second_machine, run, 2 * STEPS, "resume")
    assert code == 0, output
    assert f"Outcome: completed {STEPS}" in output, output


def check_with_relay(machines, *options):
    token = machines.new_token()
    relays = []

    def restart_relay():
        for relay in relays:
            relay.terminate()
            relay.wait(TIMEOUT)
        relays.append(machines.start("relay", "relay", token, *options))
        machines.await_line("relay", "listens")

    restart_relay()
    check_requeue(machines, ["--join", token], "second", restart_relay)


def test_with_a_relay_that_keeps_the_model(machines):
    check_with_relay(machines, "--keep", "runs")


def test_with_a_relay_that_only_forwards(machines):
    check_with_relay(machines)


def test_without_a_relay(machines):
    token = machines.new_token()
    # The token has a key of 16 bytes and the world size before its address, and a CRC after it.
    address = base64.urlsafe_b64decode(token.removeprefix("dpwa1-") + "==")[18:-4].decode()
    check_requeue(machines, ["--join", token, "--address", address], "first")
