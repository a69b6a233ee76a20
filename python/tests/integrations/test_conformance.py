"""One list of checks for the Trainer, Lightning, accelerate and a plain loop.

To run all of it with sparse gossip: DPWA_TEST_METHOD=sparse bash tests/python.sh
python/tests/integrations/test_conformance.py
"""

from dataclasses import replace

import pytest

from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.training import Net, Settings, train
from tests.support.waiting import TIMEOUT
from tests.support.workspace import METHOD

pytestmark = pytest.mark.versions


def in_each_framework(*marks):
    """Runs a test in each framework, with the tests' method and with sparse gossip.

    :param marks: further markers for the three slow cases with the tests' method
    """
    slow, gpu = pytest.mark.slow, pytest.mark.gpu
    trainer, lightning = needs("transformers", "accelerate"), needs("lightning")
    cases = [
        pytest.param("trainer", METHOD, marks=[trainer, slow, gpu, *marks]),
        pytest.param("lightning", METHOD, marks=[lightning, slow, gpu, *marks]),
        pytest.param("accelerate", METHOD, marks=[needs("accelerate"), slow, gpu, *marks]),
        pytest.param("loop", METHOD, marks=needs_pytorch_2_6),
        pytest.param("trainer", "sparse", marks=trainer),
        pytest.param("lightning", "sparse", marks=[lightning, slow]),
        pytest.param("loop", "sparse", marks=[needs_pytorch_2_6, gpu]),
    ]
    return pytest.mark.parametrize(("framework", "method"), cases)


@pytest.fixture
def resume(framework, workspace):
    def resume(before, after):
        dies = Settings(framework, events=[("meet", 20), ("meet", 41), ("kill", 41)])
        programs = [replace(dies, save_at=40)] + [dies] * (before - 1)
        workspace.team(before).run_each(train, *programs, may_die=range(before))
        first = workspace.samples(0)
        results = workspace.team(after).run(train, Settings(framework, resumes=True))

        workspace.assert_complete(results, framework)
        if after == 1:
            # The 320 samples of the checkpoint's own steps are not read again.
            assert sum((workspace.samples(0) - first).values()) <= 2 * 960 - 320

    return resume


@in_each_framework()
def test_workers_with_other_batch_sizes_seeds_and_prefetch_read_every_sample_in_every_epoch(
    workspace, framework
):
    results = workspace.team(2).run_each(
        train,
        Settings(framework, batch=32, loader_workers=1),
        Settings(framework, batch=5, accumulation=3, seed=1),
    )

    workspace.assert_complete(results, framework)
    counted = [sum(workspace.samples(rank).values()) for rank in range(2)]
    assert [share.samples for share in results[0].summary.workers] == counted


@in_each_framework()
def test_a_fast_worker_reads_a_stragglers_remaining_samples(workspace, framework):
    results = workspace.team(2).run_each(train, Settings(framework, follows=5), Settings(framework))

    workspace.assert_complete(results, framework)
    _, fast = results[0].summary.workers
    assert fast.steps > 1.5 * 120


@in_each_framework()
def test_local_datasets_of_any_size_are_read(framework, workspace):
    small, large = (
        Settings(framework, samples=samples, divide_data=False)
        for samples in (range(100), range(100, 960))
    )
    workspace.assert_complete(workspace.team(2).run_each(train, small, large), framework)


@in_each_framework()
def test_the_survivor_reads_a_killed_workers_unread_and_prefetched_samples(framework, workspace):
    dies = Settings(framework, loader_workers=1, events=[("meet", 12), ("kill", 12)])
    survives = Settings(framework, events=[("meet", 12)])
    _, survivor = workspace.team(2).run_each(train, dies, survives, may_die=[0])
    workspace.assert_complete([survivor], framework)


@in_each_framework()
def test_a_worker_that_is_told_to_shut_down_does_not_stop_the_run(workspace, framework):
    team = workspace.team(2)
    team.start(0, train, Settings(framework, events=[("terminate", 5)]))
    team.start(1, train_after_event, Settings(framework))
    # Lightning answers the signal by exiting.
    left = team.result(0, may_die=framework == "lightning")
    team.event.set()

    assert left is None or left.summary.outcome == "left"
    workspace.assert_complete([team.result(1)], framework)


@in_each_framework()
def test_early_stopping_in_one_worker_stops_all(framework, workspace):
    endless = Settings(framework, epochs=10_000)
    first, second = workspace.team(2).run_each(train, endless, replace(endless, stop_at=10))

    ends = [(one.summary.outcome, one.summary.stopped_by) for one in (first, second)]
    assert ends == [("stopped", "w2")] * 2
    assert "stopped early" in str(first.summary)
    assert second.weights == first.weights
    workspace.assert_saved(first.weights, framework)


@in_each_framework()
def test_a_run_resumes_with_fewer_workers(resume):
    resume(before=2, after=1)


@in_each_framework(pytest.mark.gpu_gate)
def test_a_run_resumes_with_more_workers(resume):
    resume(before=2, after=3)


@in_each_framework()
def test_workers_resume_the_run_of_a_single_one(workspace, framework):
    dies = Settings(framework, save_at=120, events=[("kill", 121)])
    workspace.team(1).run(train, dies, may_die=[0])
    results = workspace.team(2).run(train, Settings(framework, resumes=True))

    workspace.assert_complete(results, framework)


def train_after_event(me, settings):
    """Pauses in its third batch until the test sets the event."""
    original = Net._before_batch

    def before_batch(net, numbers):
        original(net, numbers)
        assert net.batches != 3 or me.event.wait(TIMEOUT)

    Net._before_batch = before_batch
    return train(me, settings)
