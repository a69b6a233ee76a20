"""The integrations with the real frameworks and the real launchers. tests/python.sh runs it."""

import json
import socket
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import markers
import torch
from teams import needs

pytestmark = markers.versions

HERE = Path(__file__).resolve().parent
TORCHRUN = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc_per_node", "2"]
DPWA_RUN = [sys.executable, "-m", "dpwa", "run", "--workers", "2", "--", sys.executable]


class FrameworkCases:
    """What every integration promises.

    The data have 480 samples, so two workers take 60 batches of 4 in an epoch.
    """

    framework: str
    #: the file with the final model
    saved: str
    #: options for the run that is killed
    harder: list = []

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def test_equal_workers_divide_an_epoch_and_save_one_merged_model_without_a_process_group(self):
        reports, output = self.train(TORCHRUN, "--in-step", 55)

        self.assertEqual([False, False], [report["has_group"] for report in reports])
        self.assertEqual(480, len({row for report in reports for row in report["rows"]}))
        # Near the end, a worker helps with what it has not seen the other one read.
        first, second = (set(report["rows"][: 4 * 50]) for report in reports)
        self.assertFalse(first & second)
        self.assertEqual(1, output.count("; all samples read"), output)
        self.assertEqual(reports[0]["model"], reports[1]["model"])
        self.assert_saved(reports[0])
        self.assertEqual(1, output.count("learning rate × 2"), output)
        self.assertNotIn("which are now averaged", output)
        self.assertNotIn("firewall", output)
        for report in reports:
            self.assertEqual((1e-3, True), (report["rates"][0], report["rates"][-1] < 2e-4))

    @markers.slow
    def test_all_resume_after_a_kill_and_the_survivor_of_a_second_kill_saves(self):
        options = "--epochs", 3, "--save-every", 10, *self.harder
        # Halfway between two checkpoints.
        self.train(DPWA_RUN, *options, "--in-step", 66, "--kill", "0:66", "1:66", survivors=[])
        (report,), _ = self.train(
            DPWA_RUN, *options, "--in-step", 20, "--kill", "0:20", survivors=[1]
        )

        # Both had saved after 60 of 180 batches, so the schedule continues at two thirds of the
        # rate.
        self.assertAlmostEqual(2 / 3, report["rates"][0] / 1e-3, delta=0.08)
        # The survivor takes its own 120 batches, and about 100 that the other has left.
        self.assertAlmostEqual(230, len(report["rows"]) / 4, delta=20)
        self.assert_saved(report)

    def train(self, launcher, *options, survivors=(0, 1)):
        """Returns the reports of the workers that should have ended, and the output of all."""
        for file in self.folder.glob("progress*"):
            file.unlink()
        command = [*launcher, HERE / "programs.py", self.framework, *options]
        run = subprocess.run(
            list(map(str, command)),
            cwd=self.folder,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=600,
        )
        self.assertEqual(
            [f"report{worker}.json" for worker in survivors],
            sorted(file.name for file in self.folder.glob("report*")),
            run.stdout,
        )
        return [
            json.loads((self.folder / f"report{worker}.json").read_text()) for worker in survivors
        ], run.stdout

    def assert_saved(self, report):
        from programs import digest
        from safetensors.torch import load_file

        (path,) = self.folder.glob(self.saved)
        tensors = (
            load_file(path)
            if path.suffix == ".safetensors"
            else torch.load(path, weights_only=False)
        )
        self.assertEqual(report["trained"], digest(tensors.get("state_dict", tensors).values()))


@needs("transformers", "accelerate", "peft", "lightning")
class Trainer(FrameworkCases, unittest.TestCase):
    framework = "trainer"
    saved = "out/*model.safetensors"
    harder = ["--lora", "--bf16", "--accumulation", 2, "--best"]

    @markers.slow
    def test_one_worker_stops_all_early_and_a_stream_is_sharded(self):
        reports, _ = self.train(
            TORCHRUN,
            "--stream",
            "--steps",
            100_000,
            "--best",
            "--stop-early",
            "--save-every",
            30,
            "--in-step",
            30,
        )
        first, second = (set(report["rows"][: 4 * 20]) for report in reports)
        self.assertFalse(first & second)
        self.assertLess(max(len(report["rates"]) for report in reports), 10_000)
        self.assert_saved(reports[0])


@markers.slow
@needs("transformers", "accelerate", "peft", "lightning")
class Lightning(FrameworkCases, unittest.TestCase):
    framework = "lightning"
    saved = "final*.ckpt"
    harder = ["--bf16", "--accumulation", 2, "--loader-workers", 1]


@markers.slow
@needs("transformers", "accelerate", "peft", "lightning")
class Accelerate(FrameworkCases, unittest.TestCase):
    framework = "accelerate"
    saved = "model*.pt"
    harder = ["--bf16", "--accumulation", 2]


@needs("transformers", "accelerate", "peft", "lightning")
class Loop(FrameworkCases, unittest.TestCase):
    framework = "loop"
    saved = "model*.pt"

    @markers.slow
    def test_torchrun_on_two_machines_needs_no_shared_folder(self):
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        homes = [self.folder / "first", self.folder / "second"]
        runs = []
        for node, home in enumerate(homes):
            home.mkdir()
            (home / "dpwa.yaml").write_text("final_model: all\n")
            for name in ("progress0", "progress1"):  # only the test's own means to begin together
                (home / name).symlink_to(self.folder / name)
            torchrun = [
                *TORCHRUN[:3],
                "--nnodes",
                2,
                "--node_rank",
                node,
                "--master_addr",
                "127.0.0.1",
                "--master_port",
                port,
            ]
            command = list(
                map(str, [*torchrun, "--nproc_per_node", 1, HERE / "programs.py", self.framework])
            )
            runs.append(
                subprocess.Popen(
                    command, cwd=home, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
                )
            )
            self.addCleanup(runs[-1].kill)
        output = "".join(run.communicate(timeout=600)[0] for run in runs)

        self.assertEqual([0, 0], [run.returncode for run in runs], output)
        first, second = (
            json.loads((home / f"report{node}.json").read_text()) for node, home in enumerate(homes)
        )
        self.assertIn("Method sparse", output)
        self.assertEqual(first["model"], second["model"], output)

    @markers.slow
    def test_equal_workers_divide_an_epoch_and_save_one_merged_model_without_a_process_group(self):
        super().test_equal_workers_divide_an_epoch_and_save_one_merged_model_without_a_process_group()
