"""``dpwa.join`` in one process, compared with plain PyTorch."""

import copy
import math
import pickle

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.clusters import cluster
from tests.support.logs import Warnings
from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6


def train(joins, epochs=3, first=0, saved=None, stop_after=None):
    torch.manual_seed(1)
    net = nn.Linear(3, 1)
    optimizer = torch.optim.AdamW(net.parameters(), 1e-3)
    loader = DataLoader(torch.arange(30.0).view(10, 3), 4)
    scheduler = torch.optim.lr_scheduler.OneCycleLR(optimizer, 1e-3, epochs * len(loader))
    if joins:
        loader = dpwa.join(net, optimizer, loader, epochs, scheduler=scheduler)
    for part, state in zip((net, optimizer, scheduler), saved or ()):
        part.load_state_dict(state)
    for _ in range(first, stop_after or epochs):
        for batch in loader:
            optimizer.zero_grad()
            net(batch).square().sum().backward()
            optimizer.step()
            scheduler.step()
    return loader, copy.deepcopy([part.state_dict() for part in (net, optimizer, scheduler)])


def test_a_single_worker_matches_plain_pytorch_also_after_a_resume():
    _, (expected, *_) = train(joins=False)
    with Warnings():
        loader, (whole, *_) = train(joins=True)
        interrupted, saved = train(joins=True, stop_after=1)
        interrupted.training.close()
        resumed, (continued, *_) = train(joins=True, first=1, saved=saved)
    assert loader.training.done
    assert resumed.training.done
    assert loader.training.is_main
    assert torch.equal(expected["weight"], whole["weight"])
    assert torch.equal(expected["weight"], continued["weight"])


def test_evaluations_do_not_count_as_epochs_and_epochs_after_an_early_stop_are_no_ops():
    net = nn.Linear(3, 1)
    optimizer = torch.optim.AdamW(net.parameters())
    scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 1)
    with Warnings():
        loader = dpwa.join(
            net,
            optimizer,
            DataLoader(torch.ones(10, 3), 4),
            3,
            scheduler=scheduler,
            scheduler_interval="epoch",
        )

    def epoch():
        return len([(net(batch).sum().backward(), optimizer.step()) for batch in loader])

    assert (len(list(loader)), epoch()) == (3, 3)
    assert type(pickle.loads(pickle.dumps(scheduler))) is torch.optim.lr_scheduler.StepLR
    loader.finish()
    merged = net.weight.clone()
    assert (epoch(), epoch(), len(list(loader))) == (1, 1, 3)
    assert torch.equal(merged, net.weight)


@pytest.mark.slow
def test_the_adam_lr_factor_ramps_up_and_counts_only_active_workers(exit_stack):
    config = cluster(4, "timeout_ms: 1000\n")
    optimizers = []
    factors = []
    with Warnings():
        for name in "w1", "w2":
            net = nn.Linear(1, 1, bias=False)
            net.weight.grad = torch.zeros(1, 1)
            optimizers.append(torch.optim.Adam(net.parameters(), 1e-3))
            exit_stack.callback(
                dpwa.Training(net, optimizers[-1], math.inf, name=name, config_file=config).close
            )
        optimizers[0].register_step_pre_hook(
            lambda optimizer, *_: factors.append(optimizer.param_groups[0]["lr"] / 1e-3)
        )

        # Without a plan, the ramp ends at step 2,000.
        while len(factors) < 2200 or (factors[-1] < 1.41 and len(factors) < 10**5):
            for optimizer in optimizers:
                optimizer.step()
    assert factors[0] == 1
    assert max(factors[:1000]) < 1.21
    assert max(factors) == pytest.approx(math.sqrt(2), abs=0.005)
