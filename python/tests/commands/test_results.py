"""No run loses its result: what is saved can be pulled, and a restart never begins in silence."""

import re
import shutil
import signal
import sys
from pathlib import Path

import pytest
import torch

import dpwa
from tests.support.machines import Machines
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = [needs_pytorch_2_6, pytest.mark.scripts]

# It trains, and then runs its first argument. With "hang" as the second, it hangs halfway.
PROGRAM = """
import os, sys, time, torch, dpwa
is_main = dpwa.is_main_process()
net = torch.nn.Linear(1, 1)
optimizer = torch.optim.SGD(net.parameters(), 0.1)
loader = dpwa.join(net, optimizer, torch.utils.data.DataLoader([1.0] * 100), epochs=1)
for target in loader:
    optimizer.zero_grad()
    (net.bias - target).square().backward()
    optimizer.step()
    if loader.training.steps_taken == 1:
        print("trains", sys.argv[1])
    if loader.training.progress > float(os.environ.get("HANG_" + sys.argv[2], 1)):
        print("hangs now")
        time.sleep(3600)

def fill(value):
    net.load_state_dict({"weight": torch.full([1, 1], value), "bias": torch.zeros(1)})

def save(name):
    loader.finish().save(name, lambda path: torch.save(net.state_dict(), path))

exec(sys.argv[1])
"""

# It saves without Dpwa, and without a guard.
SAVES_IN_ANY_CASE = """
import torch, dpwa
net = torch.nn.Linear(1, 1)
optimizer = torch.optim.SGD(net.parameters(), 0.1)
try:
    for _ in dpwa.join(net, optimizer, torch.utils.data.DataLoader([1.0] * 100), epochs=1):
        optimizer.step()
finally:
    torch.save(net.state_dict(), "model.pt")
"""

# Its first training resumes from a checkpoint, and its second hangs halfway.
TWO_STAGES = """
import os, time, torch, dpwa
for stage in (1, 2):
    net = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    if stage == 1 and os.path.exists("first.pt"):
        optimizer.load_state_dict(torch.load("first.pt"))
    loader = dpwa.join(net, optimizer, torch.utils.data.DataLoader([1.0] * 100), epochs=1)
    for _ in loader:
        optimizer.step()
        if loader.training.steps_taken == 50 and stage == 1:
            torch.save(optimizer.state_dict(), "first.pt")
        if loader.training.steps_taken == 50 and stage == 2:
            print("hangs now")
            time.sleep(3600)
    loader.finish()
"""


class TokenRun(Machines):
    """A relay, and machines that join with its token."""

    def __init__(self, folder, exit_stack):
        super().__init__(folder, exit_stack)
        self.token = self.new_token()
        Path("train.py").write_text(PROGRAM)

    def relay(self, *options):
        process = self.start("relay", "relay", self.token, *options)
        self.await_line("relay", "listens")
        return process

    def join(self, script, *options, machine="one", **variables):
        """Runs a shell script, in which ``train CODE NAME`` runs the program."""
        settings = "".join(f"export {name}={value}; " for name, value in variables.items())
        train = f'train() {{ {sys.executable} ../train.py "$@"; }}; '
        command = ["sh", "-c", settings + train + script]
        return self.start(
            machine, "run", "--no-pin", "--join", self.token, *options, "--", *command
        )

    def assert_exit(self, code, process, machine="one"):
        assert process.wait(TIMEOUT) == code, Path(f"{machine}.log").read_text()
        return " ".join(Path(f"{machine}.log").read_text().split())

    def interrupt(self, process, machine="one"):
        self.await_line(machine, "hangs now")
        process.send_signal(signal.SIGINT)
        process.wait(TIMEOUT)

    def pulled_weight(self):
        self.pull(self.token)
        net = torch.nn.Linear(1, 1)
        dpwa.load_weights("model.safetensors", net)
        return net.weight.item()


@pytest.fixture
def run(tmp_path, monkeypatch, exit_stack):
    monkeypatch.chdir(tmp_path)
    return TokenRun(tmp_path, exit_stack)


def test_pull_gets_the_weights_that_were_loaded_before_finish(run):
    run.relay("--keep", "runs")
    log = run.assert_exit(0, run.join("train 'fill(7.0); loader.finish()' A"))

    assert "dpwa pull" in log
    assert run.pulled_weight() == 7
    run.start("home", "status", run.token).wait(TIMEOUT)
    assert "The run is complete." in Path("home.log").read_text()


def test_pull_gets_the_weights_of_the_last_save(run):
    run.relay("--keep", "runs")
    saves = 'fill(7.0); save("a.pt"); fill(8.0); save("b.pt"); fill(9.0); save("c.pt")'
    run.assert_exit(0, run.join(f"train '{saves}; fill(10.0)' A"))

    assert run.pulled_weight() == 9


@pytest.mark.parametrize("is_deleted", [False, True], ids=["truncated", "deleted"])
def test_pull_gives_no_earlier_model_in_place_of_a_lost_final_one(run, is_deleted):
    def stop(relay):
        relay.terminate()
        relay.wait(TIMEOUT)

    def assert_refused():
        pull = run.start("home", "pull", run.token, "../refused.safetensors")
        assert "last save of the run is damaged" in run.assert_exit(2, pull, "home")
        assert not Path("refused.safetensors").exists()

    relay = run.relay("--keep", "runs")
    run.assert_exit(0, run.join("""train 'fill(7.0); save("a.pt"); fill(8.0); save("b.pt")' A"""))
    stop(relay)
    newest, _ = sorted(Path("relay").rglob("*.safetensors"), key=lambda path: len(path.name))
    final = newest.read_bytes()
    if is_deleted:
        newest.unlink()
    else:
        newest.write_bytes(final[:-1])

    relay = run.relay("--keep", "runs")
    assert_refused()

    # The relay still has the earlier model in its memory.
    newest.write_bytes(final)
    assert_refused()
    stop(relay)
    run.relay("--keep", "runs")
    assert run.pulled_weight() == 8


