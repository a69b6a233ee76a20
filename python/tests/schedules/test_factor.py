"""The factors for the learning rate, the weight decay and the betas of each kind of optimizer."""

import math

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._native import abi
from dpwa._schedules.factor import StepRates
from tests.support.clusters import cluster
from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6


def settings_in_step(optimizer):
    """Returns the settings that a scaled step changes."""
    own = dict(optimizer.param_groups[0])
    seen = {}
    StepRates([optimizer], is_scaled=True).scale(
        abi.Scale(learning_rate=2, weight_decay=0.5, workers=16, beta1_phase=1, beta2_power=2)
    )
    optimizer.register_step_pre_hook(lambda *_: seen.update(optimizer.param_groups[0]))
    optimizer.step(lambda: torch.zeros(()))
    assert optimizer.param_groups[0] == own
    return {key: value for key, value in seen.items() if value != own[key]}


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("AdamW", abi.ADAM, {"lr": 0.2, "weight_decay": 0.05, "betas": (0.5, 0.999**2)}),
        ("Adam", abi.ADAM, {"lr": 0.2, "betas": (0.5, 0.999**2)}),
        ("SGD", abi.SGD, {"lr": 0.2}),
        ("RMSprop", abi.ADAPTIVE, {"lr": 0.2}),
        ("Adadelta", abi.UNSCALED, {}),
        ("Adafactor", abi.ADAPTIVE, {"lr": 0.2, "weight_decay": 0.05}),
        ("Muon", abi.ADAPTIVE, {"lr": 0.2, "weight_decay": 0.05}),
    ],
)
def test_each_kind_of_optimizer_gets_its_own_settings_and_only_during_a_step(name, kind, expected):

    optimizer = getattr(torch.optim, name)(
        [nn.Parameter(torch.ones(2, 2))], lr=0.1, weight_decay=0.1
    )
    assert settings_in_step(optimizer) == expected
    assert StepRates([optimizer], is_scaled=True).kind == kind


@pytest.mark.parametrize(
    ("name", "more", "changed"),
    [
        ("adam", {}, "lr betas weight_decay"),
        ("lion", {}, "lr weight_decay"),
        ("prodigy", {"d0": 1e-6}, ""),
    ],
)
def test_optimizers_of_other_packages_are_recognized_by_their_settings(name, more, changed):
    class Optimizer2State(torch.optim.Optimizer):
        __module__ = "bitsandbytes.optim.optimizer"

        def step(self, closure):
            pass

    optimizer = Optimizer2State(
        nn.Linear(1, 1).parameters(),
        {"lr": 0.001, "betas": (0.9, 0.99), "weight_decay": 0.1, **more},
    )
    optimizer.optimizer_name = name
    assert list(settings_in_step(optimizer)) == changed.split()


@pytest.mark.parametrize(
    ("options", "factor"), [({}, 0.5), ({"divide_data": False}, 0.5), ({"scale_lr": False}, 1)]
)
def test_lr_factor_also_applies_to_own_data_but_not_without_scaling(options, factor):
    net = nn.Linear(1, 1, bias=False)
    before = net.weight.item()
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    loader = dpwa.join(
        net,
        optimizer,
        DataLoader(range(9)),
        1,
        name="w1",
        config_file=cluster(2, "lr_factor: 0.5\n"),
        **options,
    )
    next(iter(loader))
    net.weight.sum().backward()
    optimizer.step()
    loader.training.close()
    assert (before - net.weight.item()) / 0.1 == pytest.approx(factor, abs=5e-5)


def test_the_simulator_counts_only_the_workers_that_run():
    def create_worker(worker):
        net = nn.Linear(1, 1)
        worker.scale_lr(torch.optim.AdamW(net.parameters()), ddp_ranks=4)
        return net, lambda: factors.update({worker.progress > 0.5: worker.lr_factor})

    factors = {}
    dpwa.simulate(
        create_worker,
        "sparse",
        duration=20,
        step_time=1,
        points=1,
        outages=[(rank, 12, None) for rank in (1, 2, 3)],
    )
    assert factors == {False: 1, True: 0.5}


@pytest.mark.slow
@pytest.mark.parametrize("method", ["sparse", "ad-psgd"])
@pytest.mark.parametrize(("split", "config"), [(1, None), (1, "lr_factor: 1"), (2, None)])
def test_the_weights_decay_as_in_one_process_whatever_the_factor(method, split, config):
    def create_worker(worker):
        net = nn.ParameterList([torch.ones(4096)])
        optimizer = torch.optim.AdamW(net.parameters(), 0.002, weight_decay=0.02)
        worker.scale_lr(optimizer, ddp_ranks=split)

        def step():
            net[0].grad = torch.randn(4096)
            optimizer.step()

        return net, step

    curves = dpwa.simulate(
        create_worker, method, duration=800 * split / 4, step_time=1, points=1, config=config
    )
    decay = -math.log(curves[method].model[0].mean().item())
    assert decay / (800 * 0.002 * 0.02) == pytest.approx(1, abs=0.2)


@pytest.mark.slow
def test_four_simulated_workers_beat_three_quarters_of_the_steps_of_one_process_with_the_factor_for_a_cautious_rate():
    def loss_after(steps, method, is_scaled=True):
        def create_worker(worker):
            net = nn.Linear(64, 16)
            optimizer = torch.optim.AdamW(net.parameters(), 3e-4)
            if is_scaled:
                worker.scale_lr(optimizer)

            def step():
                optimizer.zero_grad()
                (loss := loss_of(net, 32)).backward()
                optimizer.step()
                return loss

            return net, step

        curves = dpwa.simulate(
            create_worker,
            method,
            duration=steps,
            step_time=1,
            points=1,
            evaluate=lambda net: loss_of(net, 4096),
            config="lr_factor: 4",
        )
        return curves[method].merged.evaluation

    def loss_of(net, samples):
        inputs = torch.randn(samples, 64)
        return (net(inputs) - inputs[:, :16]).square().mean()

    alone = loss_after(600, "alone")
    for method in "sparse", "ad-psgd":
        assert loss_after(200, method) < alone
        assert loss_after(200, method, is_scaled=False) > alone
