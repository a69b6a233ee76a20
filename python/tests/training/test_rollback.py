"""Each integration shows the engine the checkpoints beside the loaded one.

RollbackTests.cs tests the rules.
"""

import json
import os
import time
from pathlib import Path

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._training.rollback import state_in
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

STEPS = 120
EVERY = 20
LOST_AT = 55
DATA = [{"labels": number} for number in range(8 * STEPS)]
REMEDY = "start a new run from it: add '--run NAME' on every machine"
NOTICE = "continues from the run's model, which is newer than its checkpoint"


class Net(nn.Linear):
    def __init__(self, hangs):
        super().__init__(8, 8)
        self._hangs = hangs
        self._steps = 0

    def forward(self, labels):
        self._steps += 1
        if self._hangs and self._steps > LOST_AT:
            Path("hangs").touch()
            time.sleep(TIMEOUT)
        time.sleep(0.01)
        return {"loss": (self.weight - 1).square().sum()}


def train(me, program, checkpoint):
    """Returns the reason why the worker was refused, if it was."""
    dpwa.init()
    try:
        program(Net(hangs=checkpoint is None), checkpoint)
    except dpwa.ConfigurationError as error:
        return str(error)
    return "trained"


def with_trainer(net, checkpoint, **options):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        report_to="none",
        max_steps=STEPS,
        save_steps=EVERY,
        save_total_limit=2,
        **options,
    )
    prepare_trainer(Trainer(net, args, train_dataset=DATA)).train(resume_from_checkpoint=checkpoint)


def with_only_the_model(net, checkpoint):
    with_trainer(net, checkpoint, save_only_model=True)


def with_lightning(net, checkpoint):
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def training_step(self, batch):
            return net(**batch)["loss"]

        def configure_optimizers(self):
            return torch.optim.SGD(net.parameters(), 0.01)

    module = Module()
    module.net = net
    saver = ModelCheckpoint("out", "{step}", every_n_train_steps=EVERY, save_top_k=-1)
    trainer = L.Trainer(
        strategy=DpwaStrategy(), accelerator="cpu", max_epochs=1, callbacks=[saver], logger=False
    )
    trainer.fit(module, DataLoader(DATA, 8), ckpt_path=checkpoint)


def with_loop(net, checkpoint):
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    if checkpoint:
        for part, state in zip((net, optimizer), torch.load(checkpoint)):
            part.load_state_dict(state)
    loader = dpwa.join(net, optimizer, DataLoader(DATA, 8), steps=STEPS, ddp_ranks=1)
    for batch in loader:
        optimizer.zero_grad()
        net(**batch)["loss"].backward()
        optimizer.step()
        if step := loader.training.every(EVERY):
            torch.save([net.state_dict(), optimizer.state_dict()], f"{step}.pt")
    loader.finish()


@needs_pytorch_2_6
class TestStateInFile:
    def test_the_engines_state_is_found_without_unpickling(self, tmp_path):
        net = Net(hangs=False)
        optimizer = torch.optim.SGD(net.parameters(), 0.01)
        loader = dpwa.join(net, optimizer, DataLoader(DATA, 8), steps=1)
        for _ in loader:
            optimizer.step()
            saved = optimizer.state_dict()
        loader.finish()
        torch.save(saved, tmp_path / "optimizer.pt")

        expected = json.loads(saved["param_groups"][0]["dpwa"])["worker"]
        assert state_in(tmp_path / "optimizer.pt") == expected


def lose_run(outages, program):
    team = outages.relay(outages.folder)
    team.start(0, train, program, None)
    outages.await_workers(team, (outages.folder / "hangs").exists)
    outages.lose(team, [0], kept=LOST_AT - 2)
    return team


def resume(team, program, checkpoint):
    return team.run_one(0, train, program, checkpoint)


def check_rollback(outages, program, older, part_of_newer):
    """The older checkpoint is refused, but only while the newer one is complete."""
    team = lose_run(outages, program)
    assert REMEDY in resume(team, program, older)

    os.truncate(outages.folder / part_of_newer, 0)
    os.utime(outages.folder / part_of_newer, (0, 0))
    assert resume(team, program, older) == "trained"
    output = (outages.folder / "output0").read_text()
    assert REMEDY in output
    assert NOTICE not in output


@needs("transformers", "accelerate", "lightning")
class TestRollback:
    def test_trainer(self, outages):
        check_rollback(
            outages, with_trainer, "out/checkpoint-20", "out/checkpoint-40/trainer_state.json"
        )

    @pytest.mark.slow
    def test_trainer_without_optimizer_state(self, outages):
        check_rollback(
            outages,
            with_only_the_model,
            "out/checkpoint-20",
            "out/checkpoint-40/trainer_state.json",
        )

    @pytest.mark.slow
    def test_lightning(self, outages):
        check_rollback(outages, with_lightning, "out/step=20.ckpt", "out/step=40.ckpt")

    @pytest.mark.slow
    def test_a_loop_is_told_that_the_relay_replaces_its_checkpoint(self, outages, tmp_path):
        team = lose_run(outages, with_loop)

        assert resume(team, with_loop, "20.pt") == "trained"

        output = (tmp_path / "output0").read_text()
        assert NOTICE in output
        assert REMEDY in output

    @pytest.mark.slow
    def test_save_total_limit_spares_the_checkpoint_of_a_rollback(self, outages, tmp_path):
        lose_run(outages, with_trainer)

        new_run = outages.relay(tmp_path, keeps=False)
        assert resume(new_run, with_trainer, "out/checkpoint-20") == "trained"

        assert {one.name for one in tmp_path.glob("out/checkpoint-*")} == {
            "checkpoint-20",
            "checkpoint-100",
            "checkpoint-120",
        }
