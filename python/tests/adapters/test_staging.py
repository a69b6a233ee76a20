"""The staging of tensors that the engine cannot read in place.

The tests ask for ranges as the engine does. Tensors of another type or order are staged like those
on a device.
"""

import itertools
import weakref
from unittest import mock

import numpy
import pytest
import torch
from torch import nn

from tests.support.adapters import alone, elements, host

FORMS = {
    "type": lambda values: values.double(),
    "order": lambda values: values.permute(2, 0, 1).contiguous().permute(1, 2, 0),
    "gaps": lambda values: values.repeat_interleave(2, dim=2)[:, :, ::2],
}


@pytest.mark.parametrize("form", FORMS.values(), ids=list(FORMS))
def test_only_the_requested_ranges_are_copied(form):
    values = torch.arange(24.0).view(2, 3, 4)
    net = nn.ParameterList([nn.Parameter(values.clone())])
    with alone(net) as worker:
        for start, end in itertools.combinations(range(25), 2):
            net[0].data = form(values)
            written = (start + end) // 2
            worker.core._load([elements(0, 0, 24)])
            host(worker, 0).fill_(-2)
            worker.core._load([elements(0, start, end)])
            assert host(worker, 0).tolist() == [i if start <= i < end else -2 for i in range(24)]
            host(worker, 0).fill_(-1)
            worker.core._staging.store([elements(0, written, end)])
            assert net[0].flatten().tolist() == [-1 if written <= i < end else i for i in range(24)]


def test_ranges_larger_than_a_pack_arrive_whole():
    net = nn.ParameterList(
        [
            nn.Parameter(torch.arange(15.0).view(3, 5).t()),
            nn.Parameter(torch.arange(6.0).view(2, 3).t()),
        ]
    )
    with alone(net) as worker, mock.patch("dpwa._adapters.staging.PACK_BYTES", 16):
        ranges = [elements(0, 0, 15), elements(1, 0, 6)]
        expected = [(2 * tensor).tolist() for tensor in net]
        worker.core._load(ranges)
        for index in range(2):
            host(worker, index).mul_(2)
        worker.core._staging.store(ranges)
        assert [tensor.tolist() for tensor in net] == expected


def test_a_tensor_has_staging_memory_only_from_its_first_range_until_close():
    net = nn.Linear(3, 4)
    worker = alone(net)
    net.double()
    worker.core._load([elements(0, 0, 1), elements(0, 3, 5)])
    worker.core._staging.store([elements(0, 3, 5)])
    assert set(worker.core._staging._hosts) == {0}

    expected = [net.bias[0].item(), 7, 7, net.bias[3].item()]
    worker.core._load([elements(1, 1, 3)])
    host(worker, 1).fill_(7)
    worker.core._staging.store([elements(1, 1, 3)])
    numpy.testing.assert_allclose(net.bias.tolist(), expected, rtol=1e-6)
    memory = {index: weakref.ref(tensor) for index, tensor in worker.core._staging._hosts.items()}
    worker.close()
    assert {index: tensor() for index, tensor in memory.items()} == {0: None, 1: None}


def test_partial_loads_of_a_large_model_free_the_earlier_copies_and_whole_loads_keep_theirs():
    net = nn.Linear(3, 4)
    with alone(net) as worker, mock.patch("dpwa._adapters.staging.KEPT_BYTES", 16):
        net.double()
        whole = [elements(0, 0, 5), elements(0, 5, 12), elements(1, 0, 4)]
        worker.core._load(whole)
        copies = [weakref.ref(tensor) for tensor in worker.core._staging._hosts.values()]
        worker.core._load(whole)
        assert [copy() is None for copy in copies] == [False, False]

        worker.core._load([elements(0, 2, 4)])
        assert [copy() is None for copy in copies] == [True, True]
        assert host(worker, 0).tolist() == [0, 0, *net.weight.flatten()[2:4].tolist(), *[0] * 8]


def test_a_step_does_not_walk_the_model():
    with alone(nn.Sequential(nn.Linear(2, 2), nn.Linear(2, 2).requires_grad_(False))) as worker:
        for _ in range(256):
            worker.step(0)
        with mock.patch.object(
            nn.Module, "named_modules", autospec=True, side_effect=nn.Module.named_modules
        ) as walk:
            for _ in range(127):
                worker.step(0)
            walk.assert_not_called()
            worker.step(0)
            walk.assert_called()


def test_a_change_of_a_tensor_is_noticed_by_its_next_range():
    def load():
        worker.core._load([elements(0, 0, 4)])
        return worker.core._handle.memory[0].data

    net = nn.Sequential(nn.Sequential(nn.Linear(2, 2)))
    changes = {
        "memory": lambda: setattr(net[0][0].weight, "data", torch.ones(2, 2)),
        "parameter": lambda: setattr(net[0][0], "weight", nn.Parameter(torch.ones(2, 2))),
        "outer module": lambda: net.add_module("0", nn.Sequential(nn.Linear(2, 2))),
    }
    with alone(net) as worker:
        for name, change in changes.items():
            before = load()
            change()
            assert load() == net[0][0].weight.data_ptr(), name
            assert load() != before, name
        before = load()
        net[0][0].weight.data = torch.ones(4, 1)
        assert load() == before
        net[0][0].weight.data = torch.ones(2, 2)
        assert load() == net[0][0].weight.data_ptr()
