"""Unchanged programs that are stopped and continued, and ``dpwa pull`` with a program."""

import signal
import sys
from pathlib import Path

import pytest
import torch

from tests.support.clusters import free_ports
from tests.support.programs import stoppable
from tests.support.programs.stoppable import SLOW_UPLOAD, STEPS, SWAPPED_IN
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT, until

pytestmark = needs("transformers", "accelerate", "lightning")

FRAMEWORKS = ["trainer", "lightning", "accelerate"]


class KeptRun:
    """A run with a relay that keeps the model."""

    def __init__(self, machines):
        self.machines = machines
        self.token = machines.new_token()
        machines.start("relay", "relay", self.token, "--keep", "kept")
        machines.await_line("relay", "listens")

    def join(self, machine, *arguments, options=()):
        address = f"127.0.0.1:{free_ports(1)[0]}"
        launch = ["run", "--no-pin", "--join", self.token, "--address", address, *options]
        return self.machines.start(machine, *launch, "--", *program(*arguments))

    def pull_with(self, machine, *arguments):
        """Returns the exit code."""
        pull = self.machines.start(machine, "pull", self.token, "--", *program(*arguments))
        return pull.wait(TIMEOUT)

    def kept_progress(self):
        return self.machines.pull(self.token)[1]


def program(*arguments):
    return [sys.executable, stoppable.__file__, *map(str, arguments)]


def steps_of(machine):
    file = Path(machine, "steps")
    return [int(word) for word in file.read_text().split()] if file.exists() else []


def log_of(machine):
    return Path(f"{machine}.log").read_text()


def await_step(machine, step):
    until(lambda: max(steps_of(machine), default=0) >= step)


def assert_continues(run, framework, steps=STEPS):
    """The relay has the work up to the stop, and a new machine does only the rest."""
    reached = max(steps_of("first")) / steps
    assert not Path("first/result.pt").exists()
    assert run.kept_progress() == pytest.approx(reached, abs=0.02), log_of("first")

    assert run.join("second", framework, "--steps", steps).wait(TIMEOUT) == 0, log_of("second")
    assert len(steps_of("second")) / steps == pytest.approx(1 - reached, abs=0.04)
    assert Path("second/result.pt").exists()


@pytest.fixture
def run(machines):
    return KeptRun(machines)


@pytest.mark.slow
@pytest.mark.parametrize("framework", FRAMEWORKS)
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_stopped_program_leaves_its_model_with_the_relay(run, framework, number):
    first = run.join("first", framework, "--loaders", 1)
    await_step("first", STEPS // 2)

    first.send_signal(number)

    assert first.wait(TIMEOUT) in (0, 128 + number), log_of("first")
    assert "could not pass" not in log_of("first")
    assert_continues(run, framework)


@pytest.mark.parametrize(
    "framework", ["accelerate", pytest.param("trainer", marks=pytest.mark.slow)]
)
def test_a_stop_during_an_evaluation_does_not_wait_for_it_or_keep_its_weights(run, framework):
    from safetensors.torch import load_file

    first = run.join("first", framework, "--pause", "--steps", 100)
    until(Path("first/paused").exists)

    assert run.machines.start("home", "stop", "--all", run.token).wait(TIMEOUT) == 0

    assert first.wait(TIMEOUT) == 0
    assert run.kept_progress() == pytest.approx(0.5, abs=0.02), log_of("first")
    assert load_file("model.safetensors")["layer.weight"].max() < SWAPPED_IN / 10
    assert not Path("first/result.pt").exists()


@pytest.mark.slow
@pytest.mark.parametrize("is_killed", [False, True])
def test_the_relay_has_the_work_of_a_lone_worker_whose_upload_takes_300_steps(run, is_killed):
    steps = 1400
    first = run.join(
        "first", "trainer", "--steps", steps, options=["--max-upload", f"{SLOW_UPLOAD}"]
    )
    await_step("first", steps // 2)

    first.terminate()
    run.machines.await_line("first", "uploading the merged model")
    if is_killed:
        first.send_signal(signal.SIGQUIT)
        run.machines.await_line("relay", "Cannot copy the model")

    assert first.wait(TIMEOUT) == 128 + signal.SIGTERM
    assert "The relay has no copy of the model yet" in log_of("first")
    assert_continues(run, "trainer", steps)


@pytest.mark.slow
@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_pull_runs_the_program_with_the_final_model_and_without_a_step(run, framework):
    quick = [framework, "--step-time", 0]
    assert run.join("first", *quick).wait(TIMEOUT) == 0, log_of("first")
    kept = {path: path.read_bytes() for path in Path("relay/kept").iterdir() if path.is_file()}

    assert run.pull_with("same", *quick) == 0, log_of("same")
    assert run.pull_with("other-data", *quick, "--samples", 40, "--steps", 20) == 0
    assert run.pull_with("other-base", *quick, "--base", 1) == 1
    assert run.pull_with("other-scale", *quick, "--alpha", 32) == 1

    for machine in ("same", "other-data"):
        pulled, saved = (torch.load(f"{name}/result.pt") for name in (machine, "first"))
        torch.testing.assert_close(pulled, saved, rtol=0, atol=0)
    assert "its frozen weights" in log_of("other-base")
    assert "lora_alpha (32 instead of 16)" in log_of("other-scale")
    assert not list(Path().glob("other-[bs]*/result.pt"))
    assert {path: path.read_bytes() for path in kept} == kept


@pytest.mark.slow
def test_pull_replaces_old_files_with_what_the_run_has_saved_after_changing_its_weights(run):
    program = ["trainer", "--step-time", 0, "--steps", 20, "--halve"]
    assert run.join("first", *program).wait(TIMEOUT) == 0, log_of("first")
    pulled = Path("pc/final/model.safetensors")
    pulled.parent.mkdir(parents=True)
    pulled.write_text("of an earlier experiment")

    assert run.pull_with("pc", *program) == 0, log_of("pc")

    assert pulled.read_bytes() == Path("first/final/model.safetensors").read_bytes()


def test_pull_does_not_run_the_program_of_an_unfinished_run(run):
    run.join("first", "accelerate", "--pause", "--steps", 20)
    run.machines.await_line("relay", "Saved the model")

    assert run.pull_with("laptop", "accelerate") != 0

    assert "the run is unfinished" in log_of("laptop")
    assert not Path("laptop/steps").exists()
