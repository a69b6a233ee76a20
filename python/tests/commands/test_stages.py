"""Programs with several stages, and commands that would train in several programs."""

import json
import sys

import pytest

from tests.support.paths import PROGRAMS
from tests.support.skips import needs

STAGES = str(PROGRAMS / "stages.py")

# It trains without a framework, and then runs the statement in its argument.
PROGRAM = """
import os, sys, numpy
from dpwa.adapters.numpy import DpwaNumpyAdapter

def train():
    with DpwaNumpyAdapter({"weights": numpy.ones(4, numpy.float32)}) as worker:
        for step in worker.steps(20):
            worker.step(0.0)
        print("has trained")
        return worker.final_merge()

if __name__ == "__main__":
    exec(sys.argv[1])
"""

# An unchanged program that saves whatever happens.
SAVES_IN_ANY_CASE = """
import sys, torch
from transformers import Trainer, TrainingArguments

class Net(torch.nn.Linear):
    def forward(self, inputs):
        return {"loss": super().forward(inputs).square().mean()}

arguments = TrainingArguments("out", use_cpu=True, report_to=[], save_strategy="no")
trainer = Trainer(Net(1, 1), arguments, train_dataset=[{"inputs": torch.ones(1)}] * 64)
try:
    trainer.train()
finally:
    open(sys.argv[1], "w").close()
"""

TRAINED = "| has trained"
REFUSAL = "another program or process of the same 'dpwa run'"


def launch(workspace, workers, *command):
    run = workspace.dpwa_run("--workers", str(workers), *command)
    assert run.returncode == 0, run.stdout
    return run.stdout


def assert_all_load_the_final_model(workspace, framework, folder):
    launch(workspace, 2, "--no-stagger", "--", sys.executable, STAGES, framework, folder)

    saver, follower = (
        json.loads(read(workspace.folder, f"weights-{name}")) for name in ("w1", "w2")
    )
    assert saver + follower == [saver[0]] * 2 * len(saver)


def read(folder, name):
    return (folder / name).read_text()


def writes_of_first_stage(folder, worker):
    return read(folder, f"events-{worker}").partition("second stage")[0].split()


def leave_older_file(folder, name):
    (folder / name).parent.mkdir(parents=True)
    (folder / name).write_text("of an earlier run")


@pytest.mark.slow
@pytest.mark.versions
class TestOneProgram:
    @needs("transformers", "accelerate")
    def test_a_follower_of_the_trainer_replaces_an_older_model_and_uploads_nothing(
        self, workspace, tmp_path
    ):
        leave_older_file(tmp_path, "w2/first/model.safetensors")
        leave_older_file(tmp_path, "w2/first/checkpoint-99/trainer_state.json")

        assert_all_load_the_final_model(workspace, "trainer", "first")

        assert writes_of_first_stage(tmp_path, "w1") == ["write", "write", "upload"]
        assert writes_of_first_stage(tmp_path, "w2") == ["write", "write"]

    @needs("transformers", "accelerate")
    def test_a_shared_folder_is_written_once(self, workspace, tmp_path):
        assert_all_load_the_final_model(workspace, "trainer", "../first")

        assert writes_of_first_stage(tmp_path, "w2") == []

    @needs("lightning")
    def test_a_follower_of_lightning_writes_its_own_checkpoints_of_the_final_model(
        self, workspace, tmp_path
    ):
        leave_older_file(tmp_path, "w2/first/last.ckpt")

        assert_all_load_the_final_model(workspace, "lightning", "first")

    @needs("lightning")
    def test_a_follower_of_lightning_leaves_the_checkpoints_in_a_shared_folder_alone(
        self, workspace, tmp_path
    ):
        assert_all_load_the_final_model(workspace, "lightning", "../first")

        assert writes_of_first_stage(tmp_path, "w2") == []


def run_script(workspace, script):
    (workspace.folder / "program.py").write_text(PROGRAM)
    run = f'run() {{ "{sys.executable}" program.py "$1"; }}'
    return workspace.dpwa_run("--workers", "1", "--", "sh", "-c", f"{run}; {script}")


class TestSeveralPrograms:
    def test_programs_that_do_not_train_may_surround_one_that_trains_twice(self, workspace):
        run = run_script(workspace, "run pass && run 'train(); train()' && run 'print(6 * 7)'")

        assert (run.returncode, run.stdout.count(TRAINED)) == (0, 2), run.stdout
        assert " 42\n" in run.stdout

    def test_a_retry_within_the_command_is_refused_without_a_traceback(self, workspace):
        run = run_script(workspace, "run 'train(); raise SystemExit(1)' || run 'train()'")

        assert (run.returncode, run.stdout.count(TRAINED)) == (1, 1), run.stdout
        assert REFUSAL in run.stdout
        assert "Traceback" not in run.stdout

    def test_only_one_child_process_may_train_even_if_its_parent_ignores_the_error(self, workspace):
        child = "child = __import__('multiprocessing').Process(target=train); child.start()"
        run = run_script(workspace, f'run "{child}; child.join(); {child}; child.join()"')

        assert (run.returncode, run.stdout.count(TRAINED)) == (1, 1), run.stdout
        assert "Give each program that trains its own 'dpwa run'" in run.stdout

    @pytest.mark.slow
    @needs("transformers", "accelerate")
    def test_an_unchanged_program_that_is_refused_saves_nothing(self, workspace):
        (workspace.folder / "program.py").write_text(SAVES_IN_ANY_CASE)
        script = f'for name in first second; do "{sys.executable}" program.py $name.pt; done'

        run = workspace.dpwa_run("--workers", "2", "--", "sh", "-c", script)

        assert (run.returncode, REFUSAL in run.stdout) == (1, True), run.stdout
        assert [one.name for one in workspace.folder.glob("*.pt")] == ["first.pt"]
