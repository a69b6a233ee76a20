"""The batches that a worker gets, and how the summary counts them.

The worker's peer is absent, so all results are exact.
"""

import itertools
import unittest

import torch
from teams import needs
from test_adapters import Warnings, cluster
from torch import nn
from torch.utils.data import DataLoader, IterableDataset

import dpwa

READY = list(torch.arange(83).split(4))


@needs()
class Batches(unittest.TestCase):
    def join(self, loader, epochs=1, **options):
        net = nn.Linear(1, 1)
        self.optimizer = torch.optim.SGD(net.parameters(), 0.1)
        loader = dpwa.join(
            net,
            self.optimizer,
            loader,
            epochs,
            name="w1",
            config_file=cluster(2, "timeout_ms: 100\n"),
            **options,
        )
        self.addCleanup(loader.training.close)
        return loader

    def test_a_stream_that_repeats_its_batches_is_refused(self):
        class Stream(IterableDataset):
            def __init__(self, repeats):
                self.repeats = repeats

            def __iter__(self):
                for batch in READY[:-1]:
                    yield from batch.repeat(self.repeats)

        with self.assertRaisesRegex(dpwa.ConfigurationError, "repeats its batches"):
            next(iter(self.join(DataLoader(Stream(repeats=3), 4))))
        self.assertEqual(4, len(next(iter(self.join(DataLoader(Stream(repeats=1), 4))))))

    def train(self, batches, accumulation=1):
        trained = []
        with Warnings():
            for batch in batches:
                trained.append(batch.tolist())
                if len(trained) % accumulation == 0:
                    self.optimizer.step()
        return trained

    def test_a_batch_that_is_always_skipped_is_unread_and_the_run_ends(self):
        for whole, bad, expected in (
            (DataLoader(range(80), 4), 9, (8, "samples")),
            (DataLoader(READY, None), 82, (2, "batches")),
        ):
            loader = self.join(whole, epochs=2)
            self.train(batch for _ in range(2) for batch in loader if bad not in batch)
            summary = loader.training.summary
            self.assertEqual(
                ("completed", 1, *expected),
                (summary.outcome, loader.training.progress, summary.samples_unread, summary.unit),
            )

    def test_batches_that_a_resumed_script_passes_over_come_again(self):
        loader = self.join(DataLoader(range(100)), steps_done=15)
        trained = self.train(itertools.islice(loader, 15, None))
        self.assertEqual(
            (set(range(30, 100)), 0),
            ({number for (number,) in trained}, loader.training.summary.samples_unread),
        )

    def test_batches_that_are_read_ahead_count_once_they_reach_a_step(self):
        def in_pairs_at_first(batches):
            for _ in range(5):
                yield from [next(batches), next(batches)]
            yield from batches

        loader = self.join(DataLoader(range(40)))
        self.assertEqual(
            (40, 0),
            (
                len(self.train(in_pairs_at_first(iter(loader)))),
                loader.training.summary.samples_unread,
            ),
        )

    def test_no_full_batch_follows_the_short_one_in_a_pass(self):
        for whole, accumulation in (
            (DataLoader(READY, None), 1),
            (DataLoader(range(83), batch_sampler=READY), 2),
        ):
            loader = self.join(whole, epochs=3, accumulation=accumulation)
            passes = [self.train(loader, accumulation) for _ in range(3)]
            self.assertEqual([sorted(batches, key=len, reverse=True) for batches in passes], passes)
            self.assertGreaterEqual(
                min(sum(passes, []).count(batch.tolist()) for batch in READY), 3
            )
            self.assertIn("Batches: 63 of 63 read", str(loader.training.summary))

    def test_a_sampler_has_the_length_that_the_run_has_agreed_on(self):
        from dpwa._data.orders import SamplerOrder
        from dpwa._worker.core import Drawn

        for own in 20, 21:
            sampler = [[number] for number in range(own)]
            drawn = Drawn(
                [19, 20, 45],
                seed=0,
                first_batch=1,
                fresh=3,
                shard=0,
                shards=1,
                shard_length=20,
                first_unread=0,
            )
            self.assertEqual([[19], [0], [5]], SamplerOrder(sampler, sampler, None).look_up(drawn))

    def test_prefetching_is_limited_only_where_peers_can_take_over_batches(self):
        from dpwa._data import divide

        whole = DataLoader(range(100), num_workers=2, prefetch_factor=256)
        loaders = [
            divide(whole, dpwa.WorkerInfo(0, size, 0), divide_data=divides)
            for size, divides in ((2, None), (1, None), (2, False))
        ]
        self.assertEqual(
            [4, 256, 256, 256], [loader.prefetch_factor for loader in (*loaders, whole)]
        )
