"""A short training for the tests of what happens after its end."""

import torch
from torch import nn

import dpwa
from dpwa._process.identity import current_training
from tests.support.devices import DEVICE
from tests.support.waiting import TIMEOUT


def fit(me, net, rate, steps=200):
    optimizer = torch.optim.SGD(net.parameters(), rate)
    with dpwa.Training(net, optimizer, steps) as training:
        while not training.done:
            if training.steps_taken == 0:
                me.barrier.wait(TIMEOUT)
            net.weight.grad = torch.randn(net.weight.shape).to(DEVICE)
            optimizer.step()
    return training.finish()


def new_net():
    torch.manual_seed(0)
    return nn.Linear(64, 64, bias=False).to(DEVICE)


def weights_of(net):
    return net.weight.detach().to("cpu", copy=True)


def stand_by(training, keeps_model=False):
    # It needs a newer PyTorch than the oldest that collects these tests.
    from dpwa._integrations import standby

    standby.stand_by(training)
    if keeps_model:
        training.finish()


def fit_and_stand_by(me, net):
    fit(me, net, 0.01, steps=20)
    training = current_training()
    stand_by(training)
    stand_by(training, keeps_model=True)
    return training
