"""Schedulers follow the run, also in a worker that is late or falls behind."""

import logging
import re
import types
from typing import NamedTuple

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.clusters import cluster
from tests.support.logs import returns_warnings
from tests.support.scripts import NUMBERS, begin, step
from tests.support.skips import needs_pytorch_2_6
from tests.support.training import RATE, Net, Settings
from tests.support.waiting import TIMEOUT

pytestmark = needs_pytorch_2_6


class Countdown:
    """A scheduler that does not derive from PyTorch's."""

    def __init__(self, optimizer, steps):
        self.group = optimizer.param_groups[0]
        self.left = steps
        self.steps = steps

    def step(self):
        self.left -= 1
        self.group["lr"] = 0.01 * self.left / self.steps


def test_each_kind_of_scheduler_ends_with_the_run_at_any_interval(workspace):
    for rates in workspace.team(2).run(train_with_schedulers):
        for name, (middle, end) in rates.items():
            assert middle == pytest.approx(0.5, abs=0.1), name
            assert end == pytest.approx(0, abs=0.03), name


def test_a_late_worker_catches_up_and_has_whole_epochs(workspace):
    team = workspace.team(2)
    team.start(0, train_for_epochs, [("meet", 400), ("meet", 401)])
    team.barrier.wait(TIMEOUT)
    team.start(1, train_for_epochs, [])
    team.result(0)
    epoch, rates = team.result(1).result

    assert epoch == 3
    assert rates[0] > 0.01 * (1 - 480 / 960)
    assert max(rates) < 0.01 * (1 - 390 / 960)


def test_a_worker_epochs_behind_warns_and_ends_with_the_shared_schedule_and_moving_average(
    workspace,
):
    (ahead, _), (behind, warnings) = workspace.team(2).run(train_and_fall_behind)
    assert behind == ahead
    assert behind.scheduler_epoch == 8
    assert "has fallen behind and skips to epoch" in warnings


def test_unsupported_schedules_get_an_error_or_a_warning(caplog):
    net = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    with pytest.raises(TypeError, match="The scheduler is a dict, which has no step"):
        dpwa.Training(net, optimizer, 10, scheduler={})
    with caplog.at_level(logging.WARNING, "dpwa"):
        training = dpwa.Training(
            net, optimizer, 10, name="w1", config_file=cluster(2, "timeout_ms: 200\n")
        )
        for rate in range(1, 5):
            optimizer.param_groups[0]["lr"] = rate
            optimizer.step()
        training.close()
        dpwa.Training(
            net,
            optimizer,
            10,
            scheduler=torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer),
            name="w1",
            config_file=cluster(2, "timeout_ms: 200\n"),
        ).close()
    assert re.search(
        "(?s)follows this worker's own step count.*depends on a metric", "\n".join(caplog.messages)
    )


def train_with_schedulers(me):
    """Returns the rate of each kind in the middle and at the end.

    Alone, the training would have 4 epochs of 60 steps.
    """
    net = Net(me, Settings())
    parameters = {
        name: nn.Parameter(torch.zeros(1)) for name in ("own", "batch", "before", "epoch")
    }
    net.others = nn.ParameterDict(parameters)
    optimizers = {name: torch.optim.SGD([one], 0.01) for name, one in parameters.items()} | {
        "step": torch.optim.SGD(net.layer.parameters(), 0.01)
    }
    lengths = {"batch": 480, "before": 240, "epoch": 4, "step": 240}
    schedulers = {
        name: torch.optim.lr_scheduler.LinearLR(optimizers[name], 1, 0, length)
        for name, length in lengths.items()
    }
    schedulers["own"] = Countdown(optimizers["own"], 240)
    middle = {}
    loader = dpwa.join(
        net,
        [*optimizers.values()],
        DataLoader(NUMBERS, 8, shuffle=True),
        epochs=4,
        accumulation=2,
        scheduler=[*schedulers.values()],
        scheduler_interval=[None] * 4 + ["step"],
    )
    with loader.training as training:
        for epoch in range(4):
            for count, batch in enumerate(loader, 1):
                net(**batch)["loss"].backward()
                if count % 2 == 0:
                    schedulers["before"].step()
                    for part in (*optimizers.values(), schedulers["step"], schedulers["own"]):
                        part.step()
                    net.zero_grad()
                schedulers["batch"].step()
                if training.steps_taken < 30:
                    me.barrier.wait(TIMEOUT)
            schedulers["epoch"].step()
            if epoch == 0:
                # Or the peer could complete the run during this worker's first epoch.
                me.barrier.wait(TIMEOUT)
            if not middle and epoch >= 1:
                # A busy machine may have let the peer run ahead.
                late = {
                    name: (
                        int(training.core.position.loop_epoch) / 4
                        if name == "epoch"
                        else training.progress
                    )
                    - 0.5
                    for name in optimizers
                }
                middle = {
                    name: one.param_groups[0]["lr"] / 0.01 + late[name]
                    for name, one in optimizers.items()
                }
    return {
        name: (middle[name], one.param_groups[0]["lr"] / 0.01) for name, one in optimizers.items()
    }


