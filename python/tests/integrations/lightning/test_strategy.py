"""``DpwaStrategy`` with what other people's Lightning scripts do."""

import math
import os
from pathlib import Path
from typing import NamedTuple

import torch
from torch.utils.data import DataLoader

import dpwa
from dpwa._schedules.decay import MAX_REPEATS
from tests.support.scripts import NUMBERS, module_of
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT

pytestmark = needs("lightning")


def test_data_are_prepared_once_and_not_sharded_twice_under_both_names_of_the_package(
    workspace, tmp_path
):
    have_completed = workspace.team(2).run_each(
        fit_divided, "lightning.pytorch", "pytorch_lightning"
    )
    assert have_completed == [True, True]
    workspace.assert_read(epochs=1)
    assert (tmp_path / "prepared").read_text() == "x"


def test_all_end_with_one_moving_average_and_know_the_best_checkpoint(workspace):
    first, second = workspace.team(2).run(fit_with_average)
    assert second == first
    assert Path(first.best_checkpoint).exists()


def test_a_moving_average_decays_with_the_steps_of_all_workers(workspace):
    for updates, steps in workspace.team(2).run(count_updates):
        # The first update only copies the weights, however far the peer has come by then.
        assert updates >= sum(
            min(MAX_REPEATS, after - before) for before, after in zip(steps, steps[1:])
        )


def test_a_scheduler_that_the_module_steps_itself_follows_the_run_if_it_is_stepped_in_every_step(
    workspace,
):
    always, rarely = workspace.team(2).run_each(decay_by_hand, 1, 50)
    assert always.decays == always.global_step
    assert rarely.decays == rarely.scheduler_calls


def test_a_checkpoint_of_one_plain_process_resumes_within_its_epoch(workspace):
    steps = workspace.team(1, world_size=2, settings="timeout_ms: 200\n").run(resume_plain)
    assert steps == [len(NUMBERS) // 8 - 90]


def test_a_second_fit_trains_for_the_increase_in_the_limit(workspace):
    assert workspace.team(2).run(fit_twice) == [[(960, "completed"), (2 * 320, "completed")]] * 2


def test_a_plain_trainer_needs_a_worker_only_in_the_first_batch_of_each_fit(workspace):
    team = workspace.team(1, world_size=2, settings="timeout_ms: 200\n")
    steps, error = team.run_one(0, fit_with_own_adapter)
    assert steps == 4
    assert "has not joined the run" in error


def test_a_batch_without_a_loss_is_unread(workspace):
    assert workspace.team(2, settings="timeout_ms: 200\n").run_one(0, fit_and_skip) == 8


class Decay(NamedTuple):
    global_step: int
    scheduler_calls: int  #: by this worker
    decays: int  #: how often the learning rate has been multiplied


def decay_by_hand(me, every):
    """Steps a scheduler every so many steps. Returns its state before this worker's last step."""

    def configure_optimizers(module):
        optimizer = torch.optim.SGD(module.parameters(), 0.01)
        module.decay = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.99)
        return optimizer

    def on_train_batch_start(module, *_):
        if module.global_step % every == 0:
            calls.append(module.decay.step())
        decays = round(math.log(module.decay.get_last_lr()[0] / 0.01, 0.99))
        seen.append(Decay(int(module.global_step), len(calls), decays))
        if len(seen) <= 10:
            me.barrier.wait(TIMEOUT)

    module, trainer = module_of(me, enable_checkpointing=False)
    seen = []
    calls = []
    type(module).configure_optimizers = configure_optimizers
    type(module).on_train_batch_start = on_train_batch_start
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return seen[-1]


def fit_divided(me, package):
    def prepare_data(_):
        with open("prepared", "a") as file:
            file.write("x")

    module, trainer = module_of(
        me, package, use_distributed_sampler=False, enable_checkpointing=False
    )
    type(module).prepare_data = prepare_data
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    trainer.fit(module, DataLoader(NUMBERS[trainer.global_rank :: trainer.world_size], 8))
    return trainer.strategy.training.summary.outcome == "completed"


class Averaged(NamedTuple):
    weights: list
    best_checkpoint: str


def fit_with_average(me):
    from lightning.pytorch.callbacks import EMAWeightAveraging, ModelCheckpoint

    best = ModelCheckpoint("out", monitor="loss", every_n_train_steps=7)
    module, trainer = module_of(me, callbacks=[EMAWeightAveraging(decay=0.9), best])
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    trainer.fit(module, DataLoader(NUMBERS, 8, shuffle=True))
    return Averaged(module.net.layer.weight.tolist(), best.best_model_path)


def count_updates(me):
    from lightning.pytorch.callbacks import EMAWeightAveraging

    module, trainer = module_of(
        me, callbacks=[average := EMAWeightAveraging(decay=0.9)], enable_checkpointing=False
    )
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    steps = []
    # The updates follow the run's clock. The Trainer's own step always stops at 1.
    type(module).on_train_batch_start = lambda *_: steps.append(
        (int(average._average_model.n_averaged), trainer.strategy.training.clock)
    )
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return int(average._average_model.n_averaged), [
        int(clock) for updates, clock in steps if updates > steps[0][0]
    ]


def resume_plain(me):
    from lightning.pytorch.callbacks import ModelCheckpoint

    module, trainer = module_of(me, enable_checkpointing=False)
    plain = type(trainer)(
        accelerator="cpu",
        max_epochs=1,
        logger=False,
        callbacks=ModelCheckpoint(".", "plain", every_n_train_steps=90),
    )
    os.environ["DPWA_REQUIRE_JOIN"] = "0"
    plain.fit(module, DataLoader(NUMBERS, 8))
    trainer.fit(module, DataLoader(NUMBERS, 8), ckpt_path="plain.ckpt")
    return trainer.strategy.training.steps_taken


def fit_twice(me):
    module, trainer = module_of(me, enable_checkpointing=False)
    results = []
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    for epochs, samples in ((1, 960), (3, 320)):
        trainer.fit_loop.max_epochs = epochs
        trainer.fit(module, DataLoader(NUMBERS[:samples], 8))
        results.append(
            (
                trainer.strategy.training.summary.samples_read,
                trainer.strategy.training.summary.outcome,
            )
        )
    return results


def fit_with_own_adapter(me):
    """Closes its adapter in the middle of one fit(), and then fits again without one."""
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    def on_train_batch_start(module, *_):
        if module.global_step == 0:
            adapters.append(DpwaPyTorchAdapter(module))
        elif module.global_step == 2:
            adapters.pop().close()

    adapters = []
    dpwa.init()
    module, trainer = module_of(me)
    type(module).on_train_batch_start = on_train_batch_start
    plain = type(trainer)(accelerator="cpu", max_epochs=1, barebones=True)
    loader = DataLoader(NUMBERS[:32], 8)
    plain.fit(module, loader)

    plain.fit_loop.max_epochs = 2
    try:
        plain.fit(module, loader)
    except dpwa.ConfigurationError as error:
        return plain.global_step, str(error)
    return plain.global_step, ""


def fit_and_skip(me):
    module, trainer = module_of(me, enable_checkpointing=False)
    type(module).training_step = lambda self, batch: (
        None if 9 in batch["number"] else self.net(**batch)["loss"]
    )
    trainer.fit(module, DataLoader(NUMBERS[:80], 8))
    return trainer.strategy.training.summary.samples_unread
