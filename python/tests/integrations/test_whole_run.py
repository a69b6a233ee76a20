"""A script in a framework sees the run, not its worker.

test_oracle.py compares the usual cases.
"""

import logging
import os
import time
from pathlib import Path
from typing import NamedTuple

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.logs import returns_warnings
from tests.support.scripts import NUMBERS, module_of, trainer_of
from tests.support.skips import needs
from tests.support.training import RATE, Net, Settings
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.versions, needs("transformers", "accelerate", "lightning")]


def test_the_trainer_shows_one_process_and_the_epochs_the_loss_and_the_tokens_of_the_run(
    workspace, tmp_path
):
    main, other = workspace.team(2).run_each(
        log_with_trainer, Settings(follows=3), Settings(seconds_per_batch=0.005)
    )

    assert [main.rank_and_world_size, other.rank_and_world_size] == [(0, 1), (0, 1)]
    assert {"Num Epochs = 2", "Total optimization steps = 240"} <= main.lines
    # The loss of a worker is its rank, and rank 1 takes most of the steps.
    own = [len((tmp_path / f"samples{rank}").read_text().splitlines()) for rank in range(2)]
    assert main.history[-1]["step"] == 240
    assert main.history[-1]["num_input_tokens_seen"] == 8 * sum(own)
    assert main.mean_loss == pytest.approx(own[1] / sum(own), abs=0.05)


def test_a_single_worker_that_takes_the_steps_of_two_ranks_logs_the_mean_loss(workspace):
    assert workspace.team(1).run(log_constant_loss, 2) == [([1, 1], 1)]


def test_a_model_that_alternates_by_the_trainers_step_alternates_on_each_worker(workspace):
    slow, fast = workspace.team(2).run_each(
        alternate_with_trainer, Settings(follows=3), Settings(seconds_per_batch=0.005)
    )

    assert len(slow) + len(fast) >= 240
    for phases in (slow, fast):
        assert phases == [own_step % 2 for own_step in range(len(phases))]


def test_a_late_worker_of_lightning_starts_at_the_runs_epoch_with_the_layers_that_are_unfrozen_by_then(
    workspace,
):
    team = workspace.team(2)
    team.start(0, fit_with_backbone, [("meet", 250), ("meet", 251)])
    team.barrier.wait(TIMEOUT)
    team.start(1, fit_with_backbone, [])

    first, warnings = team.result(0)
    late, _ = team.result(1)
    assert first.is_trainable == {0: False, 1: True, 2: True}
    assert late.is_trainable == {2: True}
    assert late.weight == first.weight
    assert "No batch has come" not in warnings


def test_a_rate_that_is_set_within_the_optimizers_closure_stays_set(workspace):
    # A worker that starts late would copy its peer's rate together with the model.
    for steps, rate in workspace.team(2, settings="bootstrap: none\n").run(fit_and_set_rate):
        assert rate == pytest.approx(RATE * 0.99**steps, abs=5e-8)


def test_rank_0_goes_first_although_it_arrives_last(workspace):
    assert workspace.team(2).run(prepare_data) == [True, True]


def log_constant_loss(me, ddp_ranks):
    """Trains with a loss of 1. Returns the logged losses, and the mean of the whole training."""

    class Constant(Net):
        def forward(self, number, labels=None):
            return {"loss": 0 * super().forward(number)["loss"] + 1}

    os.environ["DPWA_DDP_RANKS"] = str(ddp_ranks)
    net = Constant(me, Settings())
    trainer = trainer_of(me, net, max_steps=8, logging_steps=4, save_strategy="no")
    mean = trainer.train().training_loss
    return [log["loss"] for log in trainer.state.log_history if "loss" in log], mean


def alternate_with_trainer(me, settings):
    """Returns the value of ``global_step % 2`` in each forward pass."""

    class Alternating(Net):
        def forward(self, number, labels=None):
            phases.append(trainer.state.global_step % 2)
            return super().forward(number)

    phases = []
    trainer = trainer_of(me, Alternating(me, settings), max_steps=240, save_strategy="no")
    trainer.train()
    return phases


class Logged(NamedTuple):
    rank_and_world_size: tuple
    lines: set
    history: list
    mean_loss: float


def log_with_trainer(me, settings):
    class Rank(Net):
        main_input_name = "number"

        def forward(self, number, labels=None):
            return {"loss": 0 * super().forward(number)["loss"] + me.rank}

    lines = set()
    handler = logging.Handler()
    handler.emit = lambda record: lines.add(record.getMessage().strip())
    logging.getLogger("transformers").addHandler(handler)
    trainer = trainer_of(
        me,
        Rank(me, settings),
        max_steps=-1,
        num_train_epochs=2,
        logging_steps=20,
        log_level="info",
        save_strategy="no",
        include_num_input_tokens_seen="all",
    )
    loss = trainer.train().training_loss
    return Logged(
        (trainer.args.process_index, trainer.args.world_size),
        lines,
        trainer.state.log_history,
        loss,
    )


class Backbone(NamedTuple):
    is_trainable: dict  #: for each epoch in which this worker has trained
    weight: float


@returns_warnings
def fit_with_backbone(me, events):
    from lightning.pytorch.callbacks import BackboneFinetuning

    def training_step(self, batch):
        seen[int(self.current_epoch)] = self.backbone.weight.requires_grad
        return self.net(**batch)["loss"] + self.backbone.weight.square().sum()

    seen = {}
    module, trainer = module_of(me, enable_checkpointing=False, callbacks=[BackboneFinetuning(1)])
    module.net = Net(
        me, Settings(starts_alone=bool(events), events=events, seconds_per_batch=0.002)
    )
    module.backbone = nn.Linear(1, 1)
    type(module).training_step = training_step
    type(module).configure_optimizers = lambda self: torch.optim.SGD(self.net.parameters(), RATE)
    trainer.fit_loop.max_epochs = 3
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return Backbone(seen, module.backbone.weight.item())


def fit_and_set_rate(me):
    def training_step(self, batch):
        trainer.optimizers[0].param_groups[0]["lr"] *= 0.99
        return self.net(**batch)["loss"]

    module, trainer = module_of(me, enable_checkpointing=False)
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    type(module).training_step = training_step
    type(module).configure_optimizers = lambda self: torch.optim.AdamW(self.parameters(), RATE)
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return module.net.batches, trainer.optimizers[0].param_groups[0]["lr"]


def prepare_data(me):
    dpwa.init()
    me.barrier.wait(TIMEOUT)
    # Without the rule, rank 1 would enter the block in this time.
    time.sleep(0.5 if me.rank == 0 else 0)
    with dpwa.main_process_first():
        if me.rank == 0:
            Path("vocabulary").touch()
        return Path("vocabulary").exists()
