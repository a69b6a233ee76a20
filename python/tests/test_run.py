"""One run of several workers: the samples that they read, its end, and the saving of its model.

tests/python.sh runs it.
"""

import os
import signal
import threading
import unittest
from pathlib import Path
from unittest import mock

import markers
import numpy
import torch
from teams import TIMEOUT, InFolder, Net, Settings, needs, train
from test_adapters import DEFAULT, Warnings, cluster, together
from torch.utils.data import DataLoader, DistributedSampler

import dpwa
from dpwa.adapters.numpy import DpwaNumpyAdapter

pytestmark = markers.versions


@needs()
class Loop(InFolder):
    def test_the_shard_of_a_late_worker_is_read(self):
        team = self.team(2)
        team.start(0, train, Settings(starts_alone=True, events=[("meet", 150), ("meet", 151)]))
        team.barrier.wait(TIMEOUT)
        team.start(1, train, Settings())

        self.assert_complete([team.result(0), team.result(1)])

    def test_peeked_or_evaluated_batches_are_trained_on_later(self):
        self.assertEqual(["completed"] * 2, self.team(2).run(look_and_train, None, None))
        self.assert_read()

    def test_after_the_merge_evaluations_read_all_data_and_epochs_change_nothing(self):
        self.assertEqual([([(1, 120)] * 4, True)] * 2, self.team(2).run(stop_and_go_on, None, None))

    def test_the_epoch_after_a_break_is_a_whole_one(self):
        self.assertEqual(
            [[100, 100, 120, 120]], self.team(1).run(train_with_limits, [100, 100, 1000, 1000])
        )

    def test_skipped_batches_cause_one_warning_and_evaluations_none(self):
        self.assertEqual([(0, 1)] * 2, self.team(2).run(evaluate_and_skip, None, None))

    def test_a_loop_that_breaks_at_its_own_step_count_is_told_that_its_worker_idles(self):
        self.assertEqual([True, False], self.team(2).run(count_own_steps, None, None))
        self.assert_read(epochs=1)

    def test_finishing_an_unlimited_run_causes_no_warning(self):
        self.assertEqual(
            [False],
            self.team(1, world_size=2, settings="timeout_ms: 200\n").run(finish_unlimited, None),
        )

    def test_a_distributed_sampler_is_not_sharded_again(self):
        self.assertEqual(["completed"] * 2, self.team(2).run(train_with_sampler, None, None))
        self.assert_read()
        self.assertNotEqual(set(self.samples(0)), set(self.samples(1)))

    def test_a_worker_that_finishes_early_waits_and_a_second_training_is_another_run(self):
        first, second = self.team(2).run(train_twice, 3, 10**6)

        self.assertEqual(first, second)
        self.assertEqual([("completed", [True, True])] * 2, [result[:2] for result in first])

    def test_nobody_waits_for_a_saver_that_stays_alive_after_it_has_written_the_file(self):
        self.assertEqual(["final", None], self.team(2).run(save_and_stay, None, None))

    def test_the_next_worker_saves_if_the_first_is_killed_before_it_has(self):
        self.assertEqual([None, "final"], self.team(2).run(die_or_save, None, None))


def wait_until(holds):
    pause = threading.Event()
    for _ in range(100 * TIMEOUT):
        if holds():
            return
        pause.wait(0.01)
    raise TimeoutError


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


def look_and_train(me, _):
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


def stop_and_go_on(me, _):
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


def evaluate_and_skip(me, _):
    loader, step, _ = joined(me, epochs=100)
    with unittest.TestCase().assertLogs("dpwa", "WARNING") as logs:

        def warnings_after(every):
            list(loader)
            for count, batch in zip(range(9), loader):
                if count % every == 0:
                    step(batch)
            return sum("count as unread" in line for line in logs.output)

        counts = warnings_after(1), warnings_after(2)
    me.barrier.wait(TIMEOUT)
    loader.stop()
    return counts


def count_own_steps(me, _):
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


def finish_unlimited(*_):
    net = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    training = dpwa.Training(net, optimizer, float("inf"))
    for _ in range(5):
        optimizer.step()
    with mock.patch("dpwa._training.core.LOGGER") as logger:
        training.finish()
    return logger.warning.called


def train_with_sampler(me, _):
    loader, step, _ = joined(me, sampler=lambda data: DistributedSampler(data, 2, me.rank))
    for _ in range(2):
        for batch in loader:
            step(batch)
    return loader.finish().summary.outcome


def train_twice(me, limit):
    results = []
    for _ in range(2):
        loader, step, net = joined(me, epochs=1)
        for _, batch in zip(range(limit), loader):
            step(batch)
        summary = loader.finish().summary
        # The one that waits may fall far behind.
        took_part = [worker.contribution in ("merged", "stale") for worker in summary.workers]
        results.append((summary.outcome, took_part, net.layer.weight.tolist()))
    return results


