"""Accelerate scripts that ``dpwa run`` turns into workers without an edit, or refuses."""

import collections
import json
import re
import subprocess
import sys

import pytest

from tests.support.paths import PROGRAMS
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT
from tests.support.workspace import Workspace

pytestmark = needs("accelerate")

SCRIPT = str(PROGRAMS / "template_script.py")

# The script's default. An epoch has 101 batches of 4 samples, and so 51 steps.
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


class TemplateScript(Workspace):
    """Runs the template script, alone or as two workers, and reads its notes."""

    def launch(self, *arguments, options=(), program=(SCRIPT,)):
        return self.dpwa_run("--workers", "2", *options, "--", sys.executable, *program, *arguments)

    def train(self, *arguments, **options):
        run = self.launch(*arguments, **options)
        assert run.returncode == 0, run.stdout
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
        assert [one for one in alone if together[one] < min(alone.values())] == []
        assert together.total() >= 0.99 * alone.total()
        assert together.total() < most * alone.total()

    def assert_one_model_is_saved(self, by, steps=STEPS):
        assert [save["step"] for save in self.notes("saves")] == [steps]
        (save,) = self.notes("saves", by)
        assert save["loss"] < 0.05  # it begins at 2, and one process reaches 0
        return save


@pytest.fixture
def script(tmp_path, exit_stack):
    return TemplateScript(tmp_path, exit_stack)


@pytest.mark.versions
class TestOneRun:
    def test_a_fast_and_a_slow_worker_do_the_job_of_one_process(self, script):
        script.train_alone()
        script.train("--slow", "w2", "--evaluate")

        script.assert_samples_of_one_process()
        assert script.read_by("w1").total() > script.read_by("w2").total()
        assert script.files() == script.files("alone")
        save = script.assert_one_model_is_saved(by="w1")
        (alone,) = script.notes("saves", "alone")
        assert save["updates"] == pytest.approx(alone["updates"], abs=10)
        assert save["average"] < 3 * alone["average"]

        # The counter waits for a moment at the number of a checkpoint, and the rate does not.
        rates = {step["step"]: step["rate"] for step in script.notes("steps", "alone")}
        for step in script.notes("steps", "w1"):
            assert step["rate"] == pytest.approx(rates[step["step"]], abs=0.1 * rates[0])
        assert script.notes("steps", "w1")[-1]["rate"] < 0.05 * rates[0]

        during, after = script.notes("statuses", "w1")
        assert (during["isEvaluating"], after["isEvaluating"]) == (True, False)
        assert after["evaluation"]["metrics"] == {"eval_loss": 0.5}
        assert after["runStep"]["total"] == STEPS

    def test_a_script_without_a_counter_is_refused_before_its_first_step(self, script):
        run = script.launch(program=["-c", NO_COUNTER])

        assert run.returncode == 1, run.stdout
        assert re.search("(?s)no counter named global_step.*loader = dpwa.join", run.stdout)
        assert not re.search("STEPPED|Traceback", run.stdout)