def test_a_saver_that_has_not_started_the_run_leaves_a_rescue_file_unless_it_saves(run):
    from safetensors import safe_open

    run.relay("--keep", "runs")
    for name, code, rescued in ("a", "loader.finish()", 1), ("b", 'save("model.pt")', 0):
        script = f"train 'fill(7.0); assert not is_main; {code}' A"
        run.interrupt(run.join(script, "--run", name, machine=name, HANG_A=0), name)
        run.assert_exit(0, run.join(script, "--run", name, machine=name), name)
        assert len(list(Path(name).glob("*.final.safetensors"))) == rescued

    net = torch.nn.Linear(1, 1)
    (rescued,) = Path("a").glob("*.final.safetensors")
    dpwa.load_weights(rescued, net)
    assert net.weight.item() == 7
    with safe_open(rescued, "pt") as file:
        assert (file.metadata()["format"], set(file.keys())) == ("pt", set(net.state_dict()))


def test_a_run_with_progress_begins_again_only_on_request(run):
    run.relay()
    script = "train 'loader.finish()' A"
    run.interrupt(run.join(script, HANG_A=0.5))

    # The shell hides the program's exit code.
    log = run.assert_exit(1, run.join(f"{script}; true"))
    assert re.search("already made progress.*resume.*--continue-anyway", log)
    assert "trains loader" not in log
    run.assert_exit(0, run.join(script, "--continue-anyway"))


def test_a_later_training_is_protected_although_an_earlier_one_resumes(run):
    run.relay()
    Path("stages.py").write_text(TWO_STAGES)
    script = f"{sys.executable} ../stages.py"
    run.interrupt(run.join(script))

    assert "already made progress" in run.assert_exit(1, run.join(script))


def test_a_run_that_has_hardly_begun_starts_over(run):
    run.relay()
    run.interrupt(run.join("train 'loader.finish()' A", HANG_A=0.02))
    run.assert_exit(0, run.join("train 'loader.finish()' A"))


def test_a_machine_forgets_a_deleted_run_even_if_another_has_begun_the_new_one(run):
    relay = run.relay("--keep", "runs")
    script = """train 'save("model.pt")' A"""
    run.interrupt(run.join(script, "--run", "x", HANG_A=0.5))
    relay.terminate()  # it may be about to write the run's files
    relay.wait(TIMEOUT)
    shutil.rmtree("relay/runs/x")
    run.relay("--keep", "runs")
    run.interrupt(run.join(script, "--run", "x", machine="two", HANG_A=0), "two")

    log = run.assert_exit(0, run.join(script, "--run", "x"))
    assert re.search("This machine runs.*trains save", log)
    assert Path("one/model.pt").exists()


@pytest.mark.slow
def test_a_loop_of_commands_waits_for_a_saver_that_is_still_busy_with_the_previous_run(run):
    run.relay("--keep", "runs")
    waits = 'exec("while not os.path.exists(\\"../go\\"): time.sleep(0.05)")'
    merges = 'loader.finish(); print("merged".upper(), flush=True)'
    script = f"train '{merges}; dpwa.is_main_process() and {waits}' A"
    loads = "echo loads; until [ -e ../loaded ]; do sleep 0.1; done; "
    other = run.join(loads + script, "--run", "first", machine="two")
    run.await_line("two", "loads")
    saver = run.join(script, "--run", "first")
    run.await_line("one", "MERGED")  # otherwise, the other machine could become the saver
    Path("loaded").touch()
    run.assert_exit(0, other, "two")

    second = run.join("train 'fill(2.0); loader.finish()' A", "--run", "second", machine="two")
    run.await_line("two", "Waiting until the other machines have finished the run 'first'")
    Path("go").touch()

    run.assert_exit(0, saver)
    assert "trains fill" in run.assert_exit(0, second, "two")


def test_a_worker_that_is_still_loading_at_the_end_skips_the_rest_of_its_program(run):
    run.relay("--keep", "runs")
    Path("late.py").write_text(SAVES_IN_ANY_CASE)
    loads = "echo loads; until [ -e ../loaded ]; do sleep 0.1; done"
    late = run.join(f"{loads}; {sys.executable} ../late.py", machine="late")
    run.await_line("late", "loads")
    run.assert_exit(0, run.join(f"{sys.executable} ../late.py"))
    Path("loaded").touch()

    assert "skips the rest of its program" in run.assert_exit(0, late, "late")
    assert (Path("one/model.pt").exists(), Path("late/model.pt").exists()) == (True, False)


def test_pull_gives_the_model_to_only_one_program(run):
    run.relay("--keep", "runs")
    run.assert_exit(0, run.join("""train 'save("model.pt")' A"""))
    saves = (f"""{sys.executable} ../train.py 'save("{name}.pt")' A""" for name in "ab")

    pull = run.start("home", "pull", run.token, "--", "sh", "-c", "; ".join(saves))

    run.assert_exit(1, pull, "home")
    assert [one.name for one in Path("home").glob("*.pt")] == ["a.pt"]
