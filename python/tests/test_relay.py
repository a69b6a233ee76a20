"""``dpwa relay --keep`` and ``dpwa pull`` with an unchanged LoRA program.

ModelStoreTests.cs tests the rules.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
import unittest
from pathlib import Path

import lora
import markers
import torch
from lora import BEST_AT, PAUSE_AT, STEPS, base_and_config
from teams import TIMEOUT, InFolder, needs
from test_adapters import free_ports

import dpwa

# It learns its argument. With a negative one, it hangs halfway.
EXPERIMENT = """
import sys, time, torch, dpwa
net = torch.nn.Linear(1, 1)
optimizer = torch.optim.SGD(net.parameters(), 0.1)
loader = dpwa.join(net, optimizer, torch.utils.data.DataLoader([float(sys.argv[1])] * 100), epochs=1)
for target in loader:
    optimizer.zero_grad()
    (net.bias - target).square().backward()
    optimizer.step()
    time.sleep(3600 if target < 0 and loader.training.progress > 0.5 else 0)
loader.finish()
"""


# It joins with the token in its argument, and has tied and frozen weights, a counter and a moving
# average.
NETWORK = """
import copy, sys, torch, dpwa
net = torch.nn.Sequential(torch.nn.Embedding(3, 2), torch.nn.Linear(2, 3), torch.nn.BatchNorm1d(3))
net[1].weight = net[0].weight
net[2].bias.requires_grad_(False)
if __name__ == "__main__":
    dpwa.init(sys.argv[1], run="own", wait=0)
    optimizer, average = torch.optim.SGD(net.parameters(), 0.1), copy.deepcopy(net)
    loader = dpwa.join(net, optimizer, torch.utils.data.DataLoader([0, 1, 2] * 20, 3), epochs=1, ema=[average])
    for batch in loader:
        torch.nn.functional.cross_entropy(net(batch), batch).backward()
        optimizer.step()
    loader.finish().save("saved.pt", lambda path: torch.save([net.state_dict(), average.state_dict()], path))
