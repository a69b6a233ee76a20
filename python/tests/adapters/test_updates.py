"""The updates of single elements that sparse gossip applies, on the device of the tests."""

import itertools

import pytest
import torch

from dpwa._adapters.shards import Shard
from dpwa._adapters.updates import BATCH_ELEMENTS, MAX_SMALL_ELEMENTS, Update, apply_updates
from dpwa._frameworks.torch_internals import can_copy_each
from tests.support.adapters import DTYPES
from tests.support.devices import DEVICE, GPU

pytestmark = [
    pytest.mark.gpu_gate,
    pytest.mark.skipif(not can_copy_each(), reason="this PyTorch stages only synchronously"),
]


def random_update(tensor, start=0):
    """Returns entries for half of the elements from ``start`` in a random order, and the tensor
    that they must give.
    """
    indices = torch.randperm(tensor.numel() - start)[::2]
    scales, offsets = torch.rand(2, len(indices))
    expected = tensor.flatten().to(torch.promote_types(tensor.dtype, torch.float32), copy=True)
    expected[start + indices] = scales * expected[start + indices] + offsets
    entries = torch.stack([indices.int(), scales.view(torch.int32), offsets.view(torch.int32)], 1)
    return entries, expected.to(tensor.dtype).view(tensor.shape)


@pytest.fixture(autouse=True)
def seed():
    torch.manual_seed(0)


def apply(updates):
    updates = [one._replace(entries=one.entries.to(DEVICE)) for one in updates]
    before = GPU and GPU.synchronizations
    apply_updates(updates)
    assert (GPU and GPU.synchronizations) == before


def assert_equal(expected, tensor):
    """A fused multiplication, or the addition of a difference, may change the last bit."""
    torch.testing.assert_close(tensor.cpu(), expected, rtol=torch.finfo(expected.dtype).eps, atol=0)


def test_tensors_of_any_dtype_and_strides_are_updated_together():
    layouts = [
        lambda x: x,
        lambda x: x.transpose(0, 3),
        lambda x: x.contiguous(memory_format=torch.channels_last),
        lambda x: x[:, ::2],
    ]
    cases = []
    for layout, dtype, start in itertools.product(layouts, DTYPES, (0, 7)):
        tensor = layout((1 + torch.rand(2, 3, 4, 5, dtype=torch.float64)).to(DEVICE, dtype))
        entries, expected = random_update(tensor.cpu(), start)
        cases.append((Update(Shard(tensor, 0, True), start, entries), expected))
    apply([update for update, _ in cases])
    for update, expected in cases:
        assert_equal(expected, update.shard.values)


@pytest.mark.parametrize("dtype", DTYPES)
@pytest.mark.parametrize("start", [0, 17])
def test_each_shard_takes_only_its_own_entries(dtype, start):
    whole = (1 + torch.rand(7, 5, dtype=torch.float64)).to(dtype)
    entries, expected = random_update(whole, start)
    bounds = (0, 3), (3, 6), (6, 7), (7, 7)
    shards = [
        Shard(whole[begin:end].to(DEVICE, copy=True), 5 * begin, True, is_whole=False)
        for begin, end in bounds
    ]
    apply([Update(shard, start, entries) for shard in shards])
    torch.testing.assert_close(
        torch.cat([shard.values for shard in shards]).cpu(),
        expected,
        rtol=0,
        atol=2 * torch.finfo(dtype).eps,
    )


def test_updates_work_in_deterministic_mode_and_leave_it_on(exit_stack):
    tensor = torch.ones(10, device=DEVICE)
    entries, expected = random_update(tensor.cpu())
    exit_stack.callback(torch.use_deterministic_algorithms, False)
    torch.use_deterministic_algorithms(True)
    apply([Update(Shard(tensor, 0, True), 0, entries)])
    assert torch.are_deterministic_algorithms_enabled()
    assert_equal(expected, tensor)


def test_a_small_tensor_keeps_all_of_its_updates_from_one_step():
    tensor = torch.ones(4, device=DEVICE)
    other = torch.ones(4, device=DEVICE)
    entry = torch.tensor([[0.0, 2, 3]]).view(torch.int32)
    places = (tensor, 3), (other, 1), (tensor.detach(), 0)
    apply([Update(Shard(one, 0, True), start, entry) for one, start in places])
    assert (tensor.tolist(), other.tolist()) == ([5, 1, 1, 5], [1, 5, 1, 1])


def test_many_small_tensors_are_copied_a_batch_at_a_time():
    sizes = [MAX_SMALL_ELEMENTS + 1] + [MAX_SMALL_ELEMENTS] * 40
    tensors = [torch.ones(size, device=DEVICE) for size in sizes]
    entry = torch.tensor([[0.0, 2, 3]]).view(torch.int32)
    if GPU:
        torch.cuda.reset_peak_memory_stats()
    apply([Update(Shard(tensor, 0, True), number, entry) for number, tensor in enumerate(tensors)])
    if GPU:
        assert GPU.peak_device_bytes - GPU.device_bytes < 1.1 * 4 * BATCH_ELEMENTS
    for number, tensor in enumerate(tensors):
        assert (tensor[number].item(), tensor.sum().item()) == (5, len(tensor) + 4)
