"""Unchanged programs of Ultralytics YOLO below ``dpwa run``, compared with one process."""

import collections
import csv
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import markers
import torch
from teams import TIMEOUT, InFolder, needs
from test_adapters import free_ports

pytestmark = markers.trainers

PROGRAM = str(Path(__file__).with_name("yolo_program.py"))
YOLO = str(Path(sys.executable).with_name("yolo"))
DPWA = [sys.executable, "-m", "dpwa"]

# An epoch has 20 batches, so the warm-up takes the first five epochs, and the mosaic the first six.
IMAGES = 160
EPOCHS = 8
WARMUP_EPOCHS = 5
RECIPE = dict(
    imgsz=64, batch=8, nbs=32, epochs=EPOCHS, close_mosaic=2, optimizer="SGD", plots=False
)

# It fails if the checkpoint needs Dpwa.
LOAD = """
import sys
sys.modules["dpwa"] = None
from ultralytics import YOLO
YOLO(sys.argv[1]).val(data=sys.argv[2], imgsz=64, plots=False)
"""


def files_in(folder):
    """Returns the names in a run folder, without the plots of a worker's own first batches."""
    names = {path.relative_to(folder).as_posix() for path in folder.rglob("*")}
    return {name for name in names if not name.startswith("train_batch")} - {".dpwa.json"}


def rows_in(folder):
    return list(csv.DictReader((folder / "results.csv").read_text().splitlines()))


def epochs_in(folder):
    return [int(row["epoch"]) for row in rows_in(folder)]


def fitness_of(checkpoint):
    return torch.load(checkpoint, weights_only=False)["train_metrics"]["fitness"]