"""


def save_adapter(base_model, lora_config):
    """The code of docs/guides/spot.md."""
    from peft import get_peft_model

    model = get_peft_model(base_model, lora_config)
    dpwa.load_weights("model.safetensors", model)
    model.save_pretrained("adapter")


class Machines(InFolder):
    """Runs commands of Dpwa, each in the folder of its machine."""

    def start(self, machine, *arguments):
        (self.folder / machine).mkdir(exist_ok=True)
        with open(self.folder / f"{machine}.log", "w") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", "dpwa", *arguments],
                cwd=self.folder / machine,
                stdout=log,
                stderr=log,
                env={**os.environ, "XDG_DATA_HOME": str(self.folder / machine)},
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def await_line(self, machine, text):
        """Returns the rest of the first line with a text."""
        deadline = time.monotonic() + TIMEOUT
        while "\n" not in (rest := (log := Path(f"{machine}.log").read_text()).partition(text)[2]):
            self.assertLess(time.monotonic(), deadline, log)
            time.sleep(0.05)
        return rest.splitlines()[0]

    def pull(self, *source):
        from safetensors import safe_open

        self.assertEqual(
            0,
            self.start("home", "pull", *source, "../model.safetensors").wait(TIMEOUT),
            Path("home.log").read_text(),
        )
        with safe_open("model.safetensors", "pt") as file:
            return file.metadata()["dpwa.final"], float(file.metadata()["dpwa.progress"])

    def new_token(self):
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.folder)
        self.start("home", "token", "--workers", "2", f"127.0.0.1:{free_ports(1)[0]}").wait(TIMEOUT)
        return "dpwa1-" + self.await_line("home", "dpwa1-")


class KeepingRelay(Machines):
    @needs()
    @markers.slow
    def test_a_program_joins_with_its_own_token_and_the_pulled_and_kept_files_have_its_weights(
        self,
    ):
        token = self.new_token()
        self.start("relay", "relay", token, "--keep", "runs")
        self.await_line("relay", "listens")

        subprocess.run(
            [sys.executable, "-c", NETWORK, token],
            check=True,
            timeout=TIMEOUT,
            env={**os.environ, "XDG_DATA_HOME": str(self.folder)},
        )

        self.assertEqual(
            0,
            self.start("home", "pull", token, "--run", "own", "../pulled.safetensors").wait(
                TIMEOUT
            ),
        )
        for file in (
            "pulled.safetensors",
            min(Path("relay").rglob("*.safetensors"), key=lambda path: len(path.name)),
        ):
            for ema, saved in enumerate(torch.load("saved.pt")):
                exec(NETWORK, program := {})
                dpwa.load_weights(file, program["net"], ema=bool(ema))
                torch.testing.assert_close(
                    program["net"].state_dict(),
                    {**saved, "2.num_batches_tracked": torch.tensor(0)},
                    rtol=0,
                    atol=0,
                )
        with self.assertRaisesRegex(ValueError, "lacks 2.bias"):
            dpwa.load_weights("pulled.safetensors", program["net"].requires_grad_())

    @unittest.skipUnless(shutil.which("systemd-analyze"), "needs systemd")
    def test_systemd_accepts_the_unit_of_the_guide(self):
        guide = Path(__file__).parents[2] / "docs/guides/spot.md"
        unit = self.folder / "dpwa-relay.service"
        unit.write_text(
            re.search(r"```ini\n(.*?)```", guide.read_text("utf-8"), re.S)[1].replace(
                "/opt/dpwa/bin/dpwa", sys.executable
            )
        )
        verified = subprocess.run(
            ["systemd-analyze", "verify", unit], capture_output=True, text=True
        )
        self.assertEqual(
            (0, False), (verified.returncode, unit.name in verified.stderr), verified.stderr
        )

    @markers.slow
    @needs()
    def test_other_data_are_admitted_after_a_preemption_but_not_after_dpwa_stop(self):
        def train(target):
            return self.start(
                "machine",
                "run",
                "--no-pin",
                "--join",
                token,
                "--",
                sys.executable,
                "-c",
                EXPERIMENT,
                target,
            )

        token = self.new_token()
        self.start("relay", "relay", token, "--keep", "kept")
        preempted = train("-1")
        self.await_line("relay", "Saved the model")
        preempted.terminate()
        preempted.wait(TIMEOUT)

        stopped = train("-2")
        self.await_line("machine", "differ from those of an earlier worker")
        self.assertEqual(0, self.start("machine", "stop").wait(TIMEOUT))
        stopped.wait(TIMEOUT)

        self.assertEqual(1, train("3").wait(TIMEOUT))
        self.await_line("machine", "that run was stopped with Ctrl-C")

    @markers.slow
    @needs("safetensors")
    def test_three_experiments_share_a_relay_and_a_corrected_one_needs_a_new_name(self):
        from safetensors.torch import load_file

        def train(name, target):
            return self.start(
                "machine",
                "run",
                "--no-pin",
                "--join",
                token,
                "--run",
                name,
                "--",
                sys.executable,
                "-c",
                EXPERIMENT,
                target,
            )

        def assert_pulled():
            for name, target in ("one", 1), ("two-fixed", 2), ("three", 3):
                self.assertEqual(("true", 1), self.pull(token, "--run", name))
                self.assertAlmostEqual(
                    target, load_file("model.safetensors")["bias"].item(), places=2
                )

        token = self.new_token()
        relay = self.start("relay", "relay", token, "--keep", "kept")
        self.assertEqual(0, train("one", "1").wait(TIMEOUT))
        wrong = train("two", "-2")
        self.await_line("relay", "two: Saved the model")
        self.assertEqual(("true", 1), self.pull(token, "--run", "one"))
        wrong.send_signal(signal.SIGINT)
        wrong.wait(TIMEOUT)
        self.assertEqual(1, train("two", "2").wait(TIMEOUT))
        self.await_line("machine", "differs from that run in its data")
        self.assertEqual(
            [0, 0], [train(*one).wait(TIMEOUT) for one in [("two-fixed", "2"), ("three", "3")]]
        )
        assert_pulled()

        relay.terminate()
        relay.wait(TIMEOUT)
        self.start("relay", "relay", token, "--keep", "kept")
        self.await_line("relay", "listens")
        assert_pulled()
        self.assertEqual(0, train("one", "1").wait(TIMEOUT))
        self.await_line("machine", "The run 'one' is already complete")

    @needs("transformers", "accelerate", "peft")
    @markers.slow
    def test_a_new_machine_continues_the_schedule_and_pull_gives_the_best_model_that_train_has_returned(
        self,
    ):
        from safetensors.torch import load_file

        token = self.new_token()
        # Another rank would write no checkpoints in its first seconds, while it still expects rank
        # 0.
        line = [
            "run",
            "--no-pin",
            "--names",
            "w1",
            "--join",
            token,
            "--",
            sys.executable,
            lora.__file__,
        ]
        plain = self.start("plain", "relay", token)
        first = self.start("first", *line, "--pause")
        worker = int(self.await_line("first", "paused in process"))
        self.assertEqual(("false", PAUSE_AT / STEPS), self.pull(token))
        self.await_line("home", "from w1")
        plain.terminate()
        plain.wait(TIMEOUT)
        self.start("relay", "relay", token, "--keep", "kept")
        self.await_line("relay", "Saved the model at 50 %")
        os.kill(worker, signal.SIGKILL)
        first.wait(TIMEOUT)

        self.assertEqual(
            1, self.start("second", *line, "--fail").wait(TIMEOUT), Path("second.log").read_text()
        )

        self.await_line("second", "Its optimizer starts anew")
        rates = [float(word) for word in Path("second/rates").read_text().split()]
        torch.testing.assert_close(rates, [1 - step / STEPS for step in range(PAUSE_AT, STEPS)])
        self.assertEqual(("true", 1), self.pull(token))
        save_adapter(*base_and_config())
        best = load_file(f"second/out/checkpoint-{BEST_AT}/adapter_model.safetensors")
        torch.testing.assert_close(
            load_file("adapter/adapter_model.safetensors"), best, rtol=0, atol=0
        )

        # The program has failed before its save, so the same command finishes the job without a
        # step.
        self.await_line("second", "run the same command again")
        self.assertEqual(0, self.start("third", *line).wait(TIMEOUT), Path("third.log").read_text())
        self.await_line("relay", "The run is complete")
        torch.testing.assert_close(
            load_file("third/out/adapter_model.safetensors"), best, rtol=0, atol=0
        )
        self.assertFalse(Path("third/rates").exists())
