"""A peer can spoil the model, but it cannot make this worker load or delete other files."""

import os

import pytest

from dpwa._integrations import files
from dpwa._native import received
from tests.support.handover import BEST, in_turn, take_over
from tests.support.hostile import claim, record_with
from tests.support.logs import returns_warnings
from tests.support.scripts import callback, trainer_of
from tests.support.skips import needs

pytestmark = needs("transformers", "accelerate")


@pytest.mark.slow
def test_a_peer_cannot_name_another_folder_or_rotate_out_another_run(hostile_run, tmp_path):
    hostile_run.plant("thesis/checkpoint-20/pytorch_model.bin")
    earlier = tmp_path / "pc/out/checkpoint-30"
    earlier.mkdir(parents=True)
    (earlier / "trainer_state.json").write_text('{"log_history": []}')
    best = hostile_run.run_with_handover(train, str(tmp_path / "thesis/checkpoint-20")).result
    hostile_run.assert_unharmed()
    assert best is None
    assert (tmp_path / "pc/out/_earlier-run-1/checkpoint-30").exists()


@pytest.mark.slow
def test_a_peer_that_guesses_the_state_of_an_earlier_run_cannot_rotate_it_out(
    hostile_run, tmp_path
):
    earlier = tmp_path / "pc/out/checkpoint-30"
    earlier.mkdir(parents=True)
    (earlier / "trainer_state.json").write_text('{"log_history": []}')
    lie = record_with(["out", 60, None, None, None], last=files.stamp_of(str(earlier)))
    hostile_run.run_with_handover(train_without_evaluation, lie)
    assert (tmp_path / "pc/out/_earlier-run-1/checkpoint-30").exists()


def test_checkpoints_with_the_same_state_have_different_stamps(tmp_path):
    stamps = set()
    for checkpoint in (tmp_path / "checkpoint-1", tmp_path / "checkpoint-2"):
        checkpoint.mkdir()
        (checkpoint / "trainer_state.json").write_text("{}")
        for _ in range(2):
            files.add_salt(checkpoint)
            stamps.add(files.stamp_of(str(checkpoint)))
    assert len(stamps) == 2


@pytest.mark.slow
def test_a_peer_that_names_a_best_checkpoint_cannot_have_the_users_copies_deleted(hostile_run):
    hostile_run.plant("pc/out/checkpoint-500-best/model.safetensors")
    lie = record_with(["out", 0, None, 120, None])
    best = hostile_run.run_with_handover(train_without_evaluation, lie)
    assert best == "out/checkpoint-120"
    hostile_run.assert_unharmed()


@pytest.mark.slow
def test_a_peer_cannot_pass_off_old_weights_as_a_checkpoint_that_it_is_writing(
    hostile_run, tmp_path
):
    hostile_run.plant("pc/out/checkpoint-500/model.safetensors")
    os.utime(tmp_path / "pc/out/checkpoint-500", (0, 0))
    hostile_run.run_with_handover(train_after_step, 500)
    assert (tmp_path / "pc/out/_earlier-run-1/checkpoint-500").exists()


@pytest.mark.slow
def test_a_peer_cannot_pass_off_a_checkpoint_with_an_empty_state_as_the_best(hostile_run, tmp_path):
    earlier = tmp_path / "pc/out/checkpoint-30"
    earlier.mkdir(parents=True)
    (earlier / "trainer_state.json").touch()
    best = hostile_run.run_with_handover(train_without_saving)
    assert best is None


@pytest.mark.slow
def test_the_largest_step_does_not_crash_the_successor(hostile_run, tmp_path):
    (tmp_path / "pc").mkdir()
    warnings = hostile_run.run_with_handover(train_after_step, received.MAX_COUNT).warnings
    assert "is not a count" in warnings


@returns_warnings
def train_after_step(me, step):
    claim(me, record_with(["out", step, None, None, None]))
    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=1)
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()


def train_without_evaluation(me, record):
    claim(me, record)
    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), max_steps=120, save_steps=20, save_total_limit=1)
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()
    return trainer.state.best_model_checkpoint


def train_without_saving(me):
    claim(me, record_with(["out", 0, 1e9, 30, 30]))
    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), max_steps=120, save_strategy="no" if me.rank else "steps")
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()
    return trainer.state.best_model_checkpoint


@returns_warnings
def train(me, target):
    def saved(_, state, __):
        if not me.rank:
            state.best_model_checkpoint = target
            state.best_global_step = None
            state.best_metric = 1e9

    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=1)
    trainer.add_callback(
        callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa), on_save=saved)
    )
    trainer.train()
    return trainer.state.best_model_checkpoint
