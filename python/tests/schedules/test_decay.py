"""Moving averages keep their time constants on several workers."""

import copy
import pickle

import torch
from torch import nn
from torch.optim.swa_utils import AveragedModel
from torch.utils.data import DataLoader

import dpwa
from dpwa._schedules.decay import MAX_REPEATS, RepeatedUpdate
from tests.support.logs import Warnings
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = needs_pytorch_2_6


def keep_averages(me):
    """Returns by how many steps the count of a moving average lags the recipe, and the count of one
    that is updated rarely.
    """
    net = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    often = AveragedModel(net)
    rarely = AveragedModel(net)
    loader = dpwa.join(
        net, optimizer, DataLoader(torch.rand(200, 1)), epochs=1, ema=[often, rarely]
    )
    lags = set()
    for step, batch in enumerate(loader):
        if step < 60:
            me.barrier.wait(TIMEOUT)
        net(batch).sum().backward()
        optimizer.step()
        often.update_parameters(net)
        if step in (10, 20):
            rarely.update_parameters(net)
            copies = copy.deepcopy(often), pickle.loads(pickle.dumps(often))
            copies[0].update_parameters(net)
            assert copies[0].n_averaged - 1 == copies[1].n_averaged == often.n_averaged
        if not loader.training.done:
            lags.add(round(200 * loader.training.progress) - int(often.n_averaged))
    loader.finish()
    return max(lags), int(rarely.n_averaged), "update_parameters" in vars(often)


class Shadow:
    """Counts the updates of its first parameter.

    Like the EMAModel of diffusers, it takes the parameters as an iterable.
    """

    def __init__(self, net):
        self.shadow_params = [one.detach().clone() for one in net.parameters()]
        self.updates = 0

    def step(self, parameters):
        self.updates += bool(list(parameters))


def pause_until_the_end(me):
    """Rank 0 pauses after ten steps, until its peer has read all samples.

    Returns the updates of the average.
    """
    net = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    average = Shadow(net)
    loader = dpwa.join(
        net, optimizer, DataLoader(torch.rand(100, 1)), epochs=1, ema=average, method="sparse"
    )
    merge = loader.training.worker.final_merge

    def announce_and_merge(**options):
        me.event.set()
        return merge(**options)

    loader.training.worker.final_merge = announce_and_merge
    for step, batch in enumerate(loader):
        if step < 10:
            me.barrier.wait(TIMEOUT)
        elif me.rank == 0:
            assert me.event.wait(TIMEOUT)
        net(batch).sum().backward()
        optimizer.step()
        average.step(net.parameters())
    loader.finish()
    return average.updates


def test_the_average_of_a_saver_that_has_paused_catches_up(workspace):
    updates, _ = workspace.team(2, settings="bootstrap: none\n").run(pause_until_the_end)
    assert updates > 70


def test_a_moving_average_takes_an_update_for_each_step_of_the_recipe(workspace):
    for lag, rare_updates, is_patched in workspace.team(2, settings="bootstrap: none\n").run(
        keep_averages
    ):
        assert lag <= 3
        assert rare_updates == 2
        assert not is_patched


def test_an_average_makes_up_for_only_a_part_of_a_long_pause_and_says_so():
    net = nn.Linear(1, 1)
    average = Shadow(net)
    own_and_recipe_steps = iter([(1, 1), (2, 1001)])
    RepeatedUpdate(average, "step", lambda: next(own_and_recipe_steps), minimum=1)
    average.step(net.parameters())

    with Warnings() as warnings:
        average.step(net.parameters())

    assert average.updates == 1 + MAX_REPEATS
    (warning,) = warnings
    assert "advanced by 1000 steps" in warning
