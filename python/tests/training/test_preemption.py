"""A preempted loop passes its unsent updates on when it closes.

OutageTests.cs tests the engine's part.
"""

import signal
import time

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = needs_pytorch_2_6

SAMPLES = 1200
PREEMPTED_AT = 71

# The samples are scattered over all blocks, so some updates always wait for their visit.
WEIGHTS = 40_000
WEIGHT_OF = torch.arange(SAMPLES) * 997 % WEIGHTS


def train(me, is_preempted):
    """Each sample trains one weight.

    Returns the last samples of a preempted worker, or else those in the final model.
    """
    signal.signal(signal.SIGTERM, lambda *_: None)
    model = nn.Embedding.from_pretrained(torch.ones(WEIGHTS, 1), freeze=False)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)
    loader = dpwa.join(model, optimizer, DataLoader(range(SAMPLES), batch_size=4), epochs=1)
    me.barrier.wait(TIMEOUT)
    trained = []
    for step, samples in enumerate(loader):
        time.sleep(0.01)
        optimizer.zero_grad()
        model(WEIGHT_OF[samples]).sum().backward()
        optimizer.step()
        trained += samples.tolist()
        if step != PREEMPTED_AT:
            continue
        if is_preempted:
            signal.raise_signal(signal.SIGTERM)
            loader.training.close()
            me.event.set()
            return trained[-16:]
        me.event.wait(TIMEOUT)
    loader.finish()
    return [sample for sample in range(SAMPLES) if model.weight[WEIGHT_OF[sample]] < 1]


@pytest.fixture
def method():
    return "sparse"


def test_closing_after_sigterm_passes_the_last_updates_on(workspace):
    team = workspace.team(2)
    team.start(0, train, False)
    team.start(1, train, True)

    last = set(team.result(1))
    assert last.intersection(team.result(0)) == last
