"""Of a model's buffers, only running means and variances are averaged."""

import logging
import re

import pytest
import torch
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import Pair, filled, join_late
from tests.support.clusters import cluster
from tests.support.logs import Warnings

pytestmark = pytest.mark.usefixtures("device")


def with_buffers(value, **buffers):
    net = filled(nn.Linear(2, 2), value)
    for name, buffer in buffers.items():
        net.register_buffer(name, buffer)
    return net


def own_normalization():
    net = nn.Module()
    net.register_buffer("running_mean", torch.zeros(2))
    net.running_var = nn.Parameter(torch.ones(2), requires_grad=False)
    return net


NORMALIZATIONS = {
    "BatchNorm": lambda: nn.BatchNorm1d(2, affine=False),
    "SyncBatchNorm": lambda: nn.SyncBatchNorm(2, affine=False),
    "InstanceNorm": lambda: nn.InstanceNorm2d(2, track_running_stats=True),
    "own": own_normalization,
}


def test_masks_memory_banks_and_queues_are_not_averaged(caplog):
    own = ("mask", "bank", "queue", "running_means")
    mine, theirs = (
        with_buffers(v, **{name: torch.full((2,), v) for name in ("running_mean", *own)})
        for v in (1.0, 3.0)
    )
    with caplog.at_level(logging.INFO, "dpwa"), Pair(mine, theirs) as pair:
        pair.average()
        pair.merge()
    assert (mine.weight[0, 0], mine.running_mean[0]) == (2, 2)
    for name in own:
        assert (mine.get_buffer(name)[0], theirs.get_buffer(name)[0]) == (1, 3), name
    assert caplog.messages
    assert [line for line in caplog.messages if "These buffers" in line] == []


def test_a_buffer_is_averaged_if_an_include_pattern_names_it():
    mine, theirs = (
        with_buffers(v, codes=torch.full((2,), v), mask=torch.full((2,), v)) for v in (1.0, 3.0)
    )
    with Warnings() as lines, Pair(mine, theirs, include=["*", "codes"]) as pair:
        pair.average()
    assert (mine.codes[0], mine.mask[0]) == (2, 1)
    assert [line for line in lines if line.startswith("OwnBuffers")] == []


def test_a_buffer_that_is_not_averaged_is_named_once_it_changes():
    mine, theirs = (with_buffers(1.0, alpha=torch.ones(2), bank=torch.ones(2)) for _ in "12")
    with Warnings() as lines, Pair(mine, theirs) as pair:
        pair.average()
        assert lines == []
        mine.bank.fill_(2)
        pair.merge()
    (line,) = lines
    assert re.search(r"^OwnBuffers: .* values: bank\. .*`include`", line)


@pytest.mark.parametrize("create", NORMALIZATIONS.values(), ids=list(NORMALIZATIONS))
def test_every_kind_of_normalization_has_statistics_that_are_averaged(create):
    with DpwaPyTorchAdapter(create(), "w1", cluster(1)) as worker:
        worker.update_send()
        assert worker.status()["elements"] == 4


def test_a_late_worker_copies_the_statistics_and_keeps_its_own_buffers():
    late, trained = (
        with_buffers(v, running_mean=torch.full((2,), v), bank=torch.full((2,), v))
        for v in (1.0, 3.0)
    )
    join_late(trained, late)
    assert (late.weight[0, 0], late.running_mean[0], late.bank[0]) == (3, 3, 1)


def test_infinities_and_nan_of_buffers_do_not_keep_a_model_from_being_averaged():
    mine, theirs = (
        with_buffers(
            v, mask=torch.full((4, 4), -torch.inf).triu(1), unset=torch.full((2,), torch.nan)
        )
        for v in (1.0, 3.0)
    )
    with Pair(mine, theirs) as pair:
        pair.average()
        pair.merge()
    assert (mine.weight[0, 0], theirs.weight[0, 0]) == (2, 2)
    assert mine.mask[0, 1] == -torch.inf


def test_infinite_elements_of_a_parameter_are_preserved_and_the_rest_are_averaged():
    def masked(value):
        net = nn.Module()
        net.bias = nn.Parameter(torch.tensor([value, -torch.inf, value, torch.inf]))
        return net

    mine = masked(1.0)
    theirs = masked(3.0)
    with Pair(mine, theirs) as pair:
        pair.average()
        assert mine.bias.tolist() == [2, -torch.inf, 2, torch.inf]
        pair.merge()
    assert theirs.bias.tolist() == mine.bias.tolist()
