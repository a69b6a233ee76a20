"""Sparse gossip on the device of the tests: which tensors travel when."""

import types

import pytest
import torch
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import DTYPES
from tests.support.clusters import cluster
from tests.support.devices import DEVICE
from tests.support.waiting import together

pytestmark = pytest.mark.gpu_gate
MOST_STEPS = 100_000
SPARSE = "method: sparse\nfinal_model: all\ntransport: tcp\ntimeout_ms: 60000\npolicies: {outlier_filter: false}\n"


class Pair:
    """Two workers in this process, which take turns."""

    def __init__(self, exit_stack):
        self.exit_stack = exit_stack

    def join(self, nets, settings=SPARSE, averages=((), ())):
        config = cluster(2, settings)
        self.workers = [
            DpwaPyTorchAdapter(net, f"w{i + 1}", config, ema=ema)
            for i, (net, ema) in enumerate(zip(nets, averages))
        ]
        for worker in self.workers:
            self.exit_stack.callback(worker.close)
            worker.update_send()

    @torch.no_grad()
    def train_until(self, condition, step):
        """Lets the workers take turns. Returns the number of steps of each."""
        for steps in range(1, MOST_STEPS):
            for rank, worker in enumerate(self.workers):
                step(rank)
                worker.step()
            if steps % 10 == 0 and condition():
                return steps
        pytest.fail("the updates have not arrived")

    def merge(self):
        return together(*(worker.final_merge for worker in self.workers))


@pytest.fixture
def pair(exit_stack):
    return Pair(exit_stack)


def test_every_weight_reaches_the_peer_in_every_dtype_and_memory_format(pair):
    nets = [
        nn.ParameterList(torch.zeros(90, 50, dtype=dtype, device=DEVICE).t() for dtype in DTYPES)
        for _ in range(2)
    ]
    signs = (2 * torch.randint(2, (50, 90)) - 1).to(DEVICE)
    pair.join(nets)

    # Each worker trains two of the tensors.
    pair.train_until(
        lambda: all(torch.equal(one.sign().long(), signs) for net in nets for one in net),
        lambda rank: [one.add_(signs / 64) for one in list(nets[rank])[rank::2]],
    )

    for worker in pair.workers:
        decisions = worker.status()["decisions"]
        assert decisions["method"] == "sparse"
        assert decisions["stagesAsynchronously"] == (DEVICE == "cuda")
    shares = pair.merge()[0].summary.workers
    first, second = ([one.tolist() for one in net] for net in nets)
    assert first == second
    assert min(share.bytes_sent for share in shares) > 2 * signs.numel()


def test_statistics_are_averaged_during_training_and_moving_averages_are_those_of_the_saver(pair):
    nets = [nn.BatchNorm1d(5000).to(DEVICE) for _ in range(2)]
    averages = [
        types.SimpleNamespace(shadow_params=[torch.zeros_like(one) for one in net.parameters()])
        for net in nets
    ]
    # If the connection opens a few steps late, one worker would copy the other's model, along
    # with its moving average. This test is about the exchanges, so it turns that off.
    pair.join(nets, SPARSE + "bootstrap: none\n", averages=[[one] for one in averages])

    def step(rank):
        nets[rank].bias.add_(1 / 64)
        if rank == 1:
            nets[rank].running_var.fill_(3)
            averages[rank].shadow_params[0].add_(2)

    steps = pair.train_until(lambda: nets[0].running_var.min() > 2.9, step)

    assert nets[0].running_var.max() <= 3
    assert [set(one.shadow_params[0].tolist()) for one in averages] == [{0}, {2 * steps}]
    # After steps without a connection, the merge would be dense.
    for worker in pair.workers * 50:
        worker.step()
    pair.merge()
    assert [set(one.shadow_params[0].tolist()) for one in averages] == [{0}] * 2


def test_a_large_model_uses_sparse_gossip_by_default(pair):
    nets = [nn.ParameterList([torch.zeros(13_000_000, device=DEVICE)]) for _ in range(2)]
    pair.join(nets, settings="")

    pair.train_until(lambda: nets[1][0][-1] > 0, lambda rank: nets[rank][0][-1].add_(1 - rank))

    assert [worker.status()["decisions"]["method"] for worker in pair.workers] == ["sparse"] * 2
