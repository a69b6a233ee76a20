"""The parts of the integration that need no training: devices, the run folder and its results."""

import os
from types import SimpleNamespace
from unittest import mock

import pytest
import torch

from tests.support.skips import needs

pytestmark = [pytest.mark.trainers, needs("ultralytics")]


@pytest.fixture
def create_worker(tmp_path, exit_stack):
    def create_worker(starts_run, run="run"):
        """Returns a worker that has only the parts that a ``RunFolder`` uses."""
        from ultralytics.cfg import get_save_dir

        from dpwa._integrations.ultralytics.folder import RunFolder

        args = SimpleNamespace(project=tmp_path, name="train", task="detect", exist_ok=False)
        validator = mock.Mock()
        trainer = SimpleNamespace(args=args, resume=False, best_fitness=None, validator=validator)
        folder = RunFolder(trainer, starts_run)
        exit_stack.callback(folder.remove_private)
        folder._point_to(get_save_dir(args))
        trainer.wdir.mkdir(parents=True)
        (trainer.save_dir / "args.yaml").write_text("{}")
        training = mock.Mock()
        training.core.engine.read_main_state.return_value = run.encode()

        def save_model(fitness):
            if fitness == trainer.best_fitness:
                torch.save(fitness, trainer.best)

        def end_epoch(fitness):
            trainer.best_fitness = max(fitness, trainer.best_fitness or 0)
            folder.save_checkpoints(lambda: save_model(fitness))

        return SimpleNamespace(enter=lambda: folder.enter(training), end_epoch=end_epoch)

    return create_worker


@pytest.mark.parametrize(
    ("visible", "device", "expected"),
    [
        ("1", 0, ""),
        ("1", "cuda:0", ""),
        ("1", [0, 1], ""),
        ("1", "cpu", "cpu"),
        ("0,1", 1, 1),
        ("", 1, 1),
    ],
)
def test_gpu_indices_give_way_only_to_the_one_gpu_of_the_worker(
    visible, device, expected, monkeypatch
):
    from dpwa._patches.ultralytics import patch_devices

    module = SimpleNamespace(select_device=lambda device: device)
    patch_devices(module)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
    assert module.select_device(device) == expected


def test_a_main_process_that_returns_keeps_the_better_best_of_its_stand_in(create_worker, tmp_path):
    first, second = create_worker(starts_run=True), create_worker(starts_run=False)
    first.enter()
    first.end_epoch(0.5)
    second.enter()
    second.end_epoch(0.7)
    first.end_epoch(0.6)
    assert torch.load(tmp_path / "train/weights/best.pt") == 0.7


def test_a_successor_replaces_a_partial_best(create_worker, tmp_path):
    first, second = create_worker(starts_run=True), create_worker(starts_run=False)
    first.enter()
    first.end_epoch(0.5)
    second.end_epoch(0.4)
    os.truncate(tmp_path / "train/weights/best.pt", 100)
    second.enter()
    assert torch.load(tmp_path / "train/weights/best.pt") == 0.4


def test_a_peer_cannot_lead_a_worker_into_the_folder_of_another_run(create_worker, tmp_path):
    first = create_worker(starts_run=True)
    first.enter()
    first.end_epoch(0.5)
    other = create_worker(starts_run=False, run="../train")
    other.enter()
    other.end_epoch(0.9)
    assert torch.load(tmp_path / "train/weights/best.pt") == 0.5
    assert torch.load(tmp_path / "train2/weights/best.pt") == 0.9


def test_rows_of_a_peer_are_numbers_and_only_fill_gaps(tmp_path):
    from dpwa._integrations.ultralytics.results import Results
    from dpwa._native.received import MalformedError

    results = Results()
    load = results.history_part().load
    with pytest.raises(MalformedError):
        load([[1, "=cmd()"]])
    load([[1, 0.5], [2, 0.25], [3, 0.1, 0.1], [9, 0.1]])
    file = tmp_path / "results.csv"
    file.write_text("epoch,loss\n2,0.3\n4,0.2\n4,0.15\n")
    results.complete(file, last_epoch=4)
    assert file.read_text() == "epoch,loss\n1,0.5\n2,0.3\n4,0.15\n"
