"""The moving average of a worker that receives the run's weights. The engine's answer is mocked."""

from unittest import mock

import pytest
import torch
from torch import nn
from torch.optim.swa_utils import AveragedModel
from torch.utils.data import DataLoader

import dpwa
from dpwa._native import abi
from dpwa._worker.core import WorkerCore
from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6

OWN = 1.0
RECEIVED = 7.0


def receive_weights(_, answer):
    """Returns the weight of the average at the first batch."""
    net = nn.Linear(1, 1, bias=False)
    nn.init.constant_(net.weight, OWN)
    average = AveragedModel(net)
    enter = WorkerCore.enter

    def enter_and_receive(core):
        enter(core)
        nn.init.constant_(net.weight, RECEIVED)
        return answer

    with mock.patch.object(WorkerCore, "enter", enter_and_receive):
        optimizer = torch.optim.SGD(net.parameters(), 0.01)
        loader = dpwa.join(net, optimizer, DataLoader(torch.rand(10, 1)), epochs=1, ema=average)
        next(iter(loader))
    return average.module.weight.item()


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        pytest.param(abi.STALE_AVERAGES, RECEIVED, id="stale"),
        pytest.param(abi.WHOLE_MODEL, OWN, id="current"),
    ],
)
def test_only_a_stale_average_begins_again_from_the_received_weights(workspace, answer, expected):
    team = workspace.team(1, world_size=2, settings="bootstrap: none\n")
    assert team.run(receive_weights, answer) == [expected]
