"""Scripts with several stages, in one program or in several.

LaunchedProgramTests.cs and SeveralProgramsTests.cs test how the trainings are numbered.
"""

import json
import sys

import pytest

from tests.support.paths import PROGRAMS
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT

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

RETRY = "counts as its retry"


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


def run_script(workspace, script, *options):
    (workspace.folder / "program.py").write_text(PROGRAM)
    run = f'run() {{ "{sys.executable}" program.py "$1"; }}'
    return launch(workspace, 1, *options, "--", "sh", "-c", f"{run}; {script}")


class TestSeveralPrograms:
    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("end", "retries"), [("pass", 0), ("sys.exit(0)", 0), ("sys.exit(3)", 1), ("1 / 0", 1)]
    )
    def test_only_a_program_that_has_failed_is_retried(self, workspace, end, retries):
        output = run_script(workspace, f"run 'train(); {end}'; run 'train()'")
        assert output.count(RETRY) == retries, output

    def test_a_failure_that_main_returns_to_sys_exit_is_retried(self, workspace):
        output = run_script(workspace, "run 'sys.exit([train(), 3][1])'; run 'train()'")

        assert output.count(RETRY) == 1, output

    def test_children_of_multiprocessing_succeed_too(self, workspace):
        child = "child = __import__('multiprocessing').Process(target=train)"
        output = run_script(workspace, f'run "{child}; child.start(); child.join()"; run "train()"')

        assert (output.count("has trained"), output.count(RETRY)) == (2, 0), output

    @pytest.mark.slow
    def test_a_restarted_command_skips_the_program_that_has_succeeded(self, workspace):
        crash = "DpwaNumpyAdapter({'w': numpy.ones(1, 'f')}); assert os.environ['DPWA_RESTART_COUNT'] != '0'"
        output = run_script(workspace, f'run "train()" && run "{crash}"', "--restart", "on-failure")

        assert (output.count("has trained"), output.count("exits without")) == (1, 1)


class TestTwoMachines:
    @pytest.mark.slow
    def test_a_machine_that_lacks_the_previous_programs_model_is_told_why(self, machines, tmp_path):
        (tmp_path / "program.py").write_text(PROGRAM)
        token = machines.new_token()
        machines.start("relay", "relay", token)
        machines.await_line("relay", "listens")
        run = f'"{sys.executable}" ../program.py'
        save = "train().save('model', lambda path: open(path, 'w').close())"
        script = f'{run} "{save}" && cat model'
        command = "run", "--no-pin", "--wait", "60", "--join", token, "--", "sh", "-c", script

        processes = {name: machines.start(name, *command) for name in ("one", "two")}

        codes = {process.wait(TIMEOUT): name for name, process in processes.items()}
        assert sorted(codes) == [0, 1]
        machines.await_line(codes[1], "save it to a folder that all machines share")