def finished(me):
    loader, step, _ = joined(me, epochs=1)
    for batch in loader:
        step(batch)
    return loader.finish()


def save_and_stay(me, _):
    path = finished(me).save("final", lambda path: Path(path).write_text("model"))
    me.barrier.wait(TIMEOUT)
    return path


def die_or_save(me, _):
    return finished(me).save(
        "final",
        lambda path: (
            os.kill(os.getpid(), signal.SIGKILL) if me.rank == 0 else Path(path).write_text("model")
        ),
    )


class Adapter(InFolder):
    """The same without a framework, in threads."""

    def workers(self, *sizes):
        config = cluster(len(sizes), DEFAULT)
        workers = [
            DpwaNumpyAdapter(numpy.ones(size, numpy.float32), f"w{rank + 1}", config)
            for rank, size in enumerate(sizes)
        ]
        for worker in workers:
            self.addCleanup(worker.close)
        self.messages = Warnings()
        self.messages.__enter__()
        self.addCleanup(self.messages.__exit__)
        return workers

    def run_loops(self, workers, *loops):
        """Returns the samples that each worker has read, and the results of their merges."""
        barrier = threading.Barrier(len(workers))

        def run(worker, loop):
            read = []
            for batch in loop:
                if not read:
                    barrier.wait(TIMEOUT)
                read.append(batch)
                worker.step()
            return read, worker.final_merge()

        return zip(*together(*(lambda pair=pair: run(*pair) for pair in zip(workers, loops))))

    def test_workers_with_other_batch_sizes_read_all_samples(self):
        workers = self.workers(4, 4)
        first, second = workers
        read, results = self.run_loops(
            workers, first.batches(1000, 32, epochs=1), second.batches(1000, 8, epochs=1, seed=1)
        )

        self.assertEqual(
            set(range(1000)), {sample for batches in read for batch in batches for sample in batch}
        )
        summary = results[0].summary
        self.assertEqual(
            [sum(map(len, batches)) for batches in read],
            [share.samples for share in summary.workers],
        )
        self.assertEqual(
            ("completed", 1000, "w1", 1.0),
            (summary.outcome, summary.samples_read, summary.saved_by, first.progress),
        )
        self.assertIn("1,000 of 1,000 read", str(summary))

    def test_a_worker_with_another_model_fails_and_nobody_waits_for_it(self):
        first, second = self.workers(4, 5)
        next(begun := first.steps(50))  # until then, w1 could still change its model
        with self.assertRaisesRegex(
            dpwa.ConfigurationError, r"w1 .* another model: .*\[5\] here .*\[4\] there"
        ):
            next(second.steps(50))
        _, (result,) = self.run_loops([first], begun)

        self.assertEqual(((0, ["w2"]), "w1"), (result, result.summary.saved_by))

    def test_the_next_worker_saves_if_the_first_fails_to(self):
        workers = self.workers(4, 4)
        _, (first, second) = self.run_loops(workers, *(worker.steps(20) for worker in workers))
        path = self.folder / "models" / "final.npy"

        with self.assertRaises(ZeroDivisionError):
            first.save(path, lambda _: 1 / 0)
        self.assertEqual(str(path), second.save(path, lambda temporary: numpy.save(temporary, [1])))
        self.assertEqual([path], list(path.parent.iterdir()))
        self.assertEqual(("w2", str(path)), (second.summary.saved_by, second.summary.saved_to))

    @markers.slow
    def test_a_function_that_saves_may_append_a_suffix_but_must_write_something(self):
        workers = self.workers(4, 4)
        _, (first, second) = self.run_loops(workers, *(worker.steps(20) for worker in workers))
        path = self.folder / "weights"

        with self.assertRaisesRegex(FileNotFoundError, "wrote nothing there"):
            first.save(path, lambda _: None)
        self.assertEqual(
            f"{path}.npy", second.save(path, lambda temporary: numpy.save(temporary, [1]))
        )
        self.assertEqual([path.with_suffix(".npy")], list(self.folder.iterdir()))

    def test_a_worker_that_is_closed_has_not_saved(self):
        workers = self.workers(4, 4)
        _, (_, second) = self.run_loops(workers, *(worker.steps(20) for worker in workers))

        workers[0].close()
        self.assertEqual(
            str(self.folder / "final"),
            second.save(self.folder / "final", lambda path: Path(path).write_text("model")),
        )

    def test_each_save_fails_over_separately(self):
        workers = self.workers(4, 4)
        _, (first, second) = self.run_loops(workers, *(worker.steps(20) for worker in workers))

        first.save(self.folder / "model", lambda path: Path(path).write_text("w1"))
        workers[0].close()
        for name in "model", "tokenizer":
            second.save(self.folder / name, lambda path: Path(path).write_text("w2"))
        self.assertEqual(
            {"model": "w1", "tokenizer": "w2"},
            {path.name: path.read_text() for path in self.folder.iterdir()},
        )
