"""``dpwa run --estimate`` with real frameworks: it finds their plans, and changes no file."""

import json
import os
import socket
import subprocess
import sys

import pytest

from tests.support.paths import PROGRAMS
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT
from tests.support.workspace import Workspace

PROGRAM = str(PROGRAMS / "saving_programs.py")

SECONDS_PER_EVALUATION = 2

NEVER_JOINS = """\
import torch
weight = torch.nn.Parameter(torch.ones(1))
try:
    torch.optim.SGD([weight]).step()
finally:
    torch.save(weight, "model.pt")
"""


class Estimator(Workspace):
    """Runs ``dpwa run --estimate`` in a folder whose files must not change."""

    def __init__(self, folder, exit_stack):
        super().__init__(folder, exit_stack)
        self.work = self.folder / "work"
        self.work.mkdir()
        self.variables = {**os.environ, "XDG_DATA_HOME": str(self.folder / "data")}

    def files(self):
        return {path: path.is_file() and path.read_bytes() for path in self.work.rglob("*")}

    def trial(self, *arguments):
        before = self.files()
        launcher = [sys.executable, "-m", "dpwa", "run", "--no-pin", "--estimate", "--json", "--"]
        run = subprocess.run(
            [*launcher, sys.executable, *arguments],
            cwd=self.work,
            env=self.variables,
            text=True,
            capture_output=True,
            timeout=TIMEOUT,
        )
        assert self.files() == before
        return run

    def assert_estimate(self, command, **expected):
        run = self.trial(*command)
        assert run.returncode == 0, run.stderr
        estimate = json.loads(run.stdout)
        assert {key: estimate[key] for key in expected} == expected
        return estimate


@pytest.fixture
def estimator(tmp_path, exit_stack):
    return Estimator(tmp_path, exit_stack)


class TestLoops:
    @needs_pytorch_2_6
    def test_a_loop_gets_the_plan_of_four_machines(self, estimator):
        estimator.assert_estimate(
            [PROGRAM, "join"],
            method="sparse",
            trainedWeights=10,
            lrFactor=2,
            stepsPerWorker=20,
            evaluations=None,
        )

    @pytest.mark.slow
    @needs_pytorch_2_6
    def test_a_short_training_is_ended_before_it_saves(self, estimator):
        run = estimator.trial(PROGRAM, "join", "320")
        assert run.returncode == 1
        assert "ended its training after 2 optimizer steps" in run.stderr

    @pytest.mark.slow
    @needs_pytorch_2_6
    def test_a_program_that_never_joins_is_ended_before_it_saves(self, estimator):
        run = estimator.trial("-c", NEVER_JOINS)
        assert run.returncode == 1
        assert "dpwa.join(" in run.stderr

    @pytest.mark.slow
    def test_the_two_calls_leave_the_workers_of_their_own_configuration_alone(self, estimator):
        with (
            socket.create_server(("127.0.0.1", 0)) as a,
            socket.create_server(("127.0.0.1", 0)) as b,
        ):
            workers = [
                {"name": name, "host": "127.0.0.1", "port": server.getsockname()[1]}
                for name, server in [("a", a), ("b", b)]
            ]
            (estimator.work / "dpwa.yaml").write_text(f"workers: {json.dumps(workers)}")

            estimator.assert_estimate(
                [PROGRAM, "two_calls", "{name}"], workers=2, lrFactor=1, stepsPerWorker=None
            )

            a.setblocking(False)
            with pytest.raises(BlockingIOError):
                a.accept()


@pytest.mark.slow
class TestFrameworks:
    @needs("transformers")
    def test_a_trainer_divides_its_accumulation_and_keeps_the_checkpoints_of_a_real_run(
        self, estimator
    ):
        subprocess.run([sys.executable, PROGRAM, "trainer"], cwd=estimator.work, check=True)
        for name in "finally", "at-exit":
            (estimator.work / name).unlink()

        plan = dict(accumulation=2, recipeAccumulation=8, lrFactor=1, steps=120, stepsPerWorker=30)
        estimator.assert_estimate([PROGRAM, "trainer"], resumes=False, **plan)
        estimator.assert_estimate([PROGRAM, "trainer", "out/checkpoint-5"], resumes=True)

    @needs("transformers")
    def test_the_steps_are_those_of_the_program_if_its_sampler_repeats_batches(self, estimator):
        (estimator.work / "out").mkdir()  # as the Trainer does before Dpwa is involved
        estimator.assert_estimate(
            [PROGRAM, "repeats"], stepsPerWorker=250, lrFactor=2, maxLrFactor=5
        )

    @needs("lightning")
    def test_lightning_writes_no_checkpoints_and_no_logs(self, estimator):
        estimator.assert_estimate(
            [PROGRAM, "lightning"], lrFactor=2, stepsPerWorker=40, evaluations=0
        )

    @pytest.mark.parametrize(
        "program",
        [
            pytest.param("evaluating_trainer", marks=needs("transformers")),
            pytest.param("validating_lightning", marks=needs("lightning")),
        ],
    )
    def test_one_evaluation_is_timed_without_the_hooks_that_save(self, estimator, program):
        (estimator.work / "out").mkdir()

        estimate = estimator.assert_estimate([PROGRAM, program], evaluations=8)

        assert estimate["alone"]["seconds"]["evaluations"] >= 8 * SECONDS_PER_EVALUATION
        assert estimate["stepSeconds"] < SECONDS_PER_EVALUATION / 4

    @needs("lightning")
    def test_lightning_times_its_validation_after_a_resume(self, estimator):
        subprocess.run(
            [sys.executable, PROGRAM, "lightning_checkpoint"], cwd=estimator.work, check=True
        )
        for name in "finally", "at-exit":
            (estimator.work / name).unlink()

        estimate = estimator.assert_estimate([PROGRAM, "validating_lightning", "out/last.ckpt"])

        assert estimate["alone"]["seconds"]["evaluations"] >= 8 * SECONDS_PER_EVALUATION

    @needs("transformers")
    def test_a_worker_with_its_own_data_takes_all_steps_of_its_epochs(self, estimator):
        (estimator.work / "out").mkdir()
        estimator.variables["DPWA_DIVIDE_DATA"] = "0"
        estimator.assert_estimate([PROGRAM, "trainer"], steps=120, stepsPerWorker=120)

    @needs("accelerate")
    def test_the_short_last_step_of_each_epoch_counts(self, estimator):
        estimator.assert_estimate([PROGRAM, "five_samples"], steps=1000, stepsPerWorker=250)


@pytest.mark.trainers
@needs("ultralytics")
class TestYolo:
    def test_yolo_leaves_no_run_folder(self, estimator, tmp_path):
        from tests.support import shapes

        temporary = tmp_path / "tmp"
        temporary.mkdir()
        estimator.variables.update(shapes.offline(tmp_path), TMPDIR=str(temporary))
        estimator.variables.pop(
            "PYTEST_CURRENT_TEST", None
        )  # YOLO would write into its own package
        model, data = shapes.write_task(tmp_path, "detect", 32, 8, True)
        program = (
            f"from ultralytics import YOLO; YOLO({str(model)!r}).train("
            f"data={str(data)!r}, imgsz=64, batch=4, nbs=32, epochs=10, plots=False)"
        )

        estimator.assert_estimate(
            ["-c", program], accumulation=2, recipeAccumulation=8, evaluations=11
        )

        assert [path for path in temporary.glob("dpwa-*") if path.is_dir()] == []
