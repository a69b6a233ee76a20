"""The views with which asynchronous staging reads a range of a tensor, or adds to it."""

import itertools

import pytest
import torch

from dpwa._adapters.shards import Shard
from dpwa._adapters.views import DeviceBuffer
from dpwa._native.abi import ADD, READ
from dpwa._native.staging import Range
from tests.support.devices import DEVICE

pytestmark = pytest.mark.gpu_gate

LAYOUTS = {
    "contiguous": lambda x: x.view(3, 2, 2, 2),
    "channels last": lambda x: x.view(3, 2, 2, 2).contiguous(memory_format=torch.channels_last),
    "transposed": lambda x: x.view(4, 6).t(),
    "with gaps": lambda x: x.repeat(2)[::2],
}


def check_range(tensor, start, end):
    """Reads a range, and adds it to itself. Returns the number of views for each."""
    before = tensor.flatten().cpu().clone()
    buffer = DeviceBuffer(torch.zeros(4 * (1 + len(before)), dtype=torch.uint8, device=DEVICE))
    shard = Shard(tensor, 0, True)
    part = Range(0, 4 * start, 4 * (end - start), READ, offset=4)
    for live, packed in buffer.pairs(part, shard):
        packed.copy_(live)
    read = buffer.memory.view(torch.float32)[1 : 1 + end - start]
    assert torch.equal(read.cpu(), before[start:end])

    pairs = list(buffer.pairs(part._replace(action=ADD), shard))
    for live, packed in pairs:
        live.add_(packed)
    before[start:end] *= 2
    assert torch.equal(tensor.flatten().cpu(), before)
    return len(pairs)


@pytest.mark.parametrize("layout", LAYOUTS.values(), ids=list(LAYOUTS))
def test_a_range_of_at_least_a_row_takes_one_pair_of_views_in_any_layout(layout):
    for start, end in itertools.combinations([0, 3, 4, 8, 13, 16, 23, 24], 2):
        pairs = check_range(layout(torch.arange(1.0, 25, device=DEVICE)), start, end)
        assert pairs == 1 or end - start < 8


def test_a_short_range_in_long_rows_takes_exact_views():
    tensor = torch.arange(200.0, device=DEVICE).view(100, 2).t()
    assert check_range(tensor, 95, 105) == 2
