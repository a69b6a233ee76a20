"""The state of a worker in a checkpoint, and the model of a late worker."""

from unittest import mock

import pytest
import torch
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import alone, convolutional, join_late
from tests.support.clusters import cluster

pytestmark = pytest.mark.usefixtures("device")


def test_a_worker_resumes_from_its_state_dict():
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as saved:
        for _ in range(3):
            saved.step(0)
        state = saved.state_dict()
        clock = saved.status()["clock"]
        assert clock == 3
        saved.step(0)
        saved.load_state_dict(state)  # a roll-back
        assert saved.status()["clock"] == 4
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as resumed:
        resumed.load_state_dict(state)
        assert resumed.status()["clock"] == clock
        assert resumed.state_dict() == state
    with (
        DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as other,
        pytest.raises(ValueError, match="Cannot resume the run"),
    ):
        other.load_state_dict({"worker": state["worker"][:-1]})


def test_saving_does_not_touch_the_model():
    with alone(nn.Linear(2, 2)) as worker:
        worker.step(0)
        with mock.patch.object(worker.core, "_load") as load:
            worker.state_dict()
        load.assert_not_called()


def test_a_late_worker_copies_a_model():
    nets = convolutional(1), convolutional(2)
    join_late(*nets)
    assert torch.equal(nets[0][0].weight, nets[1][0].weight)