@needs("ultralytics")
class WithYolo(InFolder):
    """Starts commands, each on a machine that has a folder of its own."""

    def setUp(self):
        import shapes

        super().setUp()
        self.notes_folder = self.folder / "notes"
        self.notes_folder.mkdir()
        self.temporary = self.folder / "tmp"
        self.temporary.mkdir()
        self.variables = {
            **os.environ,
            **shapes.offline(self.folder),
            "NOTES": str(self.notes_folder),
            "TMPDIR": str(self.temporary),
        }
        self.variables.pop("PYTEST_CURRENT_TEST", None)  # YOLO would write into its own package
        self.model, self.data = shapes.write_task(self.folder, "detect", IMAGES, 16, True)

    def start(self, machine, *command, **variables):
        home = self.folder / machine
        home.mkdir(exist_ok=True)
        with open(self.folder / f"{machine}.log", "w") as log:
            process = subprocess.Popen(
                command,
                cwd=home,
                stdout=log,
                stderr=log,
                env={**self.variables, "XDG_DATA_HOME": str(home / ".data"), **variables},
                start_new_session=True,
            )
        process.machine = machine
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def log(self, machine):
        return (self.folder / f"{machine}.log").read_text()

    def finish(self, *processes):
        for process in processes:
            self.assertEqual(0, process.wait(TIMEOUT), self.log(process.machine)[-6000:])

    def until(self, condition):
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def program(self, arguments=None, **script):
        own = dict(RECIPE, model=str(self.model), data=str(self.data), project=None)
        script["arguments"] = {**own, **(arguments or {})}
        return [sys.executable, PROGRAM, json.dumps(script)]

    def start_workers(self, command, workers=2, machine="pc"):
        options = ["--workers", str(workers), "--method", "sparse", "--no-pin"]
        return self.start(machine, *DPWA, "run", *options, "--", *command)

    def start_relay(self, keeps=True):
        """Returns a function that starts a command on a new machine of the run."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        self.finish(self.start("home", *DPWA, "token", "--workers", "2", address))
        token = self.token = next(
            word for word in self.log("home").split() if word.startswith("dpwa1-")
        )
        self.start("relay", *DPWA, "relay", token, *(["--keep", "runs"] if keeps else []))
        self.until(lambda: "listens" in self.log("relay"))

        def join(machine, command, **variables):
            options = ["--no-pin", "--join", token, "--address", f"127.0.0.1:{free_ports(1)[0]}"]
            command = [*DPWA, "run", *options, "--", *command]
            return self.start(machine, *command, MACHINE=machine, **variables)

        return join

    def has_signal(self, name):
        return (self.notes_folder / name).exists()

    def notes(self, key, *names):
        """Returns the notes that have a key, of some workers or of all but the single process."""
        files = [self.notes_folder / f"{name}.jsonl" for name in names]
        files = files or set(self.notes_folder.glob("*.jsonl")) - {
            self.notes_folder / "alone.jsonl"
        }
        notes = [json.loads(line) for file in files for line in file.read_text().splitlines()]
        return [note for note in notes if key in note]

    def values(self, key, *names):
        return [note[key] for note in self.notes(key, *names)]

    def run_folder(self, machine):
        (folder,) = (self.folder / machine).glob("runs/*/*")
        return folder

    def assert_all_read(self, at_most):
        """Each image was read in each epoch, and all together at most so many times too often."""
        read = collections.Counter(image for batch in self.values("images") for image in batch)
        self.assertEqual([], [image for image in range(IMAGES) if read[image] < EPOCHS])
        self.assertLessEqual(read.total(), at_most * EPOCHS * IMAGES)

    def assert_recipe_of_one_process(self):
        """Compares each batch of each worker with those of the same epoch in one process."""
        alone = collections.defaultdict(list)
        for batch in self.notes("images", "alone"):
            alone[batch["epoch"]].append(batch)
        for batch in self.notes("images"):
            epoch = batch["epoch"]
            last = alone[epoch][-1]
            self.assertEqual(last["has_mosaic"], batch["has_mosaic"])
            self.assertEqual(last["warmup_epochs"], batch["warmup_epochs"])
            self.assertIn(batch["head_weight"], (None, last["head_weight"]))
            # The epochs of the workers begin and end within a step of the run's.
            near = [*alone[epoch - 1][-8:], *alone[epoch], *alone[epoch + 1][:8]]
            for key in ("rate", "momentum"):
                if epoch > WARMUP_EPOCHS:
                    self.assertAlmostEqual(last[key], batch[key])
                self.assertLessEqual(batch[key], 1.01 * max(one[key] for one in near), batch)
                self.assertGreaterEqual(batch[key], 0.9 * min(one[key] for one in near), batch)


class OneRun(WithYolo):
    def test_a_relay_and_a_replacement_give_the_samples_rates_and_files_of_one_process(self):
        alone = self.start("alone", *self.program({"plots": True}))
        join = self.start_relay()
        pauses = {"first": [2, "never"], "second": [3, "third-trains"]}
        program = self.program({"plots": True}, together=["first", "second"], pauses=pauses)
        first = join("first", program)
        self.until(lambda: self.has_signal("first-trains"))
        second = join("second", program)
        self.until(lambda: any(self.has_signal(f"first-epoch-{n}") for n in range(2, EPOCHS)))
        os.killpg(first.pid, signal.SIGTERM)
        first.wait(TIMEOUT)
        self.finish(alone, join("third", program), second)

        self.assert_all_read(at_most=1.5)
        self.assert_recipe_of_one_process()
        (folder,) = map(Path, self.values("folder"))
        self.assertEqual(self.run_folder("third"), folder)
        self.assertEqual(files_in(self.run_folder("alone")), files_in(folder))
        self.assertEqual(rows_in(self.run_folder("alone"))[0].keys(), rows_in(folder)[0].keys())
        # The replacement has the rows of the epochs before its own.
        self.assertEqual((1, EPOCHS), (epochs_in(folder)[0], epochs_in(folder)[-1]))
        self.assertEqual(self.values("updates", "alone"), self.values("updates"))
        best = str(folder / "weights/best.pt")
        self.finish(self.start("user", sys.executable, "-c", LOAD, best, str(self.data)))

    def test_the_guide_turns_a_pulled_file_into_a_checkpoint_with_the_best_weights(self):
        import shapes

        self.finish(self.start_relay()("first", self.program({"epochs": 2})))
        self.finish(self.start("user", *DPWA, "pull", self.token, "model.safetensors"))
        guide = (Path(__file__).parents[2] / "docs/guides/yolo.md").read_text("utf-8")
        code = guide.split("```python\n")[1].split("```")[0]
        settings = f"architecture, names = {str(self.model)!r}, dict(enumerate({shapes.NAMES}))\n"
        self.finish(self.start("user", sys.executable, "-c", settings + code))

        files = self.folder / "user/pulled.pt", self.run_folder("first") / "weights/best.pt"
        pulled, best = (torch.load(file, weights_only=False)["model"] for file in files)
        torch.testing.assert_close(list(pulled.parameters()), list(best.parameters()))
        self.finish(self.start("user", sys.executable, "-c", LOAD, str(files[0]), str(self.data)))

    def test_a_paused_run_is_not_begun_again_over_its_checkpoint(self):
        join = self.start_relay(keeps=False)
        program = self.program({"exist_ok": True}, deaths={"first": 2})
        join("first", program).wait(TIMEOUT)
        folder = self.run_folder("first")
        before = {name: (folder / name).read_bytes() for name in ("results.csv", "weights/last.pt")}

        self.assertEqual(1, join("first", program).wait(TIMEOUT))

        self.assertIn("already made progress", self.log("first"))
        self.assertEqual(before, {name: (folder / name).read_bytes() for name in before})

    def test_a_worker_whose_peer_never_comes_takes_the_steps_of_one_process(self):
        worker = self.start_relay()("first", self.program(), DPWA_DIVIDE_ACCUMULATION="0")
        self.finish(self.start("alone", *self.program()), worker)
        self.assertIn("; all samples read", self.log("first"))
        for key in ("steps", "updates", "on_model_save"):
            self.assertEqual(self.values(key, "alone"), self.values(key), key)
        pairs = zip(self.notes("images"), self.notes("images", "alone"))
        for number, (batch, expected) in enumerate(pairs):
            self.assertAlmostEqual(expected["momentum"], batch["momentum"])
            # An epoch ends once less than a step of it is left.
            is_in_last_step = number % 20 >= 17
            if batch["epoch"] == expected["epoch"] or not is_in_last_step:
                self.assertAlmostEqual(expected["rate"], batch["rate"], msg=number)

    def test_two_workers_leave_one_folder_and_only_one_logs_and_uploads(self):
        self.finish(self.start_workers(self.program(together=["w1", "w2"])))
        self.assert_all_read(at_most=1.3)
        self.assertEqual(EPOCHS, epochs_in(self.run_folder("pc"))[-1])
        self.assertIn(", accumulation 2 instead of 4, ", self.log("pc"))
        self.assertTrue(self.values("on_fit_epoch_end", "w2"))
        for event in ("on_model_save", "on_train_end", "logger_on_pretrain_routine_start"):
            self.assertEqual(
                (True, []), (bool(self.values(event, "w1")), self.values(event, "w2")), event
            )
        self.assertEqual([], list(self.temporary.glob("dpwa-yolo-*")))
        self.assertEqual([], list((self.folder / "pc").glob("*.safetensors")))

    def test_a_worker_that_falls_behind_skips_to_the_epoch_and_recipe_of_the_run(self):
        pauses = {"w2": [0, "w1-epoch-6"], "w1": [7, "w2-epoch-7"]}
        program = self.program(together=["w1", "w2"], pauses=pauses)
        self.finish(self.start("alone", *self.program()), self.start_workers(program))
        self.assertNotIn(3, self.values("on_fit_epoch_end", "w2"))
        last = self.notes("images", "w2")[-1]
        expected = self.notes("images", "alone")[-1]
        for key in ("epoch", "rate", "momentum", "has_mosaic", "head_weight"):
            self.assertAlmostEqual(expected[key], last[key], msg=key)

    def test_early_stopping_ends_the_run_in_the_epoch_of_one_process(self):
        # The second worker waits, so that the first skips no epoch.
        script = dict(arguments={"patience": 2}, best_epoch=1)
        program = self.program(**script, together=["w1", "w2"], pauses={"w2": [1, "w1-epoch-3"]})
        self.finish(self.start("alone", *self.program(**script)), self.start_workers(program))
        folder = self.run_folder("pc")
        self.assertEqual([1, 2, 3, 4], epochs_in(self.run_folder("alone")))
        self.assertEqual([1, 2, 3, 4], epochs_in(folder))
        self.assertEqual(1 / 2, fitness_of(folder / "weights/best.pt"))
        self.assertIn("w1 stopped the run", self.log("pc"))

    def test_a_worker_that_runs_out_of_memory_rejoins_with_half_the_batch(self):
        pauses = {"w1": [EPOCHS - 1, f"w2-epoch-{EPOCHS - 1}"]}
        program = self.program(together=["w1", "w2"], small_gpus=["w2"], pauses=pauses)
        self.finish(self.start_workers(program))
        self.assert_all_read(at_most=1.4)
        sizes = [len(batch) for batch in self.values("images", "w2")]
        self.assertEqual([8, 8, 4, 4], sizes[:4])
        last, expected = (self.notes("images", name)[-1] for name in ("w2", "w1"))
        self.assertEqual(expected["rate"], last["rate"])
        self.assertEqual([3.0], list(set(self.values("warmup_epochs"))))


class Losses(WithYolo):
    def test_the_next_worker_continues_the_folder_of_a_lost_main_process_with_its_best(self):
        # Only the first worker validates the best epoch.
        pauses = {"w2": [0, "w1-epoch-3"]}
        program = self.program(together=["w1", "w2"], best_epoch=1, pauses=pauses, deaths={"w1": 3})
        self.start_workers(program).wait(TIMEOUT)
        folder = self.run_folder("pc")
        self.assertEqual([str(folder)], self.values("folder", "w2"), self.log("pc")[-6000:])
        self.assertEqual([1, 2, 3], epochs_in(folder)[:3])
        self.assertEqual(sorted({*epochs_in(folder), EPOCHS}), epochs_in(folder))
        self.assertEqual(1 / 2, fitness_of(folder / "weights/best.pt"))
        self.assertEqual(1 / 8, fitness_of(folder / "weights/last.pt"))
        self.assertEqual(1, len(self.values("logger_on_pretrain_routine_start", "w2")))
        self.assertIn(f"save_dir: {folder}", (folder / "args.yaml").read_text())

    def test_the_folder_is_found_after_all_workers_have_run_out_of_memory(self):
        both = ["w1", "w2"]
        script = dict(together=both, small_gpus=both, deaths={"w1": 2})
        self.start_workers(self.program(**script, pauses={"w2": [1, "w1-epoch-2"]})).wait(TIMEOUT)
        self.assertEqual([str(self.run_folder("pc"))], self.values("folder", "w2"))

    def test_a_late_worker_that_runs_out_of_memory_does_not_get_the_mosaic_back(self):
        join = self.start_relay()
        pauses = {"first": [6, "second-epoch-7"]}
        program = self.program({"close_mosaic": 4}, small_gpus=["second"], pauses=pauses)
        first = join("first", program)
        self.until(lambda: self.has_signal("first-epoch-6"))
        self.finish(join("second", program), first)
        self.assertIn(4, map(len, self.values("images", "second")))
        self.assertEqual({False}, set(self.values("has_mosaic", "second")))

    def test_a_resume_continues_the_samples_the_recipe_and_the_folder(self):
        alone = self.start("alone", *self.program())
        script = dict(together=["w1", "w2"], best_epoch=1)
        pauses = {"w2": [1, "w1-epoch-3"]}
        lost = self.program(**script, pauses=pauses, deaths={"w1": 3, "w2": 2})
        self.start_workers(lost).wait(TIMEOUT)
        folder = self.run_folder("pc")
        self.assertEqual([1, 2, 3], epochs_in(folder), self.log("pc")[-6000:])

        resumed = {"model": str(folder / "weights/last.pt"), "resume": True}
        self.finish(alone, self.start_workers(self.program(resumed, **script), workers=3))
        self.assertEqual(folder, self.run_folder("pc"))
        self.assert_all_read(at_most=1.4)
        self.assert_recipe_of_one_process()
        self.assertEqual(sorted({*epochs_in(folder), 1, 2, 3, EPOCHS}), epochs_in(folder))
        self.assertEqual(1 / 2, fitness_of(folder / "weights/best.pt"))

    def test_a_machine_that_resumes_with_its_old_token_keeps_its_checkpoint(self):
        join = self.start_relay(keeps=False)
        join("first", self.program(deaths={"first": 2})).wait(TIMEOUT)
        last = self.run_folder("first") / "weights/last.pt"
        join("first", self.program({"model": str(last), "resume": True}, deaths={"first": 2})).wait(
            TIMEOUT
        )
        self.assertIn("Resuming training", self.log("first"))
        self.assertEqual(1, torch.load(last, weights_only=False)["epoch"])

    def test_a_command_that_has_failed_after_its_training_finds_its_folder_again(self):
        join = self.start_relay()
        program = self.program({"epochs": 3}, best_epoch=0, fails_once=True)
        self.assertEqual(1, join("first", program).wait(TIMEOUT))
        rows = rows_in(self.run_folder("first"))
        self.finish(join("first", program))
        self.assertEqual(rows, rows_in(self.run_folder("first")))
        self.assertEqual(1 / 2, fitness_of(self.run_folder("first") / "weights/best.pt"))

    def test_a_late_worker_unfreezes_and_averages_the_layers_that_its_peer_has_unfrozen(self):
        join = self.start_relay()
        pauses = {"first": [5, "second-epoch-7"]}
        program = self.program({"freeze": 2, "save_period": 1}, unfreezes_at=1, pauses=pauses)
        first = join("first", program)
        self.until(lambda: self.has_signal("first-epoch-5"))
        self.finish(join("second", program), first)
        initial, *_ = self.values("backbone", "first")
        model, average, is_trained = self.values("backbone", "second")[0]
        self.assertTrue(is_trained)
        self.assertNotEqual(initial[0], model)
        self.assertEqual(model, average)
        self.assertEqual({None}, set(self.values("saved_folder", "second")))


class Stages(WithYolo):
    def test_a_machine_without_a_shared_disk_finds_the_weights_of_the_first_stage(self):
        join = self.start_relay()
        script = dict(together=["first", "second"], best_epoch=0, trains_twice=True)
        program = self.program({"epochs": 3}, **script)
        self.finish(join("first", program), join("second", program))
        (best, last), (other_best, other_last) = self.values("stage", "first", "second")
        self.assertEqual(last, other_last)
        self.assertNotEqual(best, other_best)
        self.assertIn("has written its own", self.log("first") + self.log("second"))
        # Both have trained the second stage, on the same frozen layers.
        frozen = [set(self.values("frozen", name)) for name in ("first", "second")]
        self.assertEqual(*frozen)
        self.assertEqual(1, len(frozen[0]))

    def test_a_slow_follower_leaves_the_files_of_the_second_stage_in_a_reused_folder_alone(self):
        script = dict(together=["w1", "w2"], trains_twice=True, slow_follower="w2")
        self.finish(self.start_workers(self.program({"epochs": 2, "exist_ok": True}, **script)))
        self.assertIn("freeze: 2", (self.run_folder("pc") / "args.yaml").read_text())
        self.assertNotIn("has written its own", self.log("pc"))

    def test_a_training_in_a_callback_is_left_alone(self):
        self.finish(self.start_workers(self.program(together=["w1", "w2"], has_probe=True)))
        self.assert_all_read(at_most=1.3)
        first, second = self.values("probe_steps", "w1", "w2")
        self.assertEqual(first, second)
        self.assertGreater(first, 15)  # most of its 20 batches end a step in the warm-up


class Commands(WithYolo):
    def command(self, *arguments):
        files = [f"model={self.model}", f"data={self.data}"]
        return [YOLO, "train", *files, "imgsz=64", "epochs=2", "batch=8", *arguments]

    def test_yolo_train_runs_the_other_tasks(self):
        import shapes

        for task in ("segment", "pose", "classify"):
            with self.subTest(task):
                self.model, self.data = shapes.write_task(self.folder / task, task, 96, 16)
                self.finish(self.start_workers(self.command(f"task={task}"), machine=f"pc-{task}"))
                self.assertIn("; all samples read", self.log(f"pc-{task}"))
                folder = self.run_folder(f"pc-{task}")
                self.assertEqual(2, epochs_in(folder)[-1])
                self.assertLessEqual({"results.png", "weights/best.pt"}, files_in(folder))

    def test_what_cannot_work_is_refused_before_a_folder_exists(self):
        for argument in ("time=1", "rect=True", "batch=-1"):
            with self.subTest(argument):
                self.assertEqual(1, self.start_workers(self.command(argument)).wait(TIMEOUT))
                self.assertIn(f"YOLO's {argument.removesuffix('1')}", self.log("pc"))
                self.assertNotIn("Traceback", self.log("pc"))
                self.assertFalse((self.folder / "pc/runs").exists())

    def test_tuning_is_refused(self):
        source = f"from ultralytics import YOLO; YOLO({str(self.model)!r}).tune(iterations=2)"
        self.assertEqual(1, self.start_workers([sys.executable, "-c", source]).wait(TIMEOUT))
        self.assertIn("YOLO's tune() is not supported", self.log("pc"))
        self.assertFalse((self.folder / "pc/runs").exists())

    def test_a_trainer_that_has_not_joined_is_stopped(self):
        source = f"import dpwa; dpwa.init(); exec(open({PROGRAM!r}).read())"
        program = [sys.executable, "-c", source, self.program()[-1]]
        shutil.copy(self.configure(2), self.temporary)
        config = str(self.temporary / "dpwa.yaml")
        self.assertEqual(1, self.start("pc", *program, DPWA_NAME="w1", DPWA_CONFIG=config).wait())
        self.assertIn("YOLO joins only below dpwa run", self.log("pc"))


@needs("ultralytics")
class Parts(InFolder):
    def test_gpu_indices_give_way_only_to_the_one_gpu_of_the_worker(self):
        from dpwa._patches.ultralytics import patch_devices

        module = SimpleNamespace(select_device=lambda device: device)
        patch_devices(module)
        for visible, device, expected in (
            ("1", 0, ""),
            ("1", "cuda:0", ""),
            ("1", [0, 1], ""),
            ("1", "cpu", "cpu"),
            ("0,1", 1, 1),
            ("", 1, 1),
        ):
            with mock.patch.dict(os.environ, CUDA_VISIBLE_DEVICES=visible):
                self.assertEqual(expected, module.select_device(device), (visible, device))

    def folder_of(self, starts_run, run="run"):
        """Returns a worker that has only the parts that a ``RunFolder`` uses."""
        from ultralytics.cfg import get_save_dir

        from dpwa._integrations.ultralytics.folder import RunFolder

        args = SimpleNamespace(project=self.folder, name="train", task="detect", exist_ok=False)
        validator = mock.Mock()
        trainer = SimpleNamespace(args=args, resume=False, best_fitness=None, validator=validator)
        folder = RunFolder(trainer, starts_run)
        self.addCleanup(folder.remove_private)
        folder._point_to(get_save_dir(args))
        trainer.wdir.mkdir(parents=True)
        (trainer.save_dir / "args.yaml").write_text("{}")
        training = mock.Mock()
        training.core.engine.read_main_state.return_value = run.encode()

        def save_model(fitness):
            if fitness == trainer.best_fitness:
                torch.save(fitness, trainer.best)

        def end_epoch(fitness):
            trainer.best_fitness = max(fitness, trainer.best_fitness or 0)
            folder.save_checkpoints(lambda: save_model(fitness))

        return SimpleNamespace(enter=lambda: folder.enter(training), end_epoch=end_epoch)

    def test_a_main_process_that_returns_keeps_the_better_best_of_its_stand_in(self):
        first, second = self.folder_of(starts_run=True), self.folder_of(starts_run=False)
        first.enter()
        first.end_epoch(0.5)
        second.enter()
        second.end_epoch(0.7)
        first.end_epoch(0.6)
        self.assertEqual(0.7, torch.load(self.folder / "train/weights/best.pt"))

    def test_a_successor_replaces_a_partial_best(self):
        first, second = self.folder_of(starts_run=True), self.folder_of(starts_run=False)
        first.enter()
        first.end_epoch(0.5)
        second.end_epoch(0.4)
        os.truncate(self.folder / "train/weights/best.pt", 100)
        second.enter()
        self.assertEqual(0.4, torch.load(self.folder / "train/weights/best.pt"))

    def test_a_peer_cannot_lead_a_worker_into_the_folder_of_another_run(self):
        first = self.folder_of(starts_run=True)
        first.enter()
        first.end_epoch(0.5)
        other = self.folder_of(starts_run=False, run="../train")
        other.enter()
        other.end_epoch(0.9)
        self.assertEqual(0.5, torch.load(self.folder / "train/weights/best.pt"))
        self.assertEqual(0.9, torch.load(self.folder / "train2/weights/best.pt"))

    def test_rows_of_a_peer_are_numbers_and_only_fill_gaps(self):
        from dpwa._integrations.ultralytics.results import Results
        from dpwa._native.received import MalformedError

        results = Results()
        load = results.history_part().load
        with self.assertRaises(MalformedError):
            load([[1, "=cmd()"]])
        load([[1, 0.5], [2, 0.25], [3, 0.1, 0.1], [9, 0.1]])
        file = self.folder / "results.csv"
        file.write_text("epoch,loss\n2,0.3\n4,0.2\n4,0.15\n")
        results.complete(file, last_epoch=4)
        self.assertEqual("epoch,loss\n1,0.5\n2,0.3\n4,0.15\n", file.read_text())
