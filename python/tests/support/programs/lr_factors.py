"""Prints the factors of its learning rate with a configuration file of its own, ``own.yaml``."""

import json
import os

import torch
from torch import nn

import dpwa


def factor_of_a_step(**options):
    """Returns how far one step moves a weight, relative to the learning rate."""
    net = nn.Linear(1, 1, bias=False)
    before = net.weight.item()
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    training = dpwa.Training(net, optimizer, steps=9, name="w1", **options)
    net.weight.sum().backward()
    optimizer.step()
    training.close()
    return round((before - net.weight.item()) / 0.1, 3)


if __name__ == "__main__":
    os.environ["DPWA_WORLD_SIZE"] = "2"  # as in the program's own file
    factors = {
        "default": factor_of_a_step(config_file="own.yaml"),
        "scale_lr=False": factor_of_a_step(config_file="own.yaml", scale_lr=False),
    }
    print(json.dumps(factors))
