"""Which tensors of a model are averaged."""

import pytest
import torch
from torch import nn

import dpwa
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.clusters import cluster


def count_elements(net, **options):
    with DpwaPyTorchAdapter(net, "w1", cluster(1), **options) as worker:
        worker.update_send()
        return worker.status()["elements"]


def test_selection_handles_tied_frozen_filtered_and_counter_tensors():
    net = nn.ModuleDict(
        {
            "a": nn.Linear(4, 4, bias=False),
            "b": nn.Linear(4, 4, bias=False),
            "norm": nn.BatchNorm1d(3),
        }
    )
    assert count_elements(net) == 16 + 16 + 4 * 3
    assert count_elements(net, include=["a.*"]) == 16
    assert count_elements(net, exclude=["a.*", "b.*"]) == 4 * 3
    assert count_elements(net, exclude="a.*") == 16 + 4 * 3
    net["a"].weight.requires_grad = False
    assert count_elements(net) == 16 + 4 * 3
    assert count_elements(net, include_frozen=True) == 32 + 4 * 3
    net["a"].weight = net["b"].weight
    assert count_elements(net) == 16 + 4 * 3


def test_wrapped_and_compiled_models_have_the_names_of_the_model():
    compiled = nn.Module()  # like the result of torch.compile, which needs PyTorch 2
    compiled._orig_mod = nn.DataParallel(nn.Linear(2, 2))
    assert count_elements(compiled, include=["weight"]) == 4
    assert count_elements([compiled, nn.Linear(2, 2)], include=["0.weight"]) == 4


def test_unsupported_tensors_are_rejected():
    net = nn.Linear(2, 2)
    net.phase = nn.Parameter(torch.zeros(2, dtype=torch.complex64))
    with pytest.raises(ValueError, match="'phase' has elements of type complex64"):
        count_elements(net)
    assert count_elements(net, exclude=["phase"]) == 6
    with pytest.raises(
        dpwa.ConfigurationError,
        match=r"'head.*' matches no tensor of the model. It has: weight, bias",
    ):
        count_elements(nn.Linear(2, 2), exclude=["head.*"])
    overlapping = nn.Module()
    memory = torch.zeros(6)
    overlapping.a = nn.Parameter(memory[:4])
    overlapping.b = nn.Parameter(memory[2:])
    with pytest.raises(ValueError, match="'a' and 'b' overlap"):
        count_elements(overlapping)
