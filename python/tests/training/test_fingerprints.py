"""Workers that start together are compared: a wrong setting is refused, other hardware is not."""

import contextlib
import json
import os
import re
import subprocess
import sys

import pytest
import torch
from torch import nn

import dpwa
from tests.support import devices
from tests.support.paths import PROGRAMS
from tests.support.programs import lora
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.versions

DATA = [{"number": number} for number in range(256)]

#: an interpreter with other versions of PyTorch, transformers and PEFT than this one
OTHER_PYTHON = os.environ.get("DPWA_TEST_OTHER_PYTHON")


class Net(nn.Module):
    """A frozen base with a trained head, as one machine loads it."""

    def __init__(self, me, machine):
        super().__init__()
        torch.manual_seed(machine.get("seed", 1))
        self.base = nn.Linear(64, 64).requires_grad_(False).to(machine.get("dtype", torch.float32))
        self.head = nn.Linear(64, 1)
        alpha = machine.get("lora_alpha", 16)
        self.head.lora_alpha = {"default": alpha}
        self.head.scaling = {"default": alpha / (2 if machine.get("use_rslora") else 4)}
        if levels := machine.get("levels"):
            self.base.weight.copy_((self.base.weight * 8 * levels).round() / 8 / levels)
        self.me = me
        self.has_begun = False

    def begin(self):
        """Lets w2 enter the run when w1 has, and keeps w1 from taking a step until then."""
        if not self.has_begun:
            self.has_begun = True
            self.me.event.set()
            self.me.barrier.wait(TIMEOUT)

    def forward(self, number, labels=None):
        self.begin()
        inputs = (number[:, None] * torch.arange(64.0)).sin().to(self.base.weight.dtype)
        return {"loss": (self.head(self.base(inputs).float()) - 1).square().mean()}


def train(me, machine):
    """Returns whether each worker has trained, or the reason for a refusal."""
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    os.environ.update(machine.get("environment", {}))
    net = Net(me, machine)
    groups = [
        {"params": [net.head.weight], "weight_decay": machine.get("decay", 0.1)},
        {"params": [net.head.bias], "weight_decay": 0.0},
    ]
    optimizer = torch.optim.AdamW(groups, **{"lr": 0.01, **machine.get("optimizer", {})})
    arguments = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        save_strategy="no",
        num_train_epochs=1,
        per_device_train_batch_size=machine.get("batch", 4),
        gradient_accumulation_steps=machine.get("accumulation", 2),
    )
    trainer = Trainer(net, arguments, train_dataset=DATA, optimizers=(optimizer, None))
    prepare_trainer(trainer, **machine.get("options", {}))
    if me.rank == 1:
        me.event.wait(TIMEOUT)
    try:
        trainer.train()
    except dpwa.ConfigurationError as error:
        net.begin()
        return str(error)
    return [worker.steps > 0 for worker in trainer.dpwa.finish().summary.workers]


def rates_of(optimizer):
    """Returns the learning rates that the peers would compare, by their names."""
    # Debian's older PyTorch cannot import this, and skips the tests that need it.
    from dpwa._training import fingerprints

    return {
        one.name.decode(): one.values[: one.count]
        for one in fingerprints.of_optimizers([optimizer], is_resumed=False)
        if one.name.startswith(b"learning rate")
    }


@needs_pytorch_2_6
class TestInitialRates:
    def test_the_groups_of_a_fresh_adagrad_are_compared(self):
        optimizer = torch.optim.Adagrad([{"params": nn.Linear(1, 1).parameters(), "lr": 0.5}])
        assert rates_of(optimizer)["learning rate by group"] == [0.5]

    def test_a_warmup_does_not_change_a_rate_in_a_tensor(self):
        optimizer = torch.optim.Adam(nn.Linear(1, 1).parameters(), torch.tensor(0.5))
        torch.optim.lr_scheduler.LinearLR(optimizer, 0.01)
        assert rates_of(optimizer) == {"learning rate by group": [0.5]}

    def test_a_retry_with_plain_sgd_does_not_compare_the_rate_that_it_has_reached(self, workspace):
        net = nn.Linear(1, 1)
        optimizer = torch.optim.SGD(net.parameters(), 0.5)
        worker = {"name": "w1", "config_file": workspace.configure(2)}
        with contextlib.closing(dpwa.Training(net, optimizer, 100, **worker)):
            optimizer.step()
            optimizer.param_groups[0]["lr"] = 0.25
        with contextlib.closing(dpwa.Training(net, optimizer, 100, **worker)):
            assert rates_of(optimizer) == {"learning rate": [0.5]}


HEALTHY_MIXES = {
    "a smaller GPU": {"batch": 1, "accumulation": 8},
    "a rate that follows the batch": {"batch": 8, "optimizer": {"lr": 0.02}},
    "float16": {"dtype": torch.float16, "optimizer": {"eps": 1e-6}},
    "8 bits": {"levels": 127},
    "4 bits": {"levels": 7},
    "a library with another unused default": {"optimizer": {"weight_decay": 0}},
    "a library that keeps its rate in a tensor": {"optimizer": {"lr": torch.tensor(0.01)}},
    "Dpwa's defaults, spelled out": {
        "options": {"scale_lr": True, "ddp_ranks": 1, "divide_accumulation": True}
    },
}


