"""The loop of a worker without a framework: its batches, its end, and the saving of its model."""

import pickle
import threading
from pathlib import Path

import numpy
import pytest

import dpwa
from dpwa.adapters.numpy import DpwaNumpyAdapter
from tests.support.clusters import DEFAULT, cluster
from tests.support.logs import Warnings
from tests.support.waiting import TIMEOUT, together, until


def numpy_worker(name, config):
    return DpwaNumpyAdapter(numpy.ones(4, numpy.float32), name, config)


def step_through(worker, loop):
    """Takes a step for each item of a loop, and returns the items."""
    items = []
    for item in loop:
        worker.step()
        items.append(item)
    return items


def test_one_worker_reads_each_sample_once_in_an_epoch_and_needs_no_loss():
    with numpy_worker("w1", cluster(1, DEFAULT)) as worker:
        batches = step_through(worker, worker.batches(10, 4, epochs=2))
        assert list(map(len, batches)) == [4, 4, 2] * 2
        assert sorted(sum(batches[3:], [])) == list(range(10))
        assert (worker.progress, worker.status()["samples"]) == (1, 20)
        assert step_through(worker, worker.steps(2)) == [0, 1]
        assert (worker.status()["clock"], worker.status().get("loss")) == (8, None)


def test_batches_need_a_number_of_epochs_or_steps():
    with numpy_worker("w1", cluster(1, DEFAULT)) as worker:
        with pytest.raises(ValueError, match="exactly one of epochs and steps"):
            next(worker.batches(10, 4))


@pytest.fixture
def stopped_results():
    """The results of the final merge of two workers, after w2 has stopped their run."""
    config = cluster(2, DEFAULT)

    def finish(worker, loop):
        step_through(worker, loop)
        return worker.final_merge()

    with numpy_worker("w1", config) as first, numpy_worker("w2", config) as second:
        # They take turns, because a thread that ran ahead would make the other's weights stale.
        loops = first.steps(10**9), second.steps(10**9)
        for _ in zip(*loops):
            if first.step().outcome == second.step().outcome == "averaged":
                break
        assert not first.is_ending
        assert not second.is_ending
        second.stop("it is good enough")
        until(lambda: first.is_ending and second.is_ending)
        return together(lambda: finish(first, loops[0]), lambda: finish(second, loops[1]))


def test_one_worker_ends_the_training_for_all_and_the_first_saves(stopped_results):
    assert stopped_results == [(1, []), (1, [])]
    assert [result.summary.saved_by for result in stopped_results] == ["w1", "w1"]


def test_the_summary_tells_who_has_stopped_the_run_and_why(stopped_results):
    summary = stopped_results[0].summary
    assert summary.outcome == "stopped"
    assert summary.stopped_by == "w2"
    assert summary.stop_reason == "it is good enough"


def test_a_pickled_result_keeps_its_summary(stopped_results):
    result, _ = stopped_results
    assert pickle.loads(pickle.dumps(result)).summary == result.summary


@pytest.fixture
def create_workers(exit_stack):
    def create_workers(*sizes):
        config = cluster(len(sizes), DEFAULT)
        workers = [
            DpwaNumpyAdapter(numpy.ones(size, numpy.float32), f"w{rank + 1}", config)
            for rank, size in enumerate(sizes)
        ]
        for worker in workers:
            exit_stack.callback(worker.close)
        exit_stack.enter_context(Warnings())
        return workers

    return create_workers


def run_loops(workers, *loops):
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


@pytest.mark.versions
def test_workers_with_other_batch_sizes_read_all_samples(create_workers):
    workers = create_workers(4, 4)
    first, second = workers
    read, results = run_loops(
        workers, first.batches(1000, 32, epochs=1), second.batches(1000, 8, epochs=1, seed=1)
    )

    assert {sample for batches in read for batch in batches for sample in batch} == set(range(1000))
    summary = results[0].summary
    assert [share.samples for share in summary.workers] == [
        sum(map(len, batches)) for batches in read
    ]
    assert summary.outcome == "completed"
    assert summary.samples_read == 1000
    assert summary.saved_by == "w1"
    assert first.progress == 1.0
    assert "1,000 of 1,000 read" in str(summary)


@pytest.mark.versions
def test_a_worker_with_another_model_fails_and_nobody_waits_for_it(create_workers):
    first, second = create_workers(4, 5)
    next(begun := first.steps(50))  # until then, w1 could still change its model
    with pytest.raises(
        dpwa.ConfigurationError, match=r"w1 .* another model: .*\[5\] here .*\[4\] there"
    ):
        next(second.steps(50))
    _, (result,) = run_loops([first], begun)

    assert (result, result.summary.saved_by) == ((0, ["w2"]), "w1")


@pytest.mark.versions
def test_the_next_worker_saves_if_the_first_fails_to(create_workers, tmp_path):
    workers = create_workers(4, 4)
    _, (first, second) = run_loops(workers, *(worker.steps(20) for worker in workers))
    path = tmp_path / "models" / "final.npy"

    with pytest.raises(ZeroDivisionError):
        first.save(path, lambda _: 1 / 0)
    assert second.save(path, lambda temporary: numpy.save(temporary, [1])) == str(path)
    assert list(path.parent.iterdir()) == [path]
    assert (second.summary.saved_by, second.summary.saved_to) == ("w2", str(path))


@pytest.mark.versions
@pytest.mark.slow
def test_a_function_that_saves_may_append_a_suffix_but_must_write_something(
    create_workers, tmp_path
):
    workers = create_workers(4, 4)
    _, (first, second) = run_loops(workers, *(worker.steps(20) for worker in workers))
    path = tmp_path / "weights"

    with pytest.raises(FileNotFoundError, match="wrote nothing there"):
        first.save(path, lambda _: None)
    assert second.save(path, lambda temporary: numpy.save(temporary, [1])) == f"{path}.npy"
    assert list(tmp_path.iterdir()) == [path.with_suffix(".npy")]


@pytest.mark.versions
def test_a_worker_that_is_closed_has_not_saved(create_workers, tmp_path):
    workers = create_workers(4, 4)
    _, (_, second) = run_loops(workers, *(worker.steps(20) for worker in workers))

    workers[0].close()
    saved_to = second.save(tmp_path / "final", lambda path: Path(path).write_text("model"))
    assert saved_to == str(tmp_path / "final")


@pytest.mark.versions
def test_each_save_fails_over_separately(create_workers, tmp_path):
    workers = create_workers(4, 4)
    _, (first, second) = run_loops(workers, *(worker.steps(20) for worker in workers))

    first.save(tmp_path / "model", lambda path: Path(path).write_text("w1"))
    workers[0].close()
    for name in "model", "tokenizer":
        second.save(tmp_path / name, lambda path: Path(path).write_text("w2"))
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {
        "model": "w1",
        "tokenizer": "w2",
    }
