"""``dpwa relay --keep`` and ``dpwa pull`` with an unchanged LoRA program.

ModelStoreTests.cs tests the rules.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import torch

import dpwa
from tests.support.paths import REPOSITORY
from tests.support.programs import lora
from tests.support.programs.lora import BEST_AT, PAUSE_AT, STEPS, base_and_config
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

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


@needs_pytorch_2_6
@pytest.mark.slow
def test_a_program_joins_with_its_own_token_and_the_pulled_and_kept_files_have_its_weights(
    machines, tmp_path
):
    token = machines.new_token()
    machines.start("relay", "relay", token, "--keep", "runs")
    machines.await_line("relay", "listens")

    subprocess.run(
        [sys.executable, "-c", NETWORK, token],
        check=True,
        timeout=TIMEOUT,
        env={**os.environ, "XDG_DATA_HOME": str(tmp_path)},
    )

    assert (
        machines.start("home", "pull", token, "--run", "own", "../pulled.safetensors").wait(TIMEOUT)
        == 0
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
    with pytest.raises(ValueError, match=r"lacks 2.bias"):
        dpwa.load_weights("pulled.safetensors", program["net"].requires_grad_())


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd")
def test_systemd_accepts_the_unit_of_the_guide(tmp_path):
    guide = REPOSITORY / "docs/guides/spot.md"
    unit = tmp_path / "dpwa-relay.service"
    unit.write_text(
        re.search(r"```ini\n(.*?)```", guide.read_text("utf-8"), re.S)[1].replace(
            "/opt/dpwa/bin/dpwa", sys.executable
        )
    )
    verified = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert verified.returncode == 0, verified.stderr
    assert unit.name not in verified.stderr, verified.stderr


@pytest.mark.slow
@needs_pytorch_2_6
def test_other_data_continue_a_kept_run_only_if_the_user_accepts_them(machines):
    def train(target, *options):
        return machines.start(
            "machine",
            "run",
            "--no-pin",
            *options,
            "--join",
            token,
            "--",
            sys.executable,
            "-c",
            EXPERIMENT,
            target,
        )

    token = machines.new_token()
    machines.start("relay", "relay", token, "--keep", "kept")
    preempted = train("-1")
    machines.await_line("relay", "Saved the model")
    preempted.terminate()
    preempted.wait(TIMEOUT)

    assert train("3").wait(TIMEOUT) == 1
    machines.await_line("machine", "--accept-other-data")

    assert train("3", "--accept-other-data").wait(TIMEOUT) == 0
    machines.await_line("machine", "continues a run from which it differs in its data")


@pytest.mark.slow
@needs("safetensors")
def test_three_experiments_share_a_relay_and_a_corrected_one_needs_a_new_name(machines):
    from safetensors.torch import load_file

    def train(name, target):
        return machines.start(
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
            assert machines.pull(token, "--run", name) == ("true", 1)
            assert load_file("model.safetensors")["bias"].item() == pytest.approx(target, abs=5e-3)

    token = machines.new_token()
    relay = machines.start("relay", "relay", token, "--keep", "kept")
    assert train("one", "1").wait(TIMEOUT) == 0
    wrong = train("two", "-2")
    machines.await_line("relay", "two: Saved the model")
    assert machines.pull(token, "--run", "one") == ("true", 1)
    wrong.send_signal(signal.SIGINT)
    wrong.wait(TIMEOUT)
    assert train("two", "2").wait(TIMEOUT) == 1
    machines.await_line("machine", "differs from that run in its data")
    assert [train(*one).wait(TIMEOUT) for one in [("two-fixed", "2"), ("three", "3")]] == [0, 0]
    assert_pulled()

    relay.terminate()
    relay.wait(TIMEOUT)
    machines.start("relay", "relay", token, "--keep", "kept")
    machines.await_line("relay", "listens")
    assert_pulled()
    assert train("one", "1").wait(TIMEOUT) == 0
    machines.await_line("machine", "The run 'one' is already complete")


@needs("transformers", "accelerate", "peft")
@pytest.mark.slow
def test_a_new_machine_continues_the_schedule_and_pull_gives_the_best_model_that_train_has_returned(
    machines,
):
    from safetensors.torch import load_file

    token = machines.new_token()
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
    plain = machines.start("plain", "relay", token)
    first = machines.start("first", *line, "--pause")
    worker = int(machines.await_line("first", "paused in process"))
    assert machines.pull(token) == ("false", PAUSE_AT / STEPS)
    machines.await_line("home", "from w1")
    plain.terminate()
    plain.wait(TIMEOUT)
    machines.start("relay", "relay", token, "--keep", "kept")
    machines.await_line("relay", "Saved the model at 50 %")
    os.kill(worker, signal.SIGKILL)
    first.wait(TIMEOUT)

    second = machines.start("second", *line, "--fail")
    assert second.wait(TIMEOUT) == 1, Path("second.log").read_text()

    machines.await_line("second", "Its optimizer starts anew")
    rates = [float(word) for word in Path("second/rates").read_text().split()]
    torch.testing.assert_close(rates, [1 - step / STEPS for step in range(PAUSE_AT, STEPS)])
    assert machines.pull(token) == ("true", 1)
    save_adapter(*base_and_config())
    best = load_file(f"second/out/checkpoint-{BEST_AT}/adapter_model.safetensors")
    for file in "model.safetensors", "adapter/adapter_model.safetensors":
        torch.testing.assert_close(load_file(file), best, rtol=0, atol=0)

    # The relay's own file has the names of the live model.
    kept = min(Path("relay").rglob("*.safetensors"), key=lambda path: len(path.name))
    shutil.copy(kept, "model.safetensors")
    save_adapter(*base_and_config())
    torch.testing.assert_close(load_file("adapter/adapter_model.safetensors"), best, rtol=0, atol=0)

    # The program has failed before its save, so the same command finishes the job without a
    # step.
    machines.await_line("second", "run the same command again")
    assert machines.start("third", *line).wait(TIMEOUT) == 0, Path("third.log").read_text()
    machines.await_line("relay", "The run is complete")
    torch.testing.assert_close(
        load_file("third/out/adapter_model.safetensors"), best, rtol=0, atol=0
    )
    assert not Path("third/rates").exists()