def train_pair(outages, second, has_token):
    """Trains the usual program as w1 and a changed one as w2."""

    team = outages.relay(outages.folder, keeps=False) if has_token else outages.team(2)
    return team.run_each(train, {}, second)


def assert_refused(outages, second, difference, has_token=False):
    first, error = train_pair(outages, second, has_token)
    assert re.search(f"cannot join.*{difference}.*--continue-anyway.*experiment_check", error)
    assert first == [True, False]


def assert_accepted(outages, second):
    assert train_pair(outages, second, has_token=True) == [[True, True]] * 2


@needs("transformers", "accelerate")
class TestCommonStart:
    def test_another_rate_is_refused_without_a_token(self, outages):
        assert_refused(
            outages, {"optimizer": {"lr": 0.1}}, r"learning rate \(0.1 instead of 0.01\)"
        )

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("second", "difference"),
        [
            ({"lora_alpha": 32}, r"lora_alpha \(32 instead of 16\)\."),
            ({"use_rslora": True}, r"lora_alpha scaling \(8 instead of 4\)"),
            ({"decay": 0.2}, r"weight decay by group \(0.2 instead of 0.1\)"),
            (
                {"environment": {"DPWA_RUN_LR_FACTOR": "4"}},
                r"lr_factor \(4 instead of the default\)",
            ),
            ({"environment": {"DPWA_SCALE_LR": "0"}}, r"scale_lr \(0 instead of 1\)"),
            ({"options": {"ddp_ranks": 2}}, r"ddp_ranks \(2 instead of 1\)"),
            ({"options": {"divide_accumulation": False}}, r"divide_accumulation \(0 instead of 1"),
        ],
    )
    def test_the_error_names_each_setting_with_both_values(self, outages, second, difference):
        assert_refused(outages, second, difference)

    @pytest.mark.slow
    @pytest.mark.parametrize("has_token", [False, True])
    def test_another_base_model_is_refused(self, outages, has_token):
        assert_refused(outages, {"seed": 2}, r"frozen weights \(base.weight\)", has_token)

    def test_a_larger_gpu_with_bfloat16_and_a_fused_optimizer_is_accepted(self, outages):
        assert_accepted(
            outages,
            {"batch": 8, "accumulation": 1, "dtype": torch.bfloat16, "optimizer": {"fused": True}},
        )

    @pytest.mark.slow
    @pytest.mark.parametrize("second", HEALTHY_MIXES.values(), ids=list(HEALTHY_MIXES))
    def test_no_healthy_mix_of_gpus_dtypes_or_optimizers_is_refused(self, outages, second):
        assert_accepted(outages, second)


@pytest.fixture
def start_worker(tmp_path, exit_stack):
    def start_worker(name, python, program="mixed_versions.py", **variables):
        variables.update(DPWA_NAME=name, DPWA_CONFIG="dpwa.yaml")
        with (tmp_path / f"output-{name}").open("w") as output:
            process = subprocess.Popen(
                [python, PROGRAMS / program],
                cwd=tmp_path,
                env=os.environ | variables,
                stdout=output,
                stderr=output,
            )
        exit_stack.callback(process.kill)
        return process

    return start_worker


def assert_both_train(workers, folder):
    # If one is refused, the other waits for it forever.
    until(lambda: any(one.poll() for one in workers) or all(one.poll() == 0 for one in workers))

    output = "".join(path.read_text() for path in folder.glob("output-*"))
    results = [json.loads(path.read_text()) for path in folder.glob("result-*")]
    assert results == [[True, True]] * 2, output
    assert "differs" not in output


@pytest.mark.gpu
@pytest.mark.skipif(devices.NAME == "cpu", reason="needs a GPU")
def test_a_worker_on_a_gpu_and_one_on_the_cpu_train_one_model(outages, start_worker, tmp_path):
    outages.relay(tmp_path, keeps=False)
    workers = [
        start_worker(name, sys.executable, "mixed_devices.py", DPWA_TEST_DEVICE=device)
        for name, device in [("w1", devices.NAME), ("w2", "cpu")]
    ]
    assert_both_train(workers, tmp_path)


@pytest.mark.skipif(
    not OTHER_PYTHON, reason="needs a second environment; run tests/python.sh --oldest"
)
class TestMixedVersions:
    def test_workers_with_different_library_versions_train_one_model(
        self, outages, start_worker, tmp_path
    ):
        base, _ = lora.base_and_config()
        base.save_pretrained(tmp_path / "base")
        outages.relay(tmp_path, keeps=False)
        workers = [start_worker("w1", sys.executable), start_worker("w2", OTHER_PYTHON)]
        assert_both_train(workers, tmp_path)
