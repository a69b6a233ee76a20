"""How the data of other people's scripts are divided between the workers."""

import itertools
import random
import re

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, IterableDataset, Sampler

import dpwa
from tests.support.clusters import DEFAULT, cluster, free_ports
from tests.support.logs import Warnings, returns_warnings
from tests.support.scripts import NUMBERS, begin, step, train_until_both_have_warned
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = needs_pytorch_2_6


class Repeating(Sampler):
    """As TRL's GRPOTrainer has it: each prompt twice in a batch, and each batch four times."""

    def __len__(self):
        return 8 * 960

    def __iter__(self):
        return iter(
            torch.randperm(960).view(-1, 4).repeat_interleave(2, 1).repeat(1, 4).flatten().tolist()
        )


class Shuffled(IterableDataset):
    def __iter__(self):
        return iter(random.sample(range(100), 100))


@pytest.mark.parametrize("accumulation", [4, 2])
def test_repeated_batches_stay_together_and_workers_get_different_ones(workspace, accumulation):
    results = workspace.team(2).run(train_on_repeats, accumulation)
    read = {number for batches in results for batch in batches[::4] for number in batch}
    assert read == set(range(960))
    for batches in results:
        assert batches[::4][: len(batches) // 4] == batches[3::4]
        assert all(batch[::2] == batch[1::2] for batch in batches)


@pytest.mark.parametrize(
    "loader", [DataLoader(Shuffled(), None), DataLoader(range(100), None, sampler=Shuffled())]
)
def test_streams_that_shuffle_and_samplers_without_a_length_are_sharded(loader):
    # It needs PyTorch 2, unlike the modules that the wheel is tested with.
    from dpwa._data import divide

    shares = []
    for rank in range(2):
        random.seed(rank)
        shares.append(list(divide(loader, dpwa.WorkerInfo(rank, 2, 0))))
    assert sorted(shares[0] + shares[1]) == list(range(100))
    assert len(list(loader)) == 100


@pytest.mark.parametrize("is_compiled", [False, True])
def test_workers_that_read_the_same_batches_get_a_warning(workspace, is_compiled):
    for _, warnings in workspace.team(2).run(train_without_dividing, is_compiled):
        assert re.search(r"TrainsOnSameBatches: .*\bw\d", warnings)


@pytest.mark.parametrize(("skipped", "expected"), [(2, 0), (30, 1)])
def test_skipping_batches_before_the_first_step_warns_but_prefetching_does_not(skipped, expected):
    net = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    loader = dpwa.join(net, optimizer, DataLoader(torch.ones(100, 1)), epochs=1)
    with Warnings() as lines, loader.training:
        for _ in itertools.islice(loader, skipped, None):
            optimizer.step()
    assert sum("Do not skip batches after a resume" in line for line in lines) == expected


def test_a_loop_over_the_unsharded_loader_is_rejected_at_its_first_step():
    net = nn.Linear(1, 1)
    loader = DataLoader(torch.ones(8, 1))
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    config = cluster(2, "timeout_ms: 200\n")
    training = dpwa.join(net, optimizer, loader, epochs=1, name="w1", config_file=config).training
    with pytest.raises(RuntimeError, match="no batch has come from Dpwa's loader"), training:
        optimizer.step()


def test_workers_draw_different_numbers_after_they_have_loaded_one_checkpoint(workspace):
    first, second = workspace.team(2).run_each(resume_and_draw, *free_ports(2))
    assert second != first


def train_on_repeats(me, accumulation):
    net, optimizer = begin(me)
    batches = []
    for batch in dpwa.join(
        net, optimizer, DataLoader(NUMBERS, 8, sampler=Repeating()), 1, accumulation=accumulation
    ):
        batches.append(batch["number"].tolist())
        net(**batch)["loss"].backward()
        if len(batches) % accumulation == 0:
            optimizer.step()
            optimizer.zero_grad()
    return batches


@returns_warnings
def train_without_dividing(me, is_compiled):
    torch.manual_seed(1)
    net = nn.Sequential(nn.Linear(1, 1))
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    forward = torch.compile(net, backend="eager") if is_compiled else net

    def train_step():
        optimizer.zero_grad()
        forward(torch.tensor([training.steps_taken + 1.0]).sin()).square().sum().backward()
        if training.steps_taken == 0:
            me.barrier.wait(TIMEOUT)
        optimizer.step()

    with dpwa.Training(net, optimizer, 10**9) as training:
        train_until_both_have_warned(me, training, train_step)


def resume_and_draw(me, port):
    net, optimizer = begin(me, starts_alone=True)
    training = dpwa.Training(
        net, optimizer, 100, name="w1", config_file=cluster(1, DEFAULT, [port])
    )
    step(net, optimizer, {"number": torch.arange(4)})
    saved = optimizer.state_dict()
    training.close()
    net, optimizer = begin(me)
    optimizer.load_state_dict(saved)
    with dpwa.Training(net, optimizer, 100) as training:
        training.begin()
        return torch.rand(4).tolist(), random.random()
