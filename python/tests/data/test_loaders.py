"""Huge, lazy and failing loaders, in a worker whose peer never comes."""

import contextlib
import itertools
import tracemalloc

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, IterableDataset, RandomSampler

import dpwa
from tests.support.clusters import cluster
from tests.support.logs import Warnings
from tests.support.scripts import NUMBERS, Positions, Stream
from tests.support.skips import needs_pytorch_2_6
from tests.support.training import RATE

pytestmark = [pytest.mark.versions, needs_pytorch_2_6]


class LoneWorker:
    """A worker whose peer never comes."""

    def __init__(self, exit_stack):
        self.exit_stack = exit_stack

    @contextlib.contextmanager
    def joined(self, loader, **options):
        """A worker whose peer never comes.

        Unlike a single worker, it lets the engine choose its samples.
        """
        net = nn.Linear(1, 1)
        self.optimizer = torch.optim.SGD(net.parameters(), RATE)
        with Warnings():
            loader = dpwa.join(
                net,
                self.optimizer,
                loader,
                name="w1",
                config_file=cluster(2, "timeout_ms: 200\n"),
                **options,
            )
            with contextlib.closing(loader.training):
                yield loader

    def first_batch(self, loader):
        """Returns the first batch, and the most bytes that Python had allocated until then."""
        with self.joined(DataLoader(range(8)), epochs=1) as joined:
            next(iter(joined))  # imports modules
        tracemalloc.start()
        self.exit_stack.callback(tracemalloc.stop)
        tracemalloc.reset_peak()
        with self.joined(loader, epochs=2) as joined:
            return next(iter(joined)), tracemalloc.get_traced_memory()[1]

    def read_all(self, stream, **options):
        """Returns the numbers of an epoch, and enters the loop again after a failed read."""
        numbers = []
        with self.joined(DataLoader(stream, 8, **options), epochs=1) as loader:
            while not loader.training.done:
                with contextlib.suppress(ConnectionError):
                    for batch in loader:
                        numbers += batch["number"].tolist()
                        self.optimizer.step()
        return set(numbers)


@pytest.fixture
def worker(exit_stack):
    return LoneWorker(exit_stack)


@pytest.mark.parametrize("replacement", [False, True])
def test_five_billion_samples_need_a_few_pages_and_do_not_wrap_around(worker, replacement):
    data = Positions(5 * 10**9)
    batch, peak = worker.first_batch(
        DataLoader(data, 256, sampler=RandomSampler(data, replacement))
    )
    assert len(set(batch.tolist())) == 256
    assert batch.max() > 2**32
    assert peak < 4e6


def test_epochs_after_an_early_stop_need_no_memory_either(worker):
    with worker.joined(DataLoader(Positions(2**50), 4, shuffle=True), epochs=2) as loader:
        loader.stop()
        assert len(next(iter(loader))) == 4


def test_a_lazy_sampler_stays_lazy(worker):
    class Backwards(Positions):
        def __iter__(self):
            return iter(range(self.count - 1, -1, -1))

    batch, peak = worker.first_batch(DataLoader(Positions(10**10), 4, sampler=Backwards(10**10)))
    assert batch.tolist() == [10**10 - 1 - offset for offset in range(4)]
    assert peak < 4e6


def test_a_read_that_fails_is_not_the_end_of_a_stream(worker):
    class Flaky(IterableDataset):
        def __iter__(self):
            for item in NUMBERS:
                if item["number"] == 100 and failures:
                    raise failures.pop()
                yield item

    failures = [ConnectionError()]
    assert worker.read_all(Flaky()) == set(range(960))


@pytest.mark.parametrize("peeked", [0, 3, 960])
def test_a_peeked_stream_is_read_from_the_start_and_rewound(worker, peeked):
    stream = Stream()
    list(itertools.islice(stream, peeked))
    assert worker.read_all(stream) == set(range(960))
    assert list(stream) == NUMBERS


def test_a_collate_function_may_modify_its_items_although_the_last_batch_repeats_some(worker):
    class Short(IterableDataset):
        def __iter__(self):
            return ({"number": number} for number in range(21))

    numbers = worker.read_all(
        Short(),
        collate_fn=lambda items: {"number": torch.tensor([item.pop("number") for item in items])},
    )
    assert numbers == set(range(21))


def test_a_resume_without_a_few_samples_keeps_the_epochs_that_are_done(worker):
    with worker.joined(DataLoader(range(800), 8, shuffle=True), epochs=3) as loader:
        for _ in itertools.chain(loader, loader, itertools.islice(loader, 5)):
            worker.optimizer.step()
        saved = worker.optimizer.state_dict()
    with worker.joined(DataLoader(range(792), 8, shuffle=True), epochs=3) as loader:
        worker.optimizer.load_state_dict(saved)
        assert loader.training.epoch == 2
