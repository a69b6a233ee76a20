"""Accelerate scripts that ``dpwa run`` turns into workers without an edit, or refuses."""

import collections
import itertools
import json
import subprocess
import sys
import unittest
from pathlib import Path

import markers
from teams import TIMEOUT, InFolder, needs

SCRIPT = str(Path(__file__).with_name("template_script.py"))

# The script's defaults: 101 batches of 4 samples, and so 51 steps in an epoch.
SAMPLES = 404
STEPS = 140

NO_COUNTER = """
import torch
from accelerate import Accelerator
from transformers import Trainer  # a program that imports one may still join
model = torch.nn.Linear(1, 1)
accelerator = Accelerator(cpu=True)
model, optimizer, loader = accelerator.prepare(
    model, torch.optim.SGD(model.parameters(), 0.1), torch.utils.data.DataLoader([[1.0]] * 9)
)
for batch in loader:
    optimizer.step()
    print("stepped".upper())
"""


@needs()
class Counter(unittest.TestCase):
    def steps_that_pass(self, test, clocks):
        """Returns the steps at which a script's test is true, while the run takes these values."""
        from dpwa._integrations.accelerate.counter import StepCounter
        from dpwa._integrations.accelerate.variables import Variables

        global_step = 0
        counter = StepCounter("global_step", 0)
        passed = []
        for clock in clocks:
            counter.advance(Variables.of_caller_with(["global_step"]), clock, 200, is_main=True)
            global_step += 1
            if test(global_step):
                passed.append(global_step)
        self.assertEqual({int}, set(map(type, passed)))  # or else torch.load would reject them
        return passed

    def test_the_script_sees_each_number_that_it_tests_once(self):
        tests = {
            "multiple": lambda step: step % 50 == 0,
            "next step": lambda step: (step + 1) % 40 == 0,
            "equal": lambda step: step == 51,
            "listed": lambda step: step in (25, 75, 125),
            "guarded": lambda step: step >= 20 and step % 20 == 0,
            "two intervals": lambda step: step % 30 == 0 or step % 70 == 0,
        }
        runs = {
            "fast": [step / 2 for step in range(1, 390)],
            "slow": [*range(7, 195, 7), 195, 195],
            "paused": [*range(1, 40, 2), *range(90, 195, 2)],
        }
        for (name, test), (pace, clocks) in itertools.product(tests.items(), runs.items()):
            with self.subTest(name, pace=pace):
                expected = [step for step in range(1, 195) if test(step)]
                self.assertEqual(expected, self.steps_that_pass(test, clocks))

    def test_a_short_interval_does_not_hold_the_counter_back(self):
        passed = self.steps_that_pass(lambda step: step % 2 == 0, range(20, 200, 20))
        self.assertGreaterEqual(passed[-1], 175)


class Scripts(InFolder):
    def launch(self, *arguments, options=(), program=(SCRIPT,)):
        return self.dpwa_run("--workers", "2", *options, "--", sys.executable, *program, *arguments)

    def train(self, *arguments, **options):
        run = self.launch(*arguments, **options)
        self.assertEqual(0, run.returncode, run.stdout)
        return run

    def train_alone(self, *arguments):
        command = [sys.executable, SCRIPT, "--output_dir", "alone", *arguments]
        subprocess.run(command, cwd=self.folder, check=True, timeout=TIMEOUT)

    def notes(self, kind, worker="w?"):
        files = sorted(self.folder.glob(f"{kind}-{worker}"))
        return [json.loads(line) for file in files for line in file.read_text().splitlines()]

    def read_by(self, worker="w?"):
        steps = self.notes("steps", worker)
        return collections.Counter(number for step in steps for number in step["samples"])

    def files(self, folder="out"):
        paths = (self.folder / folder).rglob("*")
        return sorted(str(path.relative_to(self.folder / folder)) for path in paths)

    def assert_samples_of_one_process(self, most=1.25):
        alone, together = self.read_by("alone"), self.read_by()
        self.assertEqual([], [one for one in alone if together[one] < min(alone.values())])
        self.assertGreaterEqual(together.total(), 0.99 * alone.total())
        self.assertLess(together.total(), most * alone.total())

    def assert_one_model_is_saved(self, by, steps=STEPS):
        self.assertEqual([steps], [save["step"] for save in self.notes("saves")])
        (save,) = self.notes("saves", by)
        self.assertLess(save["loss"], 0.05)  # it begins at 2, and one process reaches 0
        return save


