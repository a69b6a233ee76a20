"""The role of the worker that logs and writes checkpoints moves between workers, and its state with
it.
"""

import json
import os
import shutil
import socket
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.handover import BEST, in_turn, take_over
from tests.support.logs import returns_warnings
from tests.support.scripts import callback, trainer_of
from tests.support.skips import needs
from tests.support.training import Net, Settings
from tests.support.waiting import TIMEOUT, until

pytestmark = needs("transformers", "accelerate")


@pytest.mark.slow
def test_with_a_limit_of_1_only_the_best_checkpoint_remains_when_the_training_ends(
    workspace, tmp_path
):
    best, seen = workspace.run_with_handover(keep_only_best)
    assert seen == [[Path(best).name], 1]
    assert (tmp_path / best / "dpwa_salt.txt").exists()


def test_a_replacement_continues_the_best_checkpoint_the_rotation_and_the_log(workspace, tmp_path):
    successor, warnings = workspace.run_with_handover(train_in_turn, ".")
    assert successor.best_checkpoint == "out/checkpoint-20"
    assert successor.logged_steps == [20, 40, 60, 80, 100, 120]
    assert sorted(os.listdir(tmp_path / "out")) == ["checkpoint-120", "checkpoint-20"]
    assert successor.printed_steps == [60, 80, 100, 120]
    assert "also as candidates for the best model" in warnings


@pytest.mark.slow
def test_a_best_checkpoint_on_another_disk_is_named_with_its_host_and_an_old_one_of_that_name_is_not_loaded(
    workspace, tmp_path
):
    (tmp_path / "b/out/checkpoint-20").mkdir(parents=True)
    (tmp_path / "b/out/checkpoint-20/trainer_state.json").write_text("{}")
    _, (successor, warnings) = workspace.team(2).run_each(train_in_turn, ".", "b", may_die=[0])
    assert successor.best_checkpoint is None
    assert f"out/checkpoint-20, was written on the host {socket.gethostname()}" in warnings


@pytest.mark.slow
def test_a_replacement_whose_output_folder_has_another_name_says_where_the_earlier_checkpoints_are(
    workspace,
):
    _, successor = workspace.team(2).run_each(train_into, "run-0900", "run-0901", may_die=[0])
    assert (
        "up to step 40 are in a folder named run-0900, but this worker's output_dir is run-0901"
        in successor.warnings
    )


@pytest.mark.slow
def test_a_worker_that_returns_from_a_long_evaluation_does_not_write_its_old_weights(
    workspace, tmp_path
):
    workspace.team(2, settings="timeout_ms: 1000\n").run(evaluate_slowly)
    numbers = [int(word) for word in (tmp_path / "written").read_text().split()]
    assert numbers == sorted(set(numbers))
    assert 20 not in numbers


def test_the_writer_warns_if_its_checkpoint_vanishes(workspace):
    team = workspace.team(1, world_size=2, settings="timeout_ms: 200\n")
    warnings = team.run_one(0, delete_checkpoints).warnings
    assert "out/checkpoint-10 has vanished" in warnings


def test_the_rotation_removes_a_checkpoint_that_a_crash_has_left_incomplete(workspace, tmp_path):
    workspace.team(1, world_size=2, settings="timeout_ms: 200\n").run(rotate)
    assert os.listdir(tmp_path / "out") == ["checkpoint-30"]


def test_in_a_callback_only_the_main_process_passes_a_test_for_rank_0(workspace):
    assert workspace.team(2).run(compare_rank) == [
        (True, "abc", True),
        (False, "abc", True),
    ]


def test_a_callback_that_saves_and_stops_takes_out_only_its_worker(workspace):
    assert workspace.team(2).run(stop_on_notice) == ["left", "completed"]
    workspace.assert_read(epochs=1)


class Records(NamedTuple):
    best_checkpoint: object
    logged_steps: list  #: in the last checkpoint
    printed_steps: list  #: by this worker


@returns_warnings
def train_in_turn(me, folder):
    def began(_, state, __):
        if state.is_world_process_zero:
            printed["steps"] = set()

    def logged(_, state, __):
        if state.is_world_process_zero:
            printed["steps"].add(int(state.global_step))

    os.chdir(folder)
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=2)
    printed = {}
    trainer.add_callback(
        callback(
            on_step_begin=lambda *_: take_over(me, trainer.dpwa),
            on_train_begin=began,
            on_log=logged,
        )
    )
    trainer.train()
    history = json.loads(Path("out/checkpoint-120/trainer_state.json").read_text())["log_history"]
    return Records(
        best_checkpoint=trainer.state.best_model_checkpoint,
        logged_steps=[entry["step"] for entry in history if "loss" in entry],
        printed_steps=sorted(printed["steps"]),
    )


@returns_warnings
def train_into(me, name):
    trainer = trainer_of(me, in_turn(me), max_steps=80, save_steps=20)
    trainer.args.output_dir = name
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()


def evaluate_slowly(me):
    """The first evaluation of w1 lasts until w2 has written a checkpoint."""

    def evaluated(*_):
        if not me.rank and not me.event.is_set():
            me.event.set()
            until(trainer.dpwa.worker.core.read_main_state)

    def began(*_):
        if me.rank:
            me.event.wait(TIMEOUT)
            until(lambda: trainer.dpwa.steps_taken != 45 or trainer.dpwa.worker.status()["isMain"])

    def saved(args, state, _):
        with open("written", "a") as file:
            print(state.global_step if args.should_save else "", file=file)

    trainer = trainer_of(
        me, Net(me, Settings(starts_alone=True, seconds_per_batch=0.03 * me.rank)), **BEST
    )
    trainer.add_callback(callback(on_evaluate=evaluated, on_step_begin=began, on_save=saved))
    trainer.train()


@returns_warnings
def delete_checkpoints(me):
    trainer = trainer_of(me, max_steps=20)
    trainer.add_callback(callback(on_save=lambda *_: shutil.rmtree("out")))
    trainer.train()


def rotate(me):
    def leave_incomplete_checkpoint(_, state, __):
        if state.global_step == 15:
            os.mkdir("out/checkpoint-15")

    trainer = trainer_of(me, max_steps=30, save_total_limit=1)
    trainer.add_callback(callback(on_step_end=leave_incomplete_checkpoint))
    trainer.train()


def keep_only_best(me):
    def ended(args, *_):
        seen.extend([os.listdir("out"), args.save_total_limit])

    seen = []
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=1)
    trainer.add_callback(
        callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa), on_train_end=ended)
    )
    trainer.train()
    return trainer.state.best_model_checkpoint, seen


def compare_rank(me):
    trainer = trainer_of(me, save_strategy="no")
    seen = []
    trainer.add_callback(
        callback(
            on_step_begin=lambda args, *_: seen.append(
                (args.process_index == 0, "abc"[args.process_index :: args.world_size])
            )
        )
    )
    trainer.train()
    return *seen[0], trainer.args.process_index == 0


def stop_on_notice(me):
    def stepped(_, __, control):
        if trainer.dpwa.steps_taken == 5 and not me.rank:
            control.should_save = True
            control.should_training_stop = True
        if me.rank:
            me.event.wait(0.5)  # it must still train when w1 leaves

    trainer = trainer_of(me, max_steps=120)
    trainer.add_callback(callback(on_step_end=stepped))
    trainer.train()
    me.event.set()
    return trainer.dpwa.summary.outcome
