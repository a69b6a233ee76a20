"""Streams are read fully, and the summary claims only what it has checked."""

import os

import pytest
import torch
from torch.utils.data import DataLoader, IterableDataset

import dpwa
from tests.support.scripts import NUMBERS, Stream, begin, step
from tests.support.skips import needs

pytestmark = [pytest.mark.versions, needs("datasets")]


class Unrepeatable(IterableDataset):
    def __iter__(self):
        return ({"number": int.from_bytes(os.urandom(2))} for _ in range(960))


def test_a_resumed_run_continues_its_stream_without_decoding_it_again(workspace):
    workspace.team(2).run(train_on_stream, ("stateful", 0.7))
    before = workspace.samples().total()
    results = workspace.team(2).run(train_on_stream, ("stateful", 2))

    workspace.assert_read(epochs=1)
    assert [summary.samples_unread for summary, _ in results] == [0, 0]
    assert workspace.samples().total() - before < 0.6 * 960
    assert max(decoded for _, decoded in results) < 960 - 200


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["shuffled", "taken", "processes"])
def test_streams_of_hugging_face_are_read_fully_by_unequal_workers(workspace, kind):
    (summary, _), _ = workspace.team(2).run(train_on_stream, (kind, 2))
    workspace.assert_read(epochs=1)
    assert (summary.samples_read, summary.samples_unread) == (960, 0)


def test_the_summary_claims_no_coverage_of_a_stream_that_does_not_repeat_itself(workspace):
    for summary, _ in workspace.team(2).run(train_on_stream, ("unrepeatable", 2)):
        assert summary.samples_unread is None
        assert "coverage is unknown, because the stream is not the same each time" in str(summary)


def train_on_stream(me, arguments):
    """Resumes, and trains until a progress. Returns the summary and the number of decoded items."""
    import datasets

    kind, until = arguments
    net, optimizer = begin(me, seconds_per_batch=0.005 * (1 + 2 * me.rank))
    files = datasets.Dataset.from_list(
        NUMBERS + NUMBERS[:40] * (kind == "taken")
    ).to_iterable_dataset(num_shards=4)
    data = {
        "stateful": Stream(),
        "unrepeatable": Unrepeatable(),
        "shuffled": files.shuffle(0, buffer_size=50),
        "taken": files.take(960),
        "processes": files,
    }[kind]
    processes = dict(num_workers=2, multiprocessing_context="fork") if kind == "processes" else {}
    if os.path.exists("saved.pt"):
        for part, state in zip((net, optimizer), torch.load("saved.pt")):
            part.load_state_dict(state)
    loader = dpwa.join(net, optimizer, DataLoader(data, 8, **processes), steps=60)
    for batch in loader:
        step(net, optimizer, batch)
        if loader.training.progress > until:
            if me.rank == 0:
                torch.save((net.state_dict(), optimizer.state_dict()), "saved.pt")
            return loader.training.close()
    return loader.finish().summary, getattr(data, "decoded", None)
