"""Workers whose data differ are refused, and so are loaders that cannot be divided."""

import contextlib
import os
import re

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, IterableDataset, Subset

import dpwa
from tests.support.clusters import cluster
from tests.support.logs import returns_warnings
from tests.support.scripts import NUMBERS, Positions, begin, step, train_until_both_have_warned
from tests.support.skips import needs_pytorch_2_6
from tests.support.training import RATE
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.versions, needs_pytorch_2_6]


@pytest.mark.parametrize("kind", ["reversed", "sharded", "sharded stream", "unshuffled"])
def test_a_worker_with_another_order_or_split_is_refused(workspace, kind):
    first, second = workspace.team(2).run(join_with_other_data, kind)
    assert first is None
    assert re.search("its data .*os.listdir.*divide_data=False.*--accept-other-data", second)


def test_accepted_data_get_a_warning_and_the_summary_claims_no_coverage(workspace):
    for summary, warnings in workspace.team(2).run(train_with_difference, "order"):
        assert re.search("PeerHasOtherSettings.*its data", warnings)
        assert summary.samples_unread is None
        assert summary.why_coverage_is_unknown == "the workers' data differ"


@pytest.mark.parametrize("place", ["model", "optimizer"])
def test_a_trained_parameter_that_is_not_averaged_is_refused_before_the_first_step(place):
    net, extra = nn.Sequential(nn.Linear(1, 1)), nn.Linear(1, 1)
    optimizer = torch.optim.SGD([*net.parameters(), *extra.parameters()], RATE)
    config = cluster(2, "timeout_ms: 200\nbootstrap: none\n")
    with contextlib.closing(dpwa.Training(net, optimizer, 10, name="w1", config_file=config)):
        if place == "model":
            net.append(extra)
        before = extra.weight.item()
        extra(torch.ones(1)).sum().backward()
        expected = "1.weight, 1.bias. Finish" if place == "model" else "pass Dpwa a list of both"
        with pytest.raises(dpwa.ConfigurationError, match=expected):
            optimizer.step()
    assert extra.weight.item() == before


def test_a_frozen_parameter_with_an_old_gradient_is_not_refused():
    net = nn.Sequential(nn.Linear(1, 1), nn.Linear(1, 1))
    net(torch.ones(1)).sum().backward()
    net[0].requires_grad_(False)
    optimizer = torch.optim.SGD(net.parameters(), RATE)
    config = cluster(2, "timeout_ms: 200\nbootstrap: none\n")
    training = dpwa.Training(net, optimizer, 10, name="w1", config_file=config)
    with contextlib.closing(training):
        training.begin()
        optimizer.zero_grad()
        optimizer.step()
        assert training.steps_taken == 1


def test_frozen_tensors_that_differ_get_a_warning(workspace):
    for _, warnings in workspace.team(2).run(train_with_difference, "frozen"):
        assert "HasOtherFrozenTensors" in warnings


def test_random_augmentation_is_not_reported_as_different_data(workspace):
    for summary, warnings in workspace.team(2).run(train_with_difference, "noise"):
        assert summary.samples_unread == 0
        assert "its data" not in warnings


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


def join_with_other_data(me, kind):
    """w2 joins while w1 trains. Returns the error of a refusal."""

    class Stream(IterableDataset):
        def __iter__(self):
            return iter(subset)

    net, optimizer = begin(me, starts_alone=True)
    subset = Subset(NUMBERS, range(me.rank, 960, 2))
    data = {
        "reversed": NUMBERS[::-1] if me.rank else NUMBERS,
        "sharded": subset,
        "sharded stream": Stream(),
        "unshuffled": NUMBERS,
    }[kind]
    shuffles = kind == "unshuffled" and me.rank == 0
    if me.rank:
        me.event.wait(TIMEOUT)
    loader = dpwa.join(net, optimizer, DataLoader(data, 8, shuffle=shuffles), steps=10**9)
    try:
        with contextlib.closing(loader.training):
            for _, batch in zip(range(3), loader):
                step(net, optimizer, batch)
            me.event.set()
            me.barrier.wait(TIMEOUT)
    except dpwa.ConfigurationError as error:
        me.barrier.wait(TIMEOUT)
        return str(error)
    return None


@returns_warnings
def train_with_difference(me, kind):
    class Augmented(Positions):
        def __getitem__(self, index):
            return {"number": index, "labels": index + torch.rand(()) + os.urandom(1)[0]}

    if kind == "order" and me.rank:
        os.environ["DPWA_RUN_ACCEPT_OTHER_DATA"] = "1"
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
