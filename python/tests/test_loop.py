"""One run of several plain loops: their samples, its end, and the saving of its model."""

import os
import signal
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import pytest
import torch
from torch.utils.data import DataLoader, DistributedSampler

import dpwa
from tests.support.logs import Warnings
from tests.support.skips import needs_pytorch_2_6
from tests.support.training import Net, Settings, train
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.versions, needs_pytorch_2_6]


def test_the_shard_of_a_late_worker_is_read(workspace):
    team = workspace.team(2)
    team.start(0, train, Settings(starts_alone=True, events=[("meet", 150), ("meet", 151)]))
    team.barrier.wait(TIMEOUT)
    team.start(1, train, Settings())

    workspace.assert_complete([team.result(0), team.result(1)])


def test_peeked_or_evaluated_batches_are_trained_on_later(workspace):
    assert workspace.team(2).run(look_and_train) == ["completed"] * 2
    workspace.assert_read()


def test_after_the_merge_evaluations_read_all_data_and_epochs_change_nothing(workspace):
    assert workspace.team(2).run(stop_and_go_on) == [([(1, 120)] * 4, True)] * 2


def test_the_epoch_after_a_break_is_a_whole_one(workspace):
    lengths = workspace.team(1).run(train_with_limits, [100, 100, 1000, 1000])
    assert lengths == [[100, 100, 120, 120]]


def test_skipped_batches_cause_one_warning_and_evaluations_none(workspace):
    assert workspace.team(2).run(evaluate_and_skip) == [(0, 1)] * 2


def test_a_loop_that_breaks_at_its_own_step_count_is_told_that_its_worker_idles(workspace):
    assert workspace.team(2).run(count_own_steps) == [True, False]
    workspace.assert_read(epochs=1)


def test_finishing_an_unlimited_run_causes_no_warning(workspace):
    team = workspace.team(1, world_size=2, settings="timeout_ms: 200\n")
    assert team.run(finish_unlimited) == [False]


def test_a_distributed_sampler_is_not_sharded_again(workspace):
    assert workspace.team(2).run(train_with_sampler) == ["completed"] * 2
    workspace.assert_read()
    assert set(workspace.samples(1)) != set(workspace.samples(0))


def test_a_worker_that_finishes_early_waits_and_a_second_training_is_another_run(workspace):
    first, second = workspace.team(2).run_each(train_twice, 3, 10**6)

    assert second == first
    assert [(end.outcome, end.took_part) for end in first] == [("completed", [True, True])] * 2


def test_nobody_waits_for_a_saver_that_stays_alive_after_it_has_written_the_file(workspace):
    assert workspace.team(2).run(save_and_stay) == ["final", None]


def test_the_next_worker_saves_if_the_first_is_killed_before_it_has(workspace):
    assert workspace.team(2).run(die_or_save, may_die=[0]) == [None, "final"]


def joined(me, epochs=2, **options):
    """Returns the loader of a worker, and a function that trains on a batch."""
    net = Net(me, Settings())
    data = [{"number": number} for number in range(960)]
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    loader = DataLoader(
        data, 8, **{name: make(data) for name, make in options.items()} or {"shuffle": True}
    )

    def step(batch):
        optimizer.zero_grad()
        net(**batch)["loss"].backward()
        optimizer.step()

    return dpwa.join(net, optimizer, loader, epochs), step, net


def look_and_train(me):
    loader, step, _ = joined(me)
    next(iter(loader))
    for _ in range(2):
        for count, batch in enumerate(loader):
            step(batch)
            if count == 3:
                list(zip(range(5), loader))
            if count == 7:
                list(loader._feed.whole)
        list(loader)
    return loader.finish().summary.outcome


def stop_and_go_on(me):
    loader, step, net = joined(me, epochs=4)
    step(next(iter(loader)))
    loader.stop()
    merged = net.layer.weight.tolist()
    lengths = [(len([step(batch) for batch in loader]), len(list(loader))) for _ in range(4)]
    return lengths, merged == net.layer.weight.tolist()


def train_with_limits(me, limits):
    loader, step, _ = joined(me, epochs=len(limits))
    lengths = [len([step(batch) for _, batch in zip(range(limit), loader)]) for limit in limits]
    loader.finish()
    return lengths


def evaluate_and_skip(me):
    loader, step, _ = joined(me, epochs=100)
    with Warnings() as lines:

        def warnings_after(every):
            list(loader)
            for count, batch in zip(range(9), loader):
                if count % every == 0:
                    step(batch)
            return sum("count as unread" in line for line in lines)

        counts = warnings_after(1), warnings_after(2)
    me.barrier.wait(TIMEOUT)
    loader.stop()
    return counts


def count_own_steps(me):
    """The second worker takes only one step before the first has reached its count."""
    loader, step, _ = joined(me, epochs=1)
    for count, batch in enumerate(loader, 1):
        step(batch)
        if me.rank:
            me.event.wait(TIMEOUT)
        elif count == len(loader):
            break
    me.event.set()
    with mock.patch("dpwa._training.core.LOGGER") as logger:
        loader.finish()
    return "own step counter" in str(logger.warning.call_args_list)


def finish_unlimited(me):
    net = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    training = dpwa.Training(net, optimizer, float("inf"))
    for _ in range(5):
        optimizer.step()
    with mock.patch("dpwa._training.core.LOGGER") as logger:
        training.finish()
    return logger.warning.called


def train_with_sampler(me):
    loader, step, _ = joined(me, sampler=lambda data: DistributedSampler(data, 2, me.rank))
    for _ in range(2):
        for batch in loader:
            step(batch)
    return loader.finish().summary.outcome


class End(NamedTuple):
    outcome: str
    took_part: list  #: by rank
    weights: list


def train_twice(me, limit):
    results = []
    for _ in range(2):
        loader, step, net = joined(me, epochs=1)
        for _, batch in zip(range(limit), loader):
            step(batch)
        summary = loader.finish().summary
        # The one that waits may fall far behind.
        took_part = [worker.contribution in ("merged", "stale") for worker in summary.workers]
        results.append(End(summary.outcome, took_part, net.layer.weight.tolist()))
    return results


def finished(me):
    loader, step, _ = joined(me, epochs=1)
    for batch in loader:
        step(batch)
    return loader.finish()


def save_and_stay(me):
    path = finished(me).save("final", lambda path: Path(path).write_text("model"))
    me.barrier.wait(TIMEOUT)
    return path


def die_or_save(me):
    def write(path):
        if me.rank == 0:
            os.kill(os.getpid(), signal.SIGKILL)
        Path(path).write_text("model")

    return finished(me).save("final", write)
