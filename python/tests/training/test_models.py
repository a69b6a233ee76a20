"""Moving averages, and trainings with several models or optimizers."""

import types

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.scripts import NUMBERS, begin, step
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = needs_pytorch_2_6


@pytest.mark.parametrize("kind", ["module", "list"])
def test_moving_averages_passed_as_ema_are_merged(workspace, kind):
    (first, model), (second, _) = workspace.team(2).run(train_with_average, kind)
    assert second == first
    assert model != first


def test_a_late_worker_continues_the_moving_average_that_it_has_copied(workspace):
    first, late = workspace.team(2).run(copy_average)
    assert late == first


@pytest.mark.parametrize("kind", ["average", "optimizer"])
def test_a_moving_average_or_an_optimizer_that_only_one_worker_has_does_not_split_the_run(
    workspace, kind
):
    first, second = workspace.team(2).run_each(train_unlike_the_peer, kind, None)
    assert second == (first[0], 2)


def test_both_models_of_a_gan_are_merged(workspace):
    first, second = workspace.team(2).run(train_gan)
    assert second == first


def train_with_average(me, kind):
    net, optimizer = begin(me)
    listed = types.SimpleNamespace(shadow_params=[one.detach().clone() for one in net.parameters()])
    module = torch.optim.swa_utils.AveragedModel(net.layer) if kind == "module" else None
    averages = list(module.parameters()) if module else listed.shadow_params
    for batch in dpwa.join(
        net, optimizer, DataLoader(NUMBERS, 8, shuffle=True), 1, ema=module or listed
    ):
        step(net, optimizer, batch)
        for average, parameter in zip(averages, net.parameters()):
            average.data.lerp_(parameter.data, 0.01)
    return averages[0].tolist(), net.layer.weight.tolist()


def copy_average(me):
    """Returns the average after an update that both workers make from the first one's state."""
    net = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    average = torch.optim.swa_utils.AveragedModel(net)
    if me.rank == 1:
        me.barrier.wait(TIMEOUT)
    training = dpwa.Training(net, optimizer, 1000, ema=average)
    training.begin()
    if me.rank == 0:
        for _ in range(50):
            net.bias.data += 0.01
            average.update_parameters(net)
            optimizer.step()
        me.barrier.wait(TIMEOUT)
    average.update_parameters(net)
    me.barrier.wait(TIMEOUT)
    training.close()
    return average.module.bias.item()


def train_unlike_the_peer(me, kind):
    """Returns the final weights, and the number of workers whose steps are in them."""
    net, optimizer = begin(me)
    optimizer = torch.optim.RMSprop(net.parameters(), 0.01) if kind == "optimizer" else optimizer
    average = torch.optim.swa_utils.AveragedModel(net.layer) if kind == "average" else None
    loader = dpwa.join(net, optimizer, DataLoader(NUMBERS, 8, shuffle=True), 1)
    for batch in loader:
        step(net, optimizer, batch)
        if average:
            average.update_parameters(net.layer)
    shares = loader.finish().summary.workers
    return net.layer.weight.tolist(), sum(share.steps > 0 for share in shares)


def train_gan(me):
    critic = nn.Linear(1, 1)
    generator = nn.Linear(1, 1)
    optimizers = [torch.optim.SGD(one.parameters(), 0.01) for one in (generator, critic)]
    loader = dpwa.join(
        [generator, critic],
        optimizers,
        DataLoader(torch.arange(400.0)[:, None] / 400, 4, shuffle=True),
        epochs=1,
    )
    with loader.training:
        me.barrier.wait(TIMEOUT)
        for real in loader:
            for optimizer, sign in zip(reversed(optimizers), (1, -1)):
                optimizer.zero_grad()
                (
                    sign * (critic(generator(torch.randn(4, 1))) - critic(real)).tanh().mean()
                ).backward()
                optimizer.step()
    return [one.tolist() for one in (*critic.parameters(), *generator.parameters())]
