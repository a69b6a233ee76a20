"""Scripts with several stages, in one program or in several.

LaunchedProgramTests.cs and SeveralProgramsTests.cs test how the trainings are numbered.
"""

import json
import sys
from pathlib import Path

import markers
import torch
from teams import TIMEOUT, InFolder, needs
from test_end import new_net, weights_of
from test_islands import IslandCase
from test_relay import Machines
from test_standby import train

STAGES = str(Path(__file__).with_name("stages.py"))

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


def save_in_turn(me, folder):
    from dpwa._integrations import followers

    def write(path):
        Path(f"written-{me.rank}").touch()
        torch.save(weights_of(net), path)

    net = new_net()
    training = train(me, net)
    target = Path(folder, "model.pt")
    if training.is_main:
        target.parent.mkdir(exist_ok=True)
        write(target)
    followers.mirror(training, target, write)
    is_final_model = torch.load(target).tolist() == weights_of(net).tolist()
    Path(f"loaded-{me.rank}").write_text(str(is_final_model))
    training.close()
    train(me, net)


@needs()
class Followers(IslandCase):
    method = "sparse\nfinal_model: saver"

    @markers.slow
    def test_each_folder_gets_the_final_model_once_even_if_it_has_an_older_one(self):
        (self.folder / "other").mkdir()
        torch.save(torch.zeros(1), self.folder / "other/model.pt")

        self.team(4).run(save_in_turn, "shared", "shared", "other", "other")

        self.assertEqual(["True"] * 4, [file.read_text() for file in self.folder.glob("loaded-*")])
        writers = sorted(file.name[-1] for file in self.folder.glob("written-*"))
        self.assertIn(writers, (["0", "2"], ["0", "3"]))


class Commands(InFolder):
    def launch(self, workers, *command):
        run = self.dpwa_run("--workers", str(workers), *command)
        self.assertEqual(0, run.returncode, run.stdout)
        return run.stdout


@markers.slow
@markers.versions
class OneProgram(Commands):
    def assert_all_load_the_final_model(self, framework, folder):
        self.launch(2, "--no-stagger", "--", sys.executable, STAGES, framework, folder)

        saver, follower = (json.loads(self.read(f"weights-{name}")) for name in ("w1", "w2"))
        self.assertEqual([saver[0]] * 2 * len(saver), saver + follower)

    def read(self, name):
        return (self.folder / name).read_text()

    def writes_of_first_stage(self, worker):
        return self.read(f"events-{worker}").partition("second stage")[0].split()

    def leave_older_file(self, name):
        (self.folder / name).parent.mkdir(parents=True)
        (self.folder / name).write_text("of an earlier run")

    @needs("transformers", "accelerate")
    def test_a_follower_of_the_trainer_replaces_an_older_model_and_uploads_nothing(self):
        self.leave_older_file("w2/first/model.safetensors")
        self.leave_older_file("w2/first/checkpoint-99/trainer_state.json")

        self.assert_all_load_the_final_model("trainer", "first")

        self.assertEqual(["write", "write", "upload"], self.writes_of_first_stage("w1"))
        self.assertEqual(["write", "write"], self.writes_of_first_stage("w2"))

    @needs("transformers", "accelerate")
    def test_a_shared_folder_is_written_once(self):
        self.assert_all_load_the_final_model("trainer", "../first")

        self.assertEqual([], self.writes_of_first_stage("w2"))

    @needs("lightning")
    def test_a_follower_of_lightning_writes_its_own_checkpoints_of_the_final_model(self):
        self.leave_older_file("w2/first/last.ckpt")

        self.assert_all_load_the_final_model("lightning", "first")

    @needs("lightning")
    def test_a_follower_of_lightning_leaves_the_checkpoints_in_a_shared_folder_alone(self):
        self.assert_all_load_the_final_model("lightning", "../first")

        self.assertEqual([], self.writes_of_first_stage("w2"))


class SeveralPrograms(Commands):
    def run_script(self, script, *options):
        (self.folder / "program.py").write_text(PROGRAM)
        run = f'run() {{ "{sys.executable}" program.py "$1"; }}'
        return self.launch(1, *options, "--", "sh", "-c", f"{run}; {script}")

    @markers.slow
    def test_only_a_program_that_has_failed_is_retried(self):
        for end, retries in ("pass", 0), ("sys.exit(0)", 0), ("sys.exit(3)", 1), ("1 / 0", 1):
            with self.subTest(end):
                output = self.run_script(f"run 'train(); {end}'; run 'train()'")
                self.assertEqual(retries, output.count(RETRY), output)

    def test_a_failure_that_main_returns_to_sys_exit_is_retried(self):
        output = self.run_script("run 'sys.exit([train(), 3][1])'; run 'train()'")

        self.assertEqual(1, output.count(RETRY), output)

    def test_children_of_multiprocessing_succeed_too(self):
        child = "child = __import__('multiprocessing').Process(target=train)"
        output = self.run_script(f'run "{child}; child.start(); child.join()"; run "train()"')

        self.assertEqual((2, 0), (output.count("has trained"), output.count(RETRY)), output)

    @markers.slow
    def test_a_restarted_command_skips_the_program_that_has_succeeded(self):
        crash = "DpwaNumpyAdapter({'w': numpy.ones(1, 'f')}); assert os.environ['DPWA_RESTART_COUNT'] != '0'"
        output = self.run_script(f'run "train()" && run "{crash}"', "--restart", "on-failure")

        self.assertEqual((1, 1), (output.count("has trained"), output.count("exits without")))


class TwoMachines(Machines):
    @markers.slow
    def test_a_machine_that_lacks_the_previous_programs_model_is_told_why(self):
        (self.folder / "program.py").write_text(PROGRAM)
        token = self.new_token()
        self.start("relay", "relay", token)
        self.await_line("relay", "listens")
        run = f'"{sys.executable}" ../program.py'
        save = "train().save('model', lambda path: open(path, 'w').close())"
        script = f'{run} "{save}" && cat model'
        command = "run", "--no-pin", "--wait", "60", "--join", token, "--", "sh", "-c", script

        machines = {name: self.start(name, *command) for name in ("one", "two")}

        codes = {machine.wait(TIMEOUT): name for name, machine in machines.items()}
        self.assertEqual([0, 1], sorted(codes))
        self.await_line(codes[1], "save it to a folder that all machines share")