@returns_warnings
def train_for_epochs(me, events):
    net, optimizer = begin(me, starts_alone=bool(events), events=events)
    scheduler = torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, 960)
    rates = []
    loader = dpwa.join(
        net, optimizer, DataLoader(NUMBERS, 8), epochs=8, scheduler=scheduler, scale_lr=False
    )
    with loader.training as training:
        optimizer.register_step_pre_hook(lambda *_: rates.append(optimizer.param_groups[0]["lr"]))
        first = training.epoch
        for _ in range(first, 8):
            for batch in loader:
                step(net, optimizer, batch)
                scheduler.step()
    return first, rates


class End(NamedTuple):
    scheduler_epoch: int
    moving_average: list


@returns_warnings
def train_and_fall_behind(me):
    """w2 pauses after its first epoch, as in a long validation, until w1 is in epoch 5.

    Then w1 pauses until w2 has noticed.
    """
    net, optimizer = begin(me)
    followed, by_epoch = (
        torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, 8) for _ in range(2)
    )
    average = types.SimpleNamespace(
        shadow_params=[one.detach().clone() for one in net.parameters()]
    )
    loader = dpwa.join(
        net,
        optimizer,
        DataLoader(NUMBERS, 8),
        epochs=8,
        scheduler=[followed, by_epoch],
        ema=average,
    )
    with loader.training as training:
        for epoch in range(8):
            for batch in loader:
                step(net, optimizer, batch)
                for shadow, parameter in zip(average.shadow_params, net.parameters()):
                    shadow.lerp_(parameter.data, 0.01)
                if me.rank == 1 and loader._has_fallen_behind:
                    me.event.set()
                if training.done:
                    break
            followed.step()
            by_epoch.step(epoch + 1)
            if epoch == (4, 0)[me.rank]:
                me.barrier.wait(TIMEOUT)
                assert me.rank == 1 or me.event.wait(TIMEOUT)
                optimizer.zero_grad()
                while training.progress < 0.5:  # only a step brings news of the run
                    optimizer.step()
    return End(followed.last_epoch, average.shadow_params[0].tolist())


@pytest.mark.versions
def test_a_late_worker_gets_the_rate_and_the_state_of_a_plateau_schedule(workspace):
    team = workspace.team(2)
    team.start(0, train_to_plateau, [("meet", 400), ("meet", 401)])
    team.barrier.wait(TIMEOUT)
    team.start(1, train_to_plateau, [])

    assert [team.result(0), team.result(1)] == [(RATE, float("inf")), (RATE / 4, 1)]


def train_to_plateau(me, events):
    """Returns the rate and the best metric before this worker's first step."""
    net, optimizer = begin(me, starts_alone=bool(events), events=events)
    scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, factor=0.5, patience=0)
    loader = dpwa.join(net, optimizer, DataLoader(NUMBERS, 8), epochs=5, scheduler=scheduler)
    with loader.training as training:
        epoch = training.epoch
        first = (optimizer.param_groups[0]["lr"], scheduler.best)
        for _ in range(epoch, 5):
            for batch in loader:
                step(net, optimizer, batch)
            scheduler.step(1)
    return first
