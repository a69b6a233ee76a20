"""``dpwa run --estimate`` with real frameworks: it finds their plans, and changes no file."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import markers
from teams import TIMEOUT, InFolder, needs

PROGRAM = str(Path(__file__).with_name("saving_programs.py"))

NEVER_JOINS = """\
import torch
weight = torch.nn.Parameter(torch.ones(1))
try:
    torch.optim.SGD([weight]).step()
finally:
    torch.save(weight, "model.pt")
"""


class Estimate(InFolder):
    def setUp(self):
        super().setUp()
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
        self.assertEqual(before, self.files())
        return run

    def assert_estimate(self, command, **expected):
        run = self.trial(*command)
        self.assertEqual(0, run.returncode, run.stderr)
        estimate = json.loads(run.stdout)
        self.assertEqual(expected, {key: estimate[key] for key in expected})


class Loops(Estimate):
    @needs()
    def test_a_loop_gets_the_plan_of_four_machines(self):
        self.assert_estimate(
            [PROGRAM, "join"], method="sparse", trainedWeights=10, lrFactor=2, stepsPerWorker=20
        )

    @markers.slow
    @needs()
    def test_a_short_training_is_ended_before_it_saves(self):
        run = self.trial(PROGRAM, "join", "320")
        self.assertEqual(1, run.returncode)
        self.assertIn("ended its training after 2 steps", run.stderr)

    @markers.slow
    @needs()
    def test_a_program_that_never_joins_is_ended_before_it_saves(self):
        run = self.trial("-c", NEVER_JOINS)
        self.assertEqual(1, run.returncode)
        self.assertIn("dpwa.join(", run.stderr)

    @markers.slow
    def test_the_two_calls_leave_the_workers_of_their_own_configuration_alone(self):
        with (
            socket.create_server(("127.0.0.1", 0)) as a,
            socket.create_server(("127.0.0.1", 0)) as b,
        ):
            workers = [
                {"name": name, "host": "127.0.0.1", "port": server.getsockname()[1]}
                for name, server in [("a", a), ("b", b)]
            ]
            (self.work / "dpwa.yaml").write_text(f"workers: {json.dumps(workers)}")

            self.assert_estimate(
                [PROGRAM, "two_calls", "{name}"], workers=2, lrFactor=1, stepsPerWorker=None
            )

            a.setblocking(False)
            self.assertRaises(BlockingIOError, a.accept)


@markers.slow
class Frameworks(Estimate):
    @needs("transformers")
    def test_a_trainer_divides_its_accumulation_and_keeps_the_checkpoints_of_a_real_run(self):
        subprocess.run([sys.executable, PROGRAM, "trainer"], cwd=self.work, check=True)
        for name in "finally", "at-exit":
            (self.work / name).unlink()

        plan = dict(accumulation=2, recipeAccumulation=8, lrFactor=1, stepsPerWorker=120)
        self.assert_estimate([PROGRAM, "trainer"], resumes=False, **plan)
        self.assert_estimate([PROGRAM, "trainer", "out/checkpoint-5"], resumes=True)

    @needs("transformers")
    def test_the_steps_are_those_of_the_program_if_its_sampler_repeats_batches(self):
        (self.work / "out").mkdir()  # as the Trainer does before Dpwa is involved
        self.assert_estimate([PROGRAM, "repeats"], stepsPerWorker=250, lrFactor=2, maxLrFactor=5)

    @needs("lightning")
    def test_lightning_writes_no_checkpoints_and_no_logs(self):
        self.assert_estimate([PROGRAM, "lightning"], lrFactor=2, stepsPerWorker=40)


@markers.trainers
@needs("ultralytics")
class Yolo(Estimate):
    def test_yolo_leaves_no_run_folder(self):
        import shapes

        temporary = self.folder / "tmp"
        temporary.mkdir()
        self.variables.update(shapes.offline(self.folder), TMPDIR=str(temporary))
        self.variables.pop("PYTEST_CURRENT_TEST", None)  # YOLO would write into its own package
        model, data = shapes.write_task(self.folder, "detect", 32, 8, True)
        program = (
            f"from ultralytics import YOLO; YOLO({str(model)!r}).train("
            f"data={str(data)!r}, imgsz=64, batch=4, nbs=32, epochs=10, plots=False)"
        )

        self.assert_estimate(["-c", program], accumulation=2, recipeAccumulation=8)

        self.assertEqual([], [path for path in temporary.glob("dpwa-*") if path.is_dir()])