@needs("accelerate")
@markers.versions
class OneRun(Scripts):
    def test_a_fast_and_a_slow_worker_do_the_job_of_one_process(self):
        self.train_alone()
        self.train("--slow", "w2")

        self.assert_samples_of_one_process()
        self.assertGreater(self.read_by("w1").total(), self.read_by("w2").total())
        self.assertEqual(self.files("alone"), self.files())
        save = self.assert_one_model_is_saved(by="w1")
        (alone,) = self.notes("saves", "alone")
        self.assertAlmostEqual(alone["updates"], save["updates"], delta=10)
        self.assertLess(save["average"], 3 * alone["average"])

        # The counter waits for a moment at the number of a checkpoint, and the rate does not.
        rates = {step["step"]: step["rate"] for step in self.notes("steps", "alone")}
        for step in self.notes("steps", "w1"):
            self.assertAlmostEqual(rates[step["step"]], step["rate"], delta=0.1 * rates[0])
        self.assertLess(self.notes("steps", "w1")[-1]["rate"], 0.05 * rates[0])

    def test_a_script_without_a_counter_is_refused_before_its_first_step(self):
        run = self.launch(program=["-c", NO_COUNTER])

        self.assertEqual(1, run.returncode, run.stdout)
        self.assertRegex(run.stdout, "(?s)no counter named global_step.*loader = dpwa.join")
        self.assertNotRegex(run.stdout, "STEPPED|Traceback")