@pytest.mark.scripts
class TestHardRuns:
    def test_a_slow_main_process_behind_accelerate_launch_writes_the_files_of_one_process(
        self, script
    ):
        script.train_alone()
        launch = ["-m", "accelerate.commands.launch", "--num_processes", "1", "--cpu", SCRIPT]
        script.train("--slow", "w1", program=launch)

        script.assert_samples_of_one_process()
        assert script.files() == script.files("alone")
        script.assert_one_model_is_saved(by="w1")

    def test_the_next_worker_logs_and_saves_if_the_main_process_is_lost(self, script):
        script.train_alone("--max_train_steps", "500")
        run = script.launch("--max_train_steps", "500", "--kill", "w1")

        assert re.search("w2 +. finished", run.stdout)
        script.assert_samples_of_one_process()
        script.assert_one_model_is_saved(by="w2", steps=500)
        assert {"checkpoint-480", "epoch-009", "model.pt"} <= {*script.files()}
        assert script.notes("logs", "w2")[-1]["step"] == 500

    def test_a_worker_that_overflows_for_good_fails_and_the_other_one_completes_the_run(
        self, script
    ):
        run = script.launch("--overflow", "w1")

        assert re.search("(?s)w1 .*GradScaler.*w1 +. failed.*w2 +. finished", run.stdout)
        assert "accumulation=" not in run.stdout
        script.assert_one_model_is_saved(by="w2")

    def test_a_restarted_main_process_leaves_the_files_of_earlier_epochs_alone(
        self, script, tmp_path
    ):
        script.train_alone("--max_train_steps", "900")
        script.train(
            "--max_train_steps", "900", "--kill", "w1", options=["--restart", "on-failure"]
        )

        script.assert_samples_of_one_process()
        assert len((tmp_path / "out/epoch-000").read_text().split()) == 1
        assert [save["step"] for save in script.notes("saves")] == [900]

    @pytest.mark.parametrize("style", ["continue", "skip", "kohya"])
    def test_a_resume_reads_the_rest_however_the_script_skips_its_batches(self, script, style):
        """It uses ``continue`` or ``skip_first_batches``, or it counts from zero again."""
        script.train_alone()
        script.launch("--kill", "w1", "w2")
        assert script.notes("saves") == []
        checkpoint = int(max(script.folder.glob("out/checkpoint-*")).name[-3:])
        before = script.read_by().total()
        for file in script.folder.glob("ready-*"):
            file.unlink()
        script.train("--resume", style)

        script.assert_samples_of_one_process(most=1.6)
        left = (STEPS - checkpoint) / STEPS * script.read_by("alone").total()
        assert script.read_by().total() - before == pytest.approx(left, abs=0.3 * left)
        assert script.files() == script.files("alone")
        script.assert_one_model_is_saved(by="w1")

    def test_a_run_resumes_from_the_checkpoint_of_one_process(self, script, tmp_path):
        script.train_alone()
        (tmp_path / "out").mkdir()
        (tmp_path / "alone/checkpoint-080").rename(tmp_path / "out/checkpoint-080")
        script.train("--resume", "skip")

        assert script.read_by().total() == pytest.approx(60 * 8, abs=0.25 * 60 * 8)
        assert min(step["step"] for step in script.notes("steps")) == 80
        script.assert_one_model_is_saved(by="w1")

    def test_workers_with_different_batch_sizes_share_the_epochs(self, script):
        script.train_alone("--num_train_epochs", "3")
        script.train("--num_train_epochs", "3", "--large", "w2")

        script.assert_samples_of_one_process()
        assert script.files() == script.files("alone")
        script.assert_one_model_is_saved(by="w1", steps=3 * 51)

    def test_epochs_of_a_single_step_are_shared_too(self, script):
        script.train_alone("--samples", "8")
        script.train("--samples", "8")

        script.assert_samples_of_one_process()
        assert script.files() == script.files("alone")
        script.assert_one_model_is_saved(by="w1")

    def test_short_steps_at_the_end_of_each_epoch_do_not_shorten_the_run(self, script):
        script.train_alone("--samples", "20", "--max_train_steps", "200")
        script.train("--samples", "20", "--max_train_steps", "200")

        script.assert_samples_of_one_process()


@pytest.mark.scripts
class TestRefusals:
    @pytest.mark.parametrize(
        ("deviation", "reason", "most_steps"),
        [
            ("cache", "it looks up latents_cache by the position", 1),
            ("counts-batches", "its global_step does not count", 1),
            ("epoch-scheduler", "it does not step its scheduler", 3),
            ("fused-backward", "its global_step does not count", 2),
            ("two-optimizers", "it has prepared 2 optimizers", 1),
            ("own-average", "it updates own_average", 3),
            ("dict-average", "it updates own_average", 3),
            ("early-stop", "it has left its loop at step", 21),
        ],
    )
    def test_a_script_that_deviates_from_the_template(self, script, deviation, reason, most_steps):
        run = script.launch("--deviation", deviation)

        assert run.returncode == 1, run.stdout
        assert re.search(f"cannot run unchanged, because {reason}", run.stdout)
        assert "Traceback" not in run.stdout
        assert len(script.notes("steps", "w1")) <= 2 * most_steps
        assert script.notes("saves") == []

    def test_a_worker_whose_frozen_model_differs(self, script, tmp_path):
        (tmp_path / "ready-w2").touch()
        run = script.launch("--other_encoder", "w2")
        assert "its frozen weights (text_encoders.0.weight)" in " ".join(run.stdout.split())
        assert run.returncode != 0
        script.assert_one_model_is_saved(by="w1")

    def test_several_processes_in_one_worker(self, script):
        torchrun = ["-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2", SCRIPT]
        run = script.launch(program=torchrun)

        assert run.returncode == 1, run.stdout
        assert "consists of 2 processes" in run.stdout
        assert script.notes("saves") == []
