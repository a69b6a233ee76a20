"""Small models, and workers for them in the test's own process."""

import ctypes

import torch
from torch import nn

from dpwa._native.staging import Range
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.clusters import DEFAULT, cluster
from tests.support.waiting import together

# A new worker copies the model of a peer that has taken this many steps.
FAR_AHEAD = 100


def convolutional(seed=1, **options):
    torch.manual_seed(seed)
    net = nn.Sequential(
        nn.Conv2d(1, 4, 3), nn.BatchNorm2d(4), nn.ReLU(), nn.Flatten(), nn.Linear(16, 3)
    ).to(**options)
    with torch.no_grad():
        net[1].running_mean.uniform_(-1, 1)
    return net


def filled(net, value):
    with torch.no_grad():
        for parameter in net.parameters():
            parameter.fill_(value)
    return net


def alone(net, **options):
    return DpwaPyTorchAdapter(net, "w1", cluster(1, DEFAULT), **options)


def join_late(trained, late):
    config = cluster(settings=DEFAULT + "fetch_probability: 0\n")
    with DpwaPyTorchAdapter(trained, "w1", config) as first:
        for _ in range(FAR_AHEAD):
            first.step(0)
        with DpwaPyTorchAdapter(late, "w2", config) as second:
            second.update_send()


def train(net, optimizer, step=0, scale=1.0):
    """Makes a step on a batch that depends only on its number."""
    inputs = torch.arange(6.0).add(step).sin().view(2, 3).to(next(net.parameters()).dtype)
    optimizer.zero_grad()
    (net(inputs).square().sum() * scale).backward()
    optimizer.step()
    return 0


class Pair:
    """Two workers with the default method. The first one starts the exchanges."""

    def __init__(self, mine, theirs, adapter=DpwaPyTorchAdapter, **options):
        # On a busy machine, w1 takes many steps while it waits for an exchange. That must not make
        # the weights of w2 stale.
        config = cluster(settings=DEFAULT + "bootstrap: none\n")
        self.w1 = adapter(mine, "w1", config, **options)
        self.w2 = adapter(theirs, "w2", config + "fetch_probability: 0\n", **options)

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.w1.close()
        self.w2.close()

    def average(self, meanwhile=lambda: None):
        """Returns when both have averaged.

        The second worker's step ends after the exchange and after `meanwhile`.
        """
        before = self._exchanges()
        self.w2.update_send()
        self.w1.update_send()
        while (result := self.w1.update_wait(0)).outcome != "averaged":
            assert result.outcome in ("in_progress", "skipped", "no_peer"), result
            if result.outcome != "in_progress":  # the exchange before had not quite ended
                self.w1.update_send()
        while self._exchanges() == before:
            pass
        meanwhile()
        self.w2.update_wait(0)

    def _exchanges(self):
        return self.w2.status()["peers"][0]["exchanges"]

    def merge(self):
        merged = together(
            lambda: self.w1.final_merge().merged, lambda: self.w2.final_merge().merged
        )
        assert merged == [1, 1], merged


def elements(tensor, start, end):
    """Returns a range of float32 elements."""
    return Range(tensor, 4 * start, 4 * (end - start))


def host(worker, tensor):
    """Returns the float32 memory that the engine gets for a tensor."""
    memory = worker.core._handle.memory[tensor]
    return torch.frombuffer(
        (ctypes.c_char * memory.bytes).from_address(memory.data), dtype=torch.float32
    )


DTYPES = torch.float32, torch.float64, torch.bfloat16, torch.float16


def synchronous(settings):
    """Returns settings with which a GPU is staged within each step."""
    return settings.replace("policies: {", "policies: {async_staging: false, ")
