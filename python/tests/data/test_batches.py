"""The batches that a worker gets, and how the summary counts them.

The worker's peer is absent, so all results are exact.
"""

import collections
import itertools

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, IterableDataset

import dpwa
from tests.support.clusters import cluster
from tests.support.logs import Warnings
from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6

READY = list(torch.arange(83).split(4))


class Loop:
    """The training loop of a worker whose peer is absent."""

    def __init__(self, exit_stack):
        self.exit_stack = exit_stack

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
        self.exit_stack.callback(loader.training.close)
        return loader

    def train(self, batches, accumulation=1):
        trained = []
        with Warnings():
            for batch in batches:
                trained.append(batch.tolist())
                if len(trained) % accumulation == 0:
                    self.optimizer.step()
        return trained


@pytest.fixture
def loop(exit_stack):
    return Loop(exit_stack)


def test_a_stream_that_repeats_its_batches_is_refused(loop):
    class Stream(IterableDataset):
        def __init__(self, repeats):
            self.repeats = repeats

        def __iter__(self):
            for batch in READY[:-1]:
                yield from batch.repeat(self.repeats)

    with pytest.raises(dpwa.ConfigurationError, match="repeats its batches"):
        next(iter(loop.join(DataLoader(Stream(repeats=3), 4))))
    assert len(next(iter(loop.join(DataLoader(Stream(repeats=1), 4))))) == 4


@pytest.mark.parametrize(
    ("whole", "bad", "expected"),
    [(DataLoader(range(80), 4), 9, (8, "samples")), (DataLoader(READY, None), 82, (2, "batches"))],
)
def test_a_batch_that_is_always_skipped_is_unread_and_the_run_ends(loop, whole, bad, expected):
    loader = loop.join(whole, epochs=2)
    loop.train(batch for _ in range(2) for batch in loader if bad not in batch)
    summary = loader.training.summary
    assert (summary.outcome, loader.training.progress, summary.samples_unread, summary.unit) == (
        "completed",
        1,
        *expected,
    )


def test_batches_that_a_resumed_script_passes_over_come_again(loop):
    loader = loop.join(DataLoader(range(100)), steps_done=15)
    trained = loop.train(itertools.islice(loader, 15, None))
    assert {number for (number,) in trained} == set(range(30, 100))
    assert loader.training.summary.samples_unread == 0


def test_batches_that_are_read_ahead_count_once_they_reach_a_step(loop):
    def in_pairs_at_first(batches):
        for _ in range(5):
            yield from [next(batches), next(batches)]
        yield from batches

    loader = loop.join(DataLoader(range(40)))
    assert len(loop.train(in_pairs_at_first(iter(loader)))) == 40
    assert loader.training.summary.samples_unread == 0


def prefetched(batches, count):
    waiting = collections.deque()
    for batch in batches:
        waiting.append(batch)
        if len(waiting) > count:
            yield waiting.popleft()
    yield from waiting


@pytest.mark.parametrize(
    ("ahead", "epochs", "accumulation"), [(1, 1, 1), (1, 3, 1), (2, 3, 1), (1, 3, 2), (2, 3, 2)]
)
def test_the_run_ends_only_after_the_steps_of_prefetched_batches(loop, ahead, epochs, accumulation):
    loader = loop.join(DataLoader(range(80), 4), epochs, accumulation=accumulation)
    batches = (batch for _ in range(epochs) for batch in prefetched(loader, ahead))
    in_run = itertools.takewhile(lambda _: not loader.training.done, batches)

    trained = collections.Counter(sum(loop.train(in_run, accumulation), []))

    assert trained == dict.fromkeys(range(80), epochs)
    assert loader.training.summary.samples_unread == 0


@pytest.mark.parametrize(
    ("whole", "accumulation"),
    [(DataLoader(READY, None), 1), (DataLoader(range(83), batch_sampler=READY), 2)],
)
def test_no_full_batch_follows_the_short_one_in_a_pass(loop, whole, accumulation):
    loader = loop.join(whole, epochs=3, accumulation=accumulation)
    passes = [loop.train(loader, accumulation) for _ in range(3)]
    assert passes == [sorted(batches, key=len, reverse=True) for batches in passes]
    assert min(sum(passes, []).count(batch.tolist()) for batch in READY) >= 3
    assert "Batches: 63 of 63 read" in str(loader.training.summary)


@pytest.mark.parametrize("own", [20, 21])
def test_a_sampler_has_the_length_that_the_run_has_agreed_on(own):
    from dpwa._data.orders import SamplerOrder
    from dpwa._worker.core import Drawn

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
    assert SamplerOrder(sampler, sampler, None).look_up(drawn) == [[19], [0], [5]]


def test_prefetching_is_limited_only_where_peers_can_take_over_batches():
    from dpwa._data import divide

    whole = DataLoader(range(100), num_workers=2, prefetch_factor=256)
    loaders = [
        divide(whole, dpwa.WorkerInfo(0, size, 0), divide_data=divides)
        for size, divides in ((2, None), (1, None), (2, False))
    ]
    assert [loader.prefetch_factor for loader in (*loaders, whole)] == [4, 256, 256, 256]
