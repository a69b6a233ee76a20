"""An unchanged QLoRA program with real bitsandbytes, through a relay and in one process: bash
tests/python.sh --qlora.

If DPWA_TEST_DATA has them, the pretrained stories260K learns Tiny Shakespeare. Otherwise, a random
Llama learns our documentation.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import torch

from tests.support.clusters import free_ports
from tests.support.machines import Machines
from tests.support.paths import PROGRAMS, REPOSITORY
from tests.support.skips import needs_bitsandbytes
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.qlora, needs_bitsandbytes]

PROGRAM = [sys.executable, str(PROGRAMS / "qlora.py")]
SAMPLES = 1280  # 80 steps
HELD_OUT = 128
LENGTH = 32

# A run must achieve this part of one process's improvement. Half of the data gives 0.87, or 0.92
# with the random base.
MIN_GAIN = 0.96


def create_base_and_tokens():
    """Saves the base model in the current folder, and returns the tokens of the text."""
    from transformers import AutoTokenizer, LlamaConfig, LlamaForCausalLM

    data = Path(os.environ.get("DPWA_TEST_DATA", ""))
    pretrained = data / "models/stories260K"
    text = data / "tinyshakespeare/input.txt"
    if pretrained.exists() and text.exists():
        print("\nThe base is stories260K.")
        shutil.copytree(pretrained, "base")
        return AutoTokenizer.from_pretrained("base").encode(text.read_text()[:200_000])

    print("\nThe base is random. Set DPWA_TEST_DATA for a pretrained one.")
    config = LlamaConfig(
        vocab_size=256,
        hidden_size=64,
        intermediate_size=128,
        num_hidden_layers=2,
        num_attention_heads=4,
        initializer_range=0.1,
    )
    LlamaForCausalLM(config).save_pretrained("base")
    pages = sorted(REPOSITORY.glob("docs/guides/*.md"))
    return list(b"".join(page.read_bytes() for page in pages))


def is_warning(line):
    """Recognizes a warning of the launcher, or of Dpwa in a worker, among the lines of ``dpwa run
    --json``.
    """
    event = json.loads(line)
    if event["event"] == "output":
        return event["text"].startswith(("dpwa: warning: ", "dpwa: error: "))
    return event["level"] in ("warning", "error")


class QloraJob(Machines):
    """Trains the program in several ways, and evaluates each result."""

    def __init__(self, folder, exit_stack):
        super().__init__(folder, exit_stack)
        self.token = self.new_token()

    def create_data(self):
        torch.manual_seed(0)
        rows = torch.tensor(create_base_and_tokens()).unfold(0, LENGTH, LENGTH).unique(dim=0)
        rows = rows[torch.randperm(len(rows))]
        self.held_out = rows[:HELD_OUT]
        torch.save(rows[HELD_OUT : HELD_OUT + SAMPLES], "rows.pt")

    def train_alone(self):
        Path("alone").mkdir()
        process = subprocess.run(
            PROGRAM, cwd="alone", capture_output=True, text=True, timeout=TIMEOUT
        )
        assert process.returncode == 0, process.stderr

    def train_without_faults(self):
        machines = {
            name: self.join("healthy", name, pauses=[0]) for name in ("healthy-1", "healthy-2")
        }
        self.release(0, *machines)
        for name, process in machines.items():
            log = self.await_success(name, process)
            assert '"text":"dpwa: Method sparse' in log
            assert [line for line in log.splitlines() if is_warning(line)] == []
        assert " 0 B forwarded" not in self.await_line("relay", "disconnected")

    def train_with_a_replacement(self):
        """Kills the worker that has started the run.

        The survivor waits for the replacement, which it would otherwise outrun.
        """
        lost = self.join("replaced", "replaced-1", pauses=[1, 30])
        self.await_line("replaced-1", "This machine runs w1")
        survivor = self.join("replaced", "replaced-2", pauses=[0, 2, 40])
        self.await_line("replaced-1", "paused at 1 ")
        self.release(0, "replaced-2")
        self.release(2, "replaced-2")
        self.release(1, "replaced-1")
        self.await_line("replaced-1", "paused at 30 ")
        os.kill(int(Path("replaced-1/pid").read_text()), signal.SIGKILL)
        lost.wait(TIMEOUT)

        replacement = self.join("replaced", "replaced-3", pauses=[40])
        self.release(40, "replaced-2", "replaced-3")
        self.await_success("replaced-2", survivor)
        self.await_success("replaced-3", replacement)

    def join(self, run, machine, pauses):
        for step in pauses:
            Path(f"release-{step}").unlink(missing_ok=True)
        # The machine announces a closed port, as if it were behind NAT, so the relay has to forward
        # its updates.
        network = ["--address", "127.0.0.1:1", "--port", str(free_ports(1)[0])]
        options = ["--json", "--no-pin", "--join", self.token, "--run", run, *network]
        return self.start(machine, "run", *options, "--", *PROGRAM, *map(str, pauses))

    def release(self, step, *machines):
        for machine in machines:
            self.await_line(machine, f"paused at {step} ")
        Path(f"release-{step}").touch()

    def await_success(self, machine, process):
        """Returns the machine's output."""
        status = process.wait(TIMEOUT)
        log = Path(f"{machine}.log").read_text()
        assert status == 0, log
        assert len(self.samples(f"-{machine}")) > SAMPLES // 20, log
        return log

    def evaluate(self, run, most_repeats):
        """Checks that a run has trained on every sample and saved one adapter, and returns the loss
        of that.
        """
        samples = self.samples(f"-{run}*")
        repeats = sum(samples.values()) - len(samples)
        (saved,) = self.folder.glob(f"{run}*/adapter/adapter_model.safetensors")
        loss = self.held_out_loss(saved.parent)
        print(f"{run}: held-out loss {loss:.3f}, {len(samples)} samples, {repeats} repeated")
        assert len(samples) == SAMPLES
        assert repeats <= most_repeats
        return loss

    @torch.no_grad()
    def held_out_loss(self, adapter):
        from peft import PeftModel

        from tests.support.programs.qlora import load_base

        model = load_base("base")
        if adapter:
            model = PeftModel.from_pretrained(model, adapter)
        # In evaluation mode, bitsandbytes repacks the weights on some CPUs, which not all shapes
        # allow. The model has no dropout.
        return model.train()(input_ids=self.held_out, labels=self.held_out).loss.item()


@pytest.fixture
def job(tmp_path, monkeypatch, exit_stack):
    monkeypatch.chdir(tmp_path)
    return QloraJob(tmp_path, exit_stack)


def test_two_machines_learn_as_one_process_does_also_if_one_is_replaced(job):
    job.create_data()
    job.start("relay", "relay", job.token, "--keep", "kept")
    job.await_line("relay", "listens")

    untrained = job.held_out_loss(None)
    print(f"untrained: held-out loss {untrained:.3f}")
    job.train_alone()
    alone = job.evaluate("alone", most_repeats=0)
    assert alone < untrained - 1
    limit = untrained - MIN_GAIN * (untrained - alone)

    job.train_without_faults()
    assert job.evaluate("healthy", most_repeats=SAMPLES // 10) < limit
    job.train_with_a_replacement()
    assert job.evaluate("replaced", most_repeats=SAMPLES // 5) < limit
