"""The output folder of a Trainer, and what other people's scripts do with it."""

import os
import types
from pathlib import Path
from typing import NamedTuple

import pytest

import dpwa
from tests.support.logs import returns_warnings
from tests.support.scripts import NUMBERS, trainer_of
from tests.support.skips import needs
from tests.support.training import Net, Settings
from tests.support.waiting import TIMEOUT

pytestmark = needs("transformers", "accelerate")


def checkpoints_in(tmp_path, folder="out"):
    return sorted(
        int(path.name.partition("-")[2]) for path in (tmp_path / folder).glob("checkpoint-*")
    )


def test_a_resume_finds_the_last_complete_checkpoint_where_the_trainers_idiom_looks(
    workspace, tmp_path
):
    workspace.team(2).run(resume_by_idiom, 20, may_die=[0, 1])
    last = checkpoints_in(tmp_path)[-1]
    saved_at = float((tmp_path / f"clock-{last}").read_text())
    (tmp_path / "out" / "checkpoint-59").mkdir()
    for start, warnings in workspace.team(2).run(resume_by_idiom, 0):
        # The checkpoint contains its writer's own steps, which are about half of them. Its
        # number also extrapolates the peer's. An exchange can carry the run past the step that
        # names the checkpoint, and that progress is kept.
        assert last / 3 <= start.clock <= saved_at + 1e-6, (start, saved_at)
        assert start.global_step == max(last, int(start.clock))
        assert "checkpoint-59 is incomplete" in warnings
    assert checkpoints_in(tmp_path)[-1] == 60


def test_checkpoints_that_were_not_resumed_are_not_deleted(workspace, tmp_path):
    (tmp_path / "out" / "checkpoint-900").mkdir(parents=True)
    first, _ = workspace.team(2).run(train_with_limit)
    assert checkpoints_in(tmp_path) == [60]
    assert checkpoints_in(tmp_path, "out/_earlier-run-1") == [900]
    assert "have been moved to" in first.warnings


def test_a_checkpoint_from_before_dpwa_continues_at_its_step(workspace):
    workspace.team(1).run(train_without_dpwa, may_die=[0])
    for start, _ in workspace.team(2).run(resume_by_idiom, 0):
        assert start.clock >= 40


def test_the_next_rank_writes_the_checkpoints_when_the_first_has_died(workspace, tmp_path):
    workspace.team(2).run_each(resume_by_idiom, 5, 0, may_die=[0])
    assert checkpoints_in(tmp_path)[-1] == 60


def test_all_end_with_the_best_model_and_one_uploads_it(workspace):
    first, second = workspace.team(2).run(train_and_upload)
    assert second.weights == first.weights
    assert first.repositories == {"somebody/out"}
    assert second.repositories == set()


def test_a_hyperparameter_search_is_rejected(workspace):
    assert "Start one run for each trial" in workspace.team(2).run_one(0, search)


@pytest.mark.slow
def test_accelerate_has_one_main_process_and_prepares_data_in_turn(workspace, tmp_path):
    assert workspace.team(2).run(use_accelerate) == [(True, True), (False, False)]
    assert (tmp_path / "turns").read_text() == "()()"


class Start(NamedTuple):
    """The position of a worker in its first step."""

    clock: float
    global_step: int


@returns_warnings
def resume_by_idiom(me, killed_at):
    from transformers import TrainerCallback
    from transformers.trainer_utils import get_last_checkpoint

    class Notes(TrainerCallback):
        def on_step_begin(self, *_, **__):
            starts.append(Start(trainer.dpwa.clock, trainer.state.global_step))

        def on_save(self, *_, **__):
            if trainer.dpwa.is_main:
                Path(f"clock-{trainer.state.global_step}").write_text(str(trainer.dpwa.clock))

    events = [
        *(("meet", batch) for batch in range(2, killed_at + 1) if killed_at > 5),
        ("kill", killed_at),
    ]
    starts = []
    trainer = trainer_of(me, Net(me, Settings(events=events)))
    trainer.add_callback(Notes())
    trainer.train(get_last_checkpoint("out") if os.path.isdir("out") else None)
    return starts[0]


@returns_warnings
def train_with_limit(me):
    trainer_of(me, save_total_limit=1).train()


def train_without_dpwa(me):
    from transformers import Trainer, TrainingArguments

    args = TrainingArguments(
        "out", use_cpu=True, disable_tqdm=True, optim="sgd", max_steps=60, save_steps=10
    )
    Trainer(Net(me, Settings(events=[("kill", 45)])), args, train_dataset=NUMBERS).train()


class Uploaded(NamedTuple):
    weights: list
    repositories: set


def train_and_upload(me):
    import transformers.trainer

    def upload_folder(repo_id, **_):
        uploads.add(repo_id)
        return types.SimpleNamespace(done=lambda: True, result=lambda: None, cancel=lambda: None)

    uploads = set()
    hub = types.SimpleNamespace(
        create_repo=lambda name, **_: types.SimpleNamespace(repo_id=f"somebody/{name}"),
        upload_folder=upload_folder,
    )
    vars(transformers.trainer).update(vars(hub), hf_api=lambda: hub)
    # The highest loss counts as the best, so that it is not the last one.
    trainer = trainer_of(
        me,
        push_to_hub=True,
        eval_strategy="steps",
        eval_steps=10,
        load_best_model_at_end=True,
        greater_is_better=True,
        metric_for_best_model="loss",
    )
    trainer.create_model_card = lambda **_: None
    trainer.train()
    trainer.push_to_hub()
    return Uploaded(trainer.model.layer.weight.tolist(), uploads)


def search(me):
    try:
        trainer_of(me).hyperparameter_search()
    except RuntimeError as error:
        return str(error)


def use_accelerate(me):
    from accelerate import Accelerator

    dpwa.init()
    accelerator = Accelerator(cpu=True)
    me.barrier.wait(TIMEOUT)
    with accelerator.main_process_first(), open("turns", "a", buffering=1) as file:
        print("(", end="", file=file, flush=True)
        accelerator.save_state(f"state{me.rank}")
        print(")", end="", file=file)
    return accelerator.is_main_process, os.path.exists(f"state{me.rank}")
