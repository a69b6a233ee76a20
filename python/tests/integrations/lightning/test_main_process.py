"""The role of the worker that logs and writes checkpoints moves between workers, and its state with
it.
"""

import csv
import os
from pathlib import Path
from unittest import mock

import pytest
import torch
from torch.utils.data import DataLoader

from tests.support.clusters import moved_home
from tests.support.handover import in_turn, take_over
from tests.support.logs import returns_warnings
from tests.support.scripts import NUMBERS, module_of
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT

pytestmark = needs("lightning")


def test_a_replacement_continues_the_checkpoints_and_the_log_in_their_folder(workspace, tmp_path):
    best, guarded = workspace.run_with_handover(fit_in_turn)
    (folder,) = (tmp_path / "lightning_logs").iterdir()
    assert sorted(os.listdir(folder / "checkpoints")) == [
        "last.ckpt",
        "step=120.ckpt",
        "top-step=20.ckpt",
    ]
    assert Path(best).name == "top-step=20.ckpt"
    assert [guarded[0], guarded[-1]] == [False, True]
    rows = csv.DictReader((folder / "metrics.csv").read_text().splitlines())
    assert [int(row["step"]) for row in rows] == list(range(19, 120, 20))


@pytest.mark.slow
def test_the_writer_warns_if_its_checkpoint_vanishes_from_a_path_with_a_tilde(workspace):
    team = workspace.team(1, world_size=2, settings="timeout_ms: 200\n")
    warnings = team.run_one(0, delete_checkpoints_in_home).warnings
    assert "model.ckpt has vanished" in warnings


def test_limited_epochs_are_read_fully_by_2_of_8_workers(workspace):
    workspace.team(2, world_size=8).run(fit_limited)
    assert set(workspace.samples()) == set(range(320))


@pytest.mark.slow
def test_with_manual_optimization_2_of_8_workers_read_all_samples_and_count_the_steps_of_one_process(
    workspace,
):
    assert workspace.team(2, world_size=8).run(fit_manually) == [(2, 2 * 2 * len(NUMBERS) // 8)] * 2
    workspace.assert_read(len(NUMBERS), epochs=4)  # each of the two optimizers reads each batch


@returns_warnings
def delete_checkpoints_in_home(me):
    from lightning.pytorch.callbacks import LambdaCallback

    def save_and_delete(trainer, *_):
        trainer.save_checkpoint("~/model.ckpt")
        Path.home().joinpath("model.ckpt").unlink()
        trainer.save_checkpoint("~/next.ckpt")

    module, trainer = module_of(me, callbacks=[LambdaCallback(on_train_epoch_end=save_and_delete)])
    with mock.patch.dict(os.environ, **moved_home(os.getcwd())):
        trainer.fit(module, DataLoader(NUMBERS, 8))


def fit_in_turn(me):
    from lightning.pytorch.callbacks import LambdaCallback, ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    def began(trainer, *_):
        guarded.append(trainer.global_rank == 0)
        take_over(me, trainer.strategy.training)

    net = in_turn(me)
    guarded = []
    best = ModelCheckpoint(filename="top-{step}", monitor="step", every_n_train_steps=20)
    last = ModelCheckpoint(filename="{step}", every_n_train_steps=20, save_last=True)
    module, trainer = module_of(
        me, callbacks=[best, last, LambdaCallback(on_train_batch_start=began)], log_every_n_steps=20
    )
    module.net = net
    trainer.loggers = [CSVLogger(".")]
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return best.best_model_path, guarded


def fit_manually(me):
    def training_step(self, batch):
        for optimizer in self.optimizers():
            optimizer.zero_grad()
            self.manual_backward(self.net(**batch)["loss"])
            optimizer.step()

    module, trainer = module_of(me, enable_checkpointing=False)
    module.automatic_optimization = False
    trainer.fit_loop.max_epochs = 2
    kind = type(module)
    kind.training_step = training_step
    kind.on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    kind.configure_optimizers = lambda self: [
        torch.optim.SGD([one], 0.01) for one in self.parameters()
    ]
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return trainer.current_epoch, int(trainer.global_step)


def fit_limited(me):
    module, trainer = module_of(me, enable_checkpointing=False, limit_train_batches=40)
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    trainer.fit(module, DataLoader(NUMBERS, 8))
