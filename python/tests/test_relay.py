"""``dpwa relay --keep`` and ``dpwa pull`` with an unchanged LoRA program. KeeperTests.cs tests the rules."""
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import lora
import torch
from lora import BEST_AT, PAUSE_AT, STEPS, base_and_config
from teams import TIMEOUT, InFolder, needs


def save_adapter(base_model, lora_config):
    """The code of docs/spot.md."""
    from peft import get_peft_model
    from safetensors.torch import load_file

    model = get_peft_model(base_model, lora_config)
    keys = model.load_state_dict(load_file("model.safetensors"), strict=False)
    assert not keys.unexpected_keys
    model.save_pretrained("adapter")


class KeepingRelay(InFolder):
    def start(self, machine, *arguments):
        (self.folder / machine).mkdir(exist_ok=True)
        with open(self.folder / f"{machine}.log", "w") as log:
            process = subprocess.Popen([sys.executable, "-m", "dpwa", *arguments], cwd=self.folder / machine, stdout=log, stderr=log,
                                       env={**os.environ, "XDG_DATA_HOME": str(self.folder / machine)})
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

    def pull(self, token):
        from safetensors import safe_open

        self.assertEqual(0, self.start("home", "pull", token, "../model.safetensors").wait(TIMEOUT), Path("home.log").read_text())
        with safe_open("model.safetensors", "pt") as file:
            return file.metadata()["dpwa.final"], float(file.metadata()["dpwa.progress"])

    @needs("transformers", "accelerate", "peft")
    def test_a_new_machine_continues_the_schedule_and_pull_gives_the_best_model_that_train_has_returned(self):
        from safetensors.torch import load_file

        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.folder)
        with socket.create_server(("", 0)) as free:
            self.start("home", "token", "--workers", "2", f"127.0.0.1:{free.getsockname()[1]}").wait(TIMEOUT)
        token = "dpwa1-" + self.await_line("home", "dpwa1-")
        # Another rank would write no checkpoints in its first seconds, while it still expects rank 0.
        line = ["run", "--no-pin", "--names", "w1", "--join", token, "--", sys.executable, lora.__file__]
        plain, first = self.start("plain", "relay", token), self.start("first", *line, "--pause")
        worker = int(self.await_line("first", "paused in process"))
        self.assertEqual(("false", PAUSE_AT / STEPS), self.pull(token))
        self.await_line("home", "from w1")
        plain.terminate()
        plain.wait(TIMEOUT)
        self.start("relay", "relay", token, "--keep", "kept")
        self.await_line("relay", "Saved the model at 50 %")
        os.kill(worker, signal.SIGKILL)
        first.wait(TIMEOUT)

        self.assertEqual(1, self.start("second", *line, "--fail").wait(TIMEOUT), Path("second.log").read_text())

        self.await_line("second", "Its optimizer starts anew")
        rates = [float(word) for word in Path("second/rates").read_text().split()]
        torch.testing.assert_close(rates, [1 - step / STEPS for step in range(PAUSE_AT, STEPS)])
        self.assertEqual(("true", 1), self.pull(token))
        save_adapter(*base_and_config())
        best = load_file(f"second/out/checkpoint-{BEST_AT}/adapter_model.safetensors")
        torch.testing.assert_close(load_file("adapter/adapter_model.safetensors"), best, rtol=0, atol=0)

        # The program has failed before its save, so the same command finishes the job without a step.
        self.await_line("second", "run the same command again")
        self.assertEqual(0, self.start("third", *line).wait(TIMEOUT), Path("third.log").read_text())
        self.await_line("relay", "The run is complete")
        torch.testing.assert_close(load_file("third/out/adapter_model.safetensors"), best, rtol=0, atol=0)
        self.assertFalse(Path("third/rates").exists())