@needs("accelerate")
@markers.scripts
class HardRuns(Scripts):
    def test_a_slow_main_process_behind_accelerate_launch_writes_the_files_of_one_process(self):
        self.train_alone()
        launch = ["-m", "accelerate.commands.launch", "--num_processes", "1", "--cpu", SCRIPT]
        self.train("--slow", "w1", program=launch)

        self.assert_samples_of_one_process()
        self.assertEqual(self.files("alone"), self.files())
        self.assert_one_model_is_saved(by="w1")

    def test_the_next_worker_logs_and_saves_if_the_main_process_is_lost(self):
        self.train_alone("--max_train_steps", "500")
        run = self.launch("--max_train_steps", "500", "--kill", "w1")

        self.assertRegex(run.stdout, "w2 +. finished")
        self.assert_samples_of_one_process()
        self.assert_one_model_is_saved(by="w2", steps=500)
        self.assertLessEqual({"checkpoint-480", "epoch-009", "model.pt"}, {*self.files()})
        self.assertEqual(500, self.notes("logs", "w2")[-1]["step"])

    def test_a_restarted_main_process_leaves_the_files_of_earlier_epochs_alone(self):
        self.train_alone("--max_train_steps", "900")
        self.train("--max_train_steps", "900", "--kill", "w1", options=["--restart", "on-failure"])

        self.assert_samples_of_one_process()
        self.assertEqual(1, len((self.folder / "out/epoch-000").read_text().split()))
        self.assertEqual([900], [save["step"] for save in self.notes("saves")])

    def assert_resumes(self, style):
        self.train_alone()
        self.launch("--kill", "w1", "w2")
        self.assertEqual([], self.notes("saves"))
        checkpoint = int(max(self.folder.glob("out/checkpoint-*")).name[-3:])
        before = self.read_by().total()
        for file in self.folder.glob("ready-*"):
            file.unlink()
        self.train("--resume", style)

        self.assert_samples_of_one_process(most=1.6)
        left = (STEPS - checkpoint) / STEPS * self.read_by("alone").total()
        self.assertAlmostEqual(left, self.read_by().total() - before, delta=0.3 * left)
        self.assertEqual(self.files("alone"), self.files())
        self.assert_one_model_is_saved(by="w1")

    def test_a_resume_keeps_the_batches_that_the_script_skips_with_continue(self):
        self.assert_resumes("continue")

    def test_a_resume_ignores_skip_first_batches(self):
        self.assert_resumes("skip")

    def test_a_resume_continues_although_the_script_counts_from_zero(self):
        self.assert_resumes("kohya")

    def test_a_run_resumes_from_the_checkpoint_of_one_process(self):
        self.train_alone()
        (self.folder / "out").mkdir()
        (self.folder / "alone/checkpoint-080").rename(self.folder / "out/checkpoint-080")
        self.train("--resume", "skip")

        self.assertAlmostEqual(60 * 8, self.read_by().total(), delta=0.25 * 60 * 8)
        self.assertEqual(80, min(step["step"] for step in self.notes("steps")))
        self.assert_one_model_is_saved(by="w1")

    def test_workers_with_different_batch_sizes_share_the_epochs(self):
        self.train_alone("--num_train_epochs", "3")
        self.train("--num_train_epochs", "3", "--large", "w2")

        self.assert_samples_of_one_process()
        self.assertEqual(self.files("alone"), self.files())
        self.assert_one_model_is_saved(by="w1", steps=3 * 51)

    def test_epochs_of_a_single_step_are_shared_too(self):
        self.train_alone("--samples", "8")
        self.train("--samples", "8")

        self.assert_samples_of_one_process()
        self.assertEqual(self.files("alone"), self.files())
        self.assert_one_model_is_saved(by="w1")

    def test_short_steps_at_the_end_of_each_epoch_do_not_shorten_the_run(self):
        self.train_alone("--samples", "20", "--max_train_steps", "200")
        self.train("--samples", "20", "--max_train_steps", "200")

        self.assert_samples_of_one_process()


@needs("accelerate")
@markers.scripts
class Refusals(Scripts):
    def assert_refused(self, deviation, reason, most_steps):
        run = self.launch("--deviation", deviation)

        self.assertEqual(1, run.returncode, run.stdout)
        self.assertRegex(run.stdout, f"cannot run unchanged, because {reason}")
        self.assertNotIn("Traceback", run.stdout)
        self.assertLessEqual(len(self.notes("steps", "w1")), 2 * most_steps)
        self.assertEqual([], self.notes("saves"))

    def test_a_cache_by_position(self):
        self.assert_refused("cache", "it looks up latents_cache by the position", most_steps=1)

    def test_a_counter_of_batches(self):
        self.assert_refused("counts-batches", "its global_step does not count", most_steps=1)

    def test_a_scheduler_that_is_not_stepped_with_the_optimizer(self):
        self.assert_refused("epoch-scheduler", "it does not step its scheduler", most_steps=3)

    def test_an_optimizer_that_steps_within_the_backward_pass(self):
        self.assert_refused("fused-backward", "its global_step does not count", most_steps=2)

    def test_two_optimizers(self):
        self.assert_refused("two-optimizers", "it has prepared 2 optimizers", most_steps=1)

    def test_several_processes_in_one_worker(self):
        torchrun = ["-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2", SCRIPT]
        run = self.launch(program=torchrun)

        self.assertEqual(1, run.returncode, run.stdout)
        self.assertIn("consists of 2 processes", run.stdout)
        self.assertEqual([], self.notes("saves"))

    def test_a_moving_average_by_hand(self):
        self.assert_refused("own-average", "it updates own_average", most_steps=3)

    def test_a_moving_average_in_a_dict(self):
        self.assert_refused("dict-average", "it updates own_average", most_steps=3)

    def test_a_script_that_stops_early_fails(self):
        self.assert_refused("early-stop", "it has left its loop at step", most_steps=21)
