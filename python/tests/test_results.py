"""No run loses its result: what is saved can be pulled, and a restart never begins in silence."""

import shutil
import signal
import sys
from pathlib import Path

import markers
import torch
from teams import TIMEOUT, needs
from test_relay import Machines

import dpwa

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


@needs()
@markers.scripts
class Results(Machines):
    def setUp(self):
        super().setUp()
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
        self.assertEqual(code, process.wait(TIMEOUT), Path(f"{machine}.log").read_text())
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

    def test_pull_gets_the_weights_that_were_loaded_before_finish(self):
        self.relay("--keep", "runs")
        log = self.assert_exit(0, self.join("train 'fill(7.0); loader.finish()' A"))

        self.assertIn("dpwa pull", log)
        self.assertEqual(7, self.pulled_weight())
        self.start("home", "status", self.token).wait(TIMEOUT)
        self.assertIn("The run is complete.", Path("home.log").read_text())

    def test_pull_gets_the_weights_of_the_last_save(self):
        self.relay("--keep", "runs")
        saves = 'fill(7.0); save("a.pt"); fill(8.0); save("b.pt"); fill(9.0); save("c.pt")'
        self.assert_exit(0, self.join(f"train '{saves}; fill(10.0)' A"))

        self.assertEqual(9, self.pulled_weight())

    def test_a_saver_that_has_not_started_the_run_leaves_a_rescue_file_unless_it_saves(self):
        self.relay("--keep", "runs")
        for run, code, rescued in ("a", "loader.finish()", 1), ("b", 'save("model.pt")', 0):
            script = f"train 'fill(7.0); assert not is_main; {code}' A"
            self.interrupt(self.join(script, "--run", run, machine=run, HANG_A=0), run)
            self.assert_exit(0, self.join(script, "--run", run, machine=run), run)
            self.assertEqual(rescued, len(list(Path(run).glob("*.final.safetensors"))))

        net = torch.nn.Linear(1, 1)
        dpwa.load_weights(next(Path("a").glob("*.final.safetensors")), net)
        self.assertEqual(7, net.weight.item())

    def test_a_run_with_progress_begins_again_only_on_request(self):
        self.relay()
        script = "train 'loader.finish()' A"
        self.interrupt(self.join(script, HANG_A=0.5))

        # The shell hides the program's exit code.
        log = self.assert_exit(1, self.join(f"{script}; true"))
        self.assertRegex(log, "already made progress.*resume.*--continue-anyway")
        self.assertNotIn("trains loader", log)
        self.assert_exit(0, self.join(script, "--continue-anyway"))

    def test_a_later_training_is_protected_although_an_earlier_one_resumes(self):
        self.relay()
        Path("stages.py").write_text(TWO_STAGES)
        script = f"{sys.executable} ../stages.py"
        self.interrupt(self.join(script))

        self.assertIn("already made progress", self.assert_exit(1, self.join(script)))

    def test_a_run_that_has_hardly_begun_starts_over(self):
        self.relay()
        self.interrupt(self.join("train 'loader.finish()' A", HANG_A=0.02))
        self.assert_exit(0, self.join("train 'loader.finish()' A"))

    def test_a_machine_forgets_a_deleted_run_even_if_another_has_begun_the_new_one(self):
        relay = self.relay("--keep", "runs")
        script = """train 'save("first.pt")' A && train 'save("second.pt")' B"""
        self.interrupt(self.join(script, "--run", "x", HANG_B=0.5))
        relay.terminate()  # it may be about to write the run's files
        relay.wait(TIMEOUT)
        shutil.rmtree("relay/runs/x")
        self.relay("--keep", "runs")
        self.interrupt(self.join(script, "--run", "x", machine="two", HANG_A=0), "two")

        log = self.assert_exit(0, self.join(script, "--run", "x"))
        self.assertRegex(log, "This machine runs.*trains save..first.*trains save..second")
        self.assertEqual(
            ["first.pt", "second.pt"], sorted(one.name for one in Path("one").glob("[fs]*.pt"))
        )
