"""Workers whose data differ are reported, and loaders that cannot be divided are rejected."""

import os

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.clusters import cluster
from tests.support.logs import returns_warnings
from tests.support.scripts import NUMBERS, Positions, begin, step, train_until_both_have_warned
from tests.support.skips import needs_pytorch_2_6
from tests.support.training import RATE

pytestmark = [pytest.mark.versions, needs_pytorch_2_6]


def test_files_in_another_order_are_reported_and_the_summary_claims_no_coverage(workspace):
    for summary, warnings in workspace.team(2).run(train_with_difference, "order"):
        assert "DividesOtherData" in warnings
        assert summary.samples_unread is None
        assert summary.why_coverage_is_unknown == "the workers' data differ"


def test_frozen_tensors_that_differ_get_a_warning(workspace):
    for _, warnings in workspace.team(2).run(train_with_difference, "frozen"):
        assert "HasOtherFrozenTensors" in warnings


def test_random_augmentation_is_not_reported_as_different_data(workspace):
    for summary, warnings in workspace.team(2).run(train_with_difference, "noise"):
        assert summary.samples_unread == 0
        assert "DividesOtherData" not in warnings


class Warm(DataLoader):
    def __init__(self, data):
        super().__init__(data)
        self.running = super().__iter__()


class Bypassing(DataLoader):
    def __iter__(self):
        return iter(self.dataset)


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        pytest.param(Warm, "keeps an iterator", id="warm"),
        pytest.param(Bypassing, "do not come from Dpwa's sampler", id="bypassing"),
        pytest.param(list, "not a torch.utils.data.DataLoader", id="list"),
    ],
)
def test_a_loader_that_cannot_be_sharded_is_rejected_before_the_first_step(kind, message):
    def read_first_batch(loader):
        net = nn.Linear(1, 1)
        optimizer = torch.optim.SGD(net.parameters(), RATE)
        config = cluster(2, "timeout_ms: 200\n")
        batches = dpwa.join(net, optimizer, loader, epochs=1, name="w1", config_file=config)
        with batches.training:
            next(iter(batches))

    with pytest.raises(TypeError, match=message):
        read_first_batch(kind(range(8)))


@returns_warnings
def train_with_difference(me, kind):
    class Augmented(Positions):
        def __getitem__(self, index):
            return {"number": index, "labels": index + torch.rand(()) + os.urandom(1)[0]}

    net, optimizer = begin(me)
    net.projection = nn.Parameter(
        torch.full((4,), float(kind == "frozen" and me.rank)), requires_grad=False
    )
    if kind == "noise":
        data = Augmented(960)
    elif kind == "order" and me.rank:
        data = NUMBERS[::-1]
    else:
        data = NUMBERS
    loader = dpwa.join(
        net, optimizer, DataLoader(data, 8, shuffle=True), steps=60 if kind == "noise" else 10**9
    )
    with loader.training as training:
        batches = iter(loader)
        train_until_both_have_warned(me, training, lambda: step(net, optimizer, next(batches)))
    return training.summary
