"""Sparse gossip on the device of the tests: updates of single elements, and which tensors travel
when.
"""

import itertools
import types
import unittest

import markers
import torch
from devices import DEVICE, GPU
from test_adapters import cluster, together
from torch import nn

from dpwa._adapters.shards import Shard
from dpwa._adapters.updates import Update, apply_updates
from dpwa.adapters.pytorch import DpwaPyTorchAdapter

pytestmark = markers.gpu_gate

DTYPES = torch.float32, torch.float64, torch.bfloat16, torch.float16
MOST_STEPS = 100_000
SPARSE = "method: sparse\nfinal_model: all\ntransport: tcp\ntimeout_ms: 60000\npolicies: {outlier_filter: false}\n"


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


class Updates(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(0)

    def apply(self, updates):
        updates = [one._replace(entries=one.entries.to(DEVICE)) for one in updates]
        before = GPU and GPU.synchronizations
        apply_updates(updates)
        self.assertEqual(before, GPU and GPU.synchronizations)

    def assert_equal(self, expected, tensor):
        """A fused multiplication, or the addition of a difference, may change the last bit."""
        torch.testing.assert_close(
            tensor.cpu(), expected, rtol=torch.finfo(expected.dtype).eps, atol=0
        )

    def test_tensors_of_any_dtype_and_strides_are_updated_together(self):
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
        self.apply([update for update, _ in cases])
        for update, expected in cases:
            self.assert_equal(expected, update.shard.values)

    def test_each_shard_takes_only_its_own_entries(self):
        for dtype, start in itertools.product(DTYPES, (0, 17)):
            whole = (1 + torch.rand(7, 5, dtype=torch.float64)).to(dtype)
            entries, expected = random_update(whole, start)
            bounds = (0, 3), (3, 6), (6, 7), (7, 7)
            shards = [
                Shard(whole[begin:end].to(DEVICE, copy=True), 5 * begin, True, is_whole=False)
                for begin, end in bounds
            ]
            self.apply([Update(shard, start, entries) for shard in shards])
            torch.testing.assert_close(
                torch.cat([shard.values for shard in shards]).cpu(),
                expected,
                rtol=0,
                atol=2 * torch.finfo(dtype).eps,
            )

    def test_updates_work_in_deterministic_mode_and_leave_it_on(self):
        tensor = torch.ones(10, device=DEVICE)
        entries, expected = random_update(tensor.cpu())
        self.addCleanup(torch.use_deterministic_algorithms, False)
        torch.use_deterministic_algorithms(True)
        self.apply([Update(Shard(tensor, 0, True), 0, entries)])
        self.assertTrue(torch.are_deterministic_algorithms_enabled())
        self.assert_equal(expected, tensor)


class Pairs(unittest.TestCase):
    def join(self, nets, settings=SPARSE, averages=((), ())):
        config = cluster(2, settings)
        self.workers = [
            DpwaPyTorchAdapter(net, f"w{i + 1}", config, ema=ema)
            for i, (net, ema) in enumerate(zip(nets, averages))
        ]
        for worker in self.workers:
            self.addCleanup(worker.close)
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
        self.fail("the updates have not arrived")

    def merge(self):
        return together(*(worker.final_merge for worker in self.workers))

    def test_every_weight_reaches_the_peer_in_every_dtype_and_memory_format(self):
        nets = [
            nn.ParameterList(
                torch.zeros(90, 50, dtype=dtype, device=DEVICE).t() for dtype in DTYPES
            )
            for _ in range(2)
        ]
        signs = (2 * torch.randint(2, (50, 90)) - 1).to(DEVICE)
        self.join(nets)

        # Each worker trains two of the tensors.
        self.train_until(
            lambda: all(torch.equal(one.sign().long(), signs) for net in nets for one in net),
            lambda rank: [one.add_(signs / 64) for one in list(nets[rank])[rank::2]],
        )

        for worker in self.workers:
            decisions = worker.status()["decisions"]
            self.assertEqual(
                ("sparse", DEVICE == "cuda"),
                (decisions["method"], decisions["stagesAsynchronously"]),
            )
        shares = self.merge()[0].summary.workers
        self.assertEqual(*([one.tolist() for one in net] for net in nets))
        self.assertGreater(min(share.bytes_sent for share in shares), 2 * signs.numel())

    def test_statistics_are_averaged_during_training_and_moving_averages_are_those_of_the_saver(
        self,
    ):
        nets = [nn.BatchNorm1d(5000).to(DEVICE) for _ in range(2)]
        averages = [
            types.SimpleNamespace(shadow_params=[torch.zeros_like(one) for one in net.parameters()])
            for net in nets
        ]
        # If the connection opens a few steps late, one worker would copy the other's model, along
        # with its moving average. This test is about the exchanges, so it turns that off.
        self.join(nets, SPARSE + "bootstrap: none\n", averages=[[one] for one in averages])

        def step(rank):
            nets[rank].bias.add_(1 / 64)
            if rank == 1:
                nets[rank].running_var.fill_(3)
                averages[rank].shadow_params[0].add_(2)

        steps = self.train_until(lambda: nets[0].running_var.min() > 2.9, step)

        self.assertLessEqual(nets[0].running_var.max(), 3)
        self.assertEqual(
            [{0}, {2 * steps}], [set(one.shadow_params[0].tolist()) for one in averages]
        )
        # After steps without a connection, the merge would be dense.
        for worker in self.workers * 50:
            worker.step()
        self.merge()
        self.assertEqual([{0}] * 2, [set(one.shadow_params[0].tolist()) for one in averages])

    def test_a_large_model_uses_sparse_gossip_by_default(self):
        nets = [nn.ParameterList([torch.zeros(13_000_000, device=DEVICE)]) for _ in range(2)]
        self.join(nets, settings="")

        self.train_until(lambda: nets[1][0][-1] > 0, lambda rank: nets[rank][0][-1].add_(1 - rank))

        self.assertEqual(
            ["sparse"] * 2, [worker.status()["decisions"]["method"] for worker in self.workers]
        )
