"""Unchanged programs of Ultralytics YOLO below ``dpwa run``, compared with one process."""

import collections
import csv
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import torch

from tests.support.clusters import free_ports
from tests.support.paths import PROGRAMS, REPOSITORY
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT, until
from tests.support.workspace import Workspace

pytestmark = [pytest.mark.trainers, needs("ultralytics")]

PROGRAM = str(PROGRAMS / "yolo_program.py")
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


class YoloMachines(Workspace):
    """Starts commands, each on a machine that has a folder of its own."""

    def __init__(self, folder, exit_stack):
        from tests.support import shapes

        super().__init__(folder, exit_stack)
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
        self.exit_stack.callback(process.wait)
        self.exit_stack.callback(process.terminate)
        return process

    def log(self, machine):
        return (self.folder / f"{machine}.log").read_text()

    def launcher_log(self, machine):
        """Returns all messages of ``dpwa run``, including those that its output leaves out."""
        return (self.folder / machine / "dpwa-logs/launcher.log").read_text()

    def finish(self, *processes):
        for process in processes:
            assert process.wait(TIMEOUT) == 0, self.log(process.machine)[-6000:]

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
        until(lambda: "listens" in self.log("relay"))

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
        assert [image for image in range(IMAGES) if read[image] < EPOCHS] == []
        assert read.total() <= at_most * EPOCHS * IMAGES

    def assert_recipe_of_one_process(self):
        """Compares each batch of each worker with those of the same epoch in one process."""
        alone = collections.defaultdict(list)
        for batch in self.notes("images", "alone"):
            alone[batch["epoch"]].append(batch)
        for batch in self.notes("images"):
            epoch = batch["epoch"]
            last = alone[epoch][-1]
            assert batch["has_mosaic"] == last["has_mosaic"]
            assert batch["warmup_epochs"] == last["warmup_epochs"]
            assert batch["head_weight"] in (None, last["head_weight"])
            # The epochs of the workers begin and end within a step of the run's.
            near = [*alone[epoch - 1][-8:], *alone[epoch], *alone[epoch + 1][:8]]
            for key in ("rate", "momentum"):
                if epoch > WARMUP_EPOCHS:
                    assert batch[key] == pytest.approx(last[key], abs=5e-8)
                assert batch[key] <= 1.01 * max(one[key] for one in near), batch
                assert batch[key] >= 0.9 * min(one[key] for one in near), batch


@pytest.fixture
def yolo(tmp_path, exit_stack):
    return YoloMachines(tmp_path, exit_stack)


class TestOneRun:
    def test_a_relay_and_a_replacement_give_the_samples_rates_and_files_of_one_process(self, yolo):
        alone = yolo.start("alone", *yolo.program({"plots": True}))
        join = yolo.start_relay()
        pauses = {"first": [2, "never"], "second": [3, "third-trains"]}
        program = yolo.program({"plots": True}, together=["first", "second"], pauses=pauses)
        first = join("first", program)
        until(lambda: yolo.has_signal("first-trains"))
        second = join("second", program)
        until(lambda: any(yolo.has_signal(f"first-epoch-{n}") for n in range(2, EPOCHS)))
        os.killpg(first.pid, signal.SIGTERM)
        first.wait(TIMEOUT)
        yolo.finish(alone, join("third", program), second)

        yolo.assert_all_read(at_most=1.5)
        yolo.assert_recipe_of_one_process()
        (folder,) = map(Path, yolo.values("folder"))
        assert folder == yolo.run_folder("third")
        assert files_in(folder) == files_in(yolo.run_folder("alone"))
        assert rows_in(folder)[0].keys() == rows_in(yolo.run_folder("alone"))[0].keys()
        # The replacement has the rows of the epochs before its own.
        assert (epochs_in(folder)[0], epochs_in(folder)[-1]) == (1, EPOCHS)
        assert yolo.values("updates") == yolo.values("updates", "alone")
        best = str(folder / "weights/best.pt")
        yolo.finish(yolo.start("user", sys.executable, "-c", LOAD, best, str(yolo.data)))

    def test_a_stopped_run_continues_where_it_was_and_pull_writes_its_files(self, yolo):
        join = yolo.start_relay()
        program = yolo.program(pauses={"first": [EPOCHS // 2, "never"]})
        first = join("first", program)
        until(lambda: yolo.has_signal(f"first-epoch-{EPOCHS // 2}"))
        yolo.finish(yolo.start("user", *DPWA, "stop", "--all", yolo.token), first)

        yolo.finish(yolo.start("user", *DPWA, "pull", yolo.token, "model.safetensors"))
        with open(yolo.folder / "user/model.safetensors", "rb") as file:
            header = json.loads(file.read(int.from_bytes(file.read(8), "little")))
        assert float(header["__metadata__"]["dpwa.progress"]) == pytest.approx(0.5, abs=0.02)
        yolo.finish(join("second", program))
        yolo.assert_all_read(at_most=1.05)

        yolo.finish(yolo.start("pc", *DPWA, "pull", yolo.token, "--", *program, MACHINE="pc"))
        pulled, saved = (
            torch.load(yolo.run_folder(machine) / "weights/best.pt", weights_only=False)["model"]
            for machine in ("pc", "second")
        )
        torch.testing.assert_close(list(pulled.parameters()), list(saved.parameters()))

    def test_the_guide_turns_a_pulled_file_into_a_checkpoint_with_the_best_weights(
        self, yolo, tmp_path
    ):
        from tests.support import shapes

        yolo.finish(yolo.start_relay()("first", yolo.program({"epochs": 2})))
        yolo.finish(yolo.start("user", *DPWA, "pull", yolo.token, "model.safetensors"))
        guide = (REPOSITORY / "docs/guides/yolo.md").read_text("utf-8")
        code = guide.split("```python\n")[1].split("```")[0]
        settings = f"architecture, names = {str(yolo.model)!r}, dict(enumerate({shapes.NAMES}))\n"
        yolo.finish(yolo.start("user", sys.executable, "-c", settings + code))

        files = tmp_path / "user/pulled.pt", yolo.run_folder("first") / "weights/best.pt"
        pulled, best = (torch.load(file, weights_only=False)["model"] for file in files)
        torch.testing.assert_close(list(pulled.parameters()), list(best.parameters()))
        yolo.finish(yolo.start("user", sys.executable, "-c", LOAD, str(files[0]), str(yolo.data)))

    def test_a_paused_run_is_not_begun_again_over_its_checkpoint(self, yolo):
        join = yolo.start_relay(keeps=False)
        program = yolo.program({"exist_ok": True}, deaths={"first": 2})
        join("first", program).wait(TIMEOUT)
        folder = yolo.run_folder("first")
        before = {name: (folder / name).read_bytes() for name in ("results.csv", "weights/last.pt")}

        assert join("first", program).wait(TIMEOUT) == 1

        assert "already made progress" in yolo.log("first")
        assert {name: (folder / name).read_bytes() for name in before} == before

    def test_a_worker_whose_peer_never_comes_takes_the_steps_of_one_process(self, yolo):
        worker = yolo.start_relay()("first", yolo.program(), DPWA_DIVIDE_ACCUMULATION="0")
        yolo.finish(yolo.start("alone", *yolo.program()), worker)
        assert "; all samples read" in yolo.log("first")
        assert "Samples: 1,280 of 1,280 read" in yolo.launcher_log("first")
        for key in ("steps", "updates", "on_model_save"):
            assert yolo.values(key) == yolo.values(key, "alone"), key
        pairs = zip(yolo.notes("images"), yolo.notes("images", "alone"))
        for number, (batch, expected) in enumerate(pairs):
            assert batch["momentum"] == pytest.approx(expected["momentum"], abs=5e-8)
            # An epoch ends once less than a step of it is left.
            is_in_last_step = number % 20 >= 17
            if batch["epoch"] == expected["epoch"] or not is_in_last_step:
                assert batch["rate"] == pytest.approx(expected["rate"], abs=5e-8), number

    def test_two_workers_leave_one_folder_and_only_one_logs_and_uploads(self, yolo, tmp_path):
        yolo.finish(yolo.start_workers(yolo.program(together=["w1", "w2"], notes_evaluations=True)))
        yolo.assert_all_read(at_most=1.3)
        assert epochs_in(yolo.run_folder("pc"))[-1] == EPOCHS
        assert ", accumulation 2 instead of 4, " in yolo.log("pc")
        assert yolo.values("on_fit_epoch_end", "w2")
        assert "metrics/mAP50(B)" in yolo.values("evaluation", "w1")[-1]["metrics"]
        for event in ("on_model_save", "on_train_end", "logger_on_pretrain_routine_start"):
            assert yolo.values(event, "w1"), event
            assert yolo.values(event, "w2") == [], event
        assert list(yolo.temporary.glob("dpwa-yolo-*")) == []
        assert list((tmp_path / "pc").glob("*.safetensors")) == []

    def test_a_worker_that_falls_behind_skips_to_the_epoch_and_recipe_of_the_run(self, yolo):
        pauses = {"w2": [0, "w1-epoch-6"], "w1": [7, "w2-epoch-7"]}
        program = yolo.program(together=["w1", "w2"], pauses=pauses)
        yolo.finish(yolo.start("alone", *yolo.program()), yolo.start_workers(program))
        assert 3 not in yolo.values("on_fit_epoch_end", "w2")
        last = yolo.notes("images", "w2")[-1]
        expected = yolo.notes("images", "alone")[-1]
        for key in ("epoch", "rate", "momentum", "has_mosaic", "head_weight"):
            assert last[key] == pytest.approx(expected[key], abs=5e-8), key

    def test_early_stopping_ends_the_run_in_the_epoch_of_one_process(self, yolo):
        # The second worker waits, so that the first skips no epoch.
        script = dict(arguments={"patience": 2}, best_epoch=1)
        program = yolo.program(**script, together=["w1", "w2"], pauses={"w2": [1, "w1-epoch-3"]})
        yolo.finish(yolo.start("alone", *yolo.program(**script)), yolo.start_workers(program))
        folder = yolo.run_folder("pc")
        assert epochs_in(yolo.run_folder("alone")) == [1, 2, 3, 4]
        assert epochs_in(folder) == [1, 2, 3, 4]
        assert fitness_of(folder / "weights/best.pt") == 1 / 2
        assert "w1 stopped the run" in yolo.log("pc")

    def test_a_worker_that_runs_out_of_memory_rejoins_with_half_the_batch(self, yolo):
        pauses = {"w1": [EPOCHS - 1, f"w2-epoch-{EPOCHS - 1}"]}
        program = yolo.program(together=["w1", "w2"], small_gpus=["w2"], pauses=pauses)
        yolo.finish(yolo.start_workers(program))
        yolo.assert_all_read(at_most=1.4)
        sizes = [len(batch) for batch in yolo.values("images", "w2")]
        assert sizes[:4] == [8, 8, 4, 4]
        last, expected = (yolo.notes("images", name)[-1] for name in ("w2", "w1"))
        assert last["rate"] == expected["rate"]
        assert list(set(yolo.values("warmup_epochs"))) == [3.0]


class TestLosses:
    def test_the_next_worker_continues_the_folder_of_a_lost_main_process_with_its_best(self, yolo):
        # Only the first worker validates the best epoch.
        pauses = {"w2": [0, "w1-epoch-3"]}
        program = yolo.program(together=["w1", "w2"], best_epoch=1, pauses=pauses, deaths={"w1": 3})
        yolo.start_workers(program).wait(TIMEOUT)
        folder = yolo.run_folder("pc")
        assert yolo.values("folder", "w2") == [str(folder)], yolo.log("pc")[-6000:]
        assert epochs_in(folder)[:3] == [1, 2, 3]
        assert epochs_in(folder) == sorted({*epochs_in(folder), EPOCHS})
        assert fitness_of(folder / "weights/best.pt") == 1 / 2
        assert fitness_of(folder / "weights/last.pt") == 1 / 8
        assert len(yolo.values("logger_on_pretrain_routine_start", "w2")) == 1
        assert f"save_dir: {folder}" in (folder / "args.yaml").read_text()

    def test_the_folder_is_found_after_all_workers_have_run_out_of_memory(self, yolo):
        both = ["w1", "w2"]
        script = dict(together=both, small_gpus=both, deaths={"w1": 2})
        yolo.start_workers(yolo.program(**script, pauses={"w2": [1, "w1-epoch-2"]})).wait(TIMEOUT)
        assert yolo.values("folder", "w2") == [str(yolo.run_folder("pc"))]

    def test_a_late_worker_that_runs_out_of_memory_does_not_get_the_mosaic_back(self, yolo):
        join = yolo.start_relay()
        pauses = {"first": [6, "second-epoch-7"]}
        program = yolo.program({"close_mosaic": 4}, small_gpus=["second"], pauses=pauses)
        first = join("first", program)
        until(lambda: yolo.has_signal("first-epoch-6"))
        yolo.finish(join("second", program), first)
        assert 4 in map(len, yolo.values("images", "second"))
        assert set(yolo.values("has_mosaic", "second")) == {False}

    def test_a_resume_continues_the_samples_the_recipe_and_the_folder(self, yolo):
        alone = yolo.start("alone", *yolo.program())
        script = dict(together=["w1", "w2"], best_epoch=1)
        pauses = {"w2": [1, "w1-epoch-3"]}
        lost = yolo.program(**script, pauses=pauses, deaths={"w1": 3, "w2": 2})
        yolo.start_workers(lost).wait(TIMEOUT)
        folder = yolo.run_folder("pc")
        assert epochs_in(folder) == [1, 2, 3], yolo.log("pc")[-6000:]

        resumed = {"model": str(folder / "weights/last.pt"), "resume": True}
        yolo.finish(alone, yolo.start_workers(yolo.program(resumed, **script), workers=3))
        assert yolo.run_folder("pc") == folder
        yolo.assert_all_read(at_most=1.4)
        yolo.assert_recipe_of_one_process()
        assert epochs_in(folder) == sorted({*epochs_in(folder), 1, 2, 3, EPOCHS})
        assert fitness_of(folder / "weights/best.pt") == 1 / 2

    def test_a_machine_that_resumes_with_its_old_token_keeps_its_checkpoint(self, yolo):
        join = yolo.start_relay(keeps=False)
        join("first", yolo.program(deaths={"first": 2})).wait(TIMEOUT)
        last = yolo.run_folder("first") / "weights/last.pt"
        join("first", yolo.program({"model": str(last), "resume": True}, deaths={"first": 2})).wait(
            TIMEOUT
        )
        assert "Resuming training" in yolo.log("first")
        assert torch.load(last, weights_only=False)["epoch"] == 1

    def test_a_command_that_has_failed_after_its_training_finds_its_folder_again(self, yolo):
        join = yolo.start_relay()
        program = yolo.program({"epochs": 3}, best_epoch=0, fails_once=True)
        assert join("first", program).wait(TIMEOUT) == 1
        rows = rows_in(yolo.run_folder("first"))
        yolo.finish(join("first", program))
        assert rows_in(yolo.run_folder("first")) == rows
        assert fitness_of(yolo.run_folder("first") / "weights/best.pt") == 1 / 2

    def test_a_late_worker_unfreezes_and_averages_the_layers_that_its_peer_has_unfrozen(self, yolo):
        join = yolo.start_relay()
        pauses = {"first": [5, "second-epoch-7"]}
        program = yolo.program({"freeze": 2, "save_period": 1}, unfreezes_at=1, pauses=pauses)
        first = join("first", program)
        until(lambda: yolo.has_signal("first-epoch-5"))
        yolo.finish(join("second", program), first)
        initial, *_ = yolo.values("backbone", "first")
        model, average, is_trained = yolo.values("backbone", "second")[0]
        assert is_trained
        assert model != initial[0]
        assert average == model
        assert set(yolo.values("saved_folder", "second")) == {None}


class TestStages:
    def test_a_machine_without_a_shared_disk_finds_the_weights_of_the_first_stage(self, yolo):
        join = yolo.start_relay()
        script = dict(together=["first", "second"], best_epoch=0, trains_twice=True)
        program = yolo.program({"epochs": 3}, **script)
        yolo.finish(join("first", program), join("second", program))
        (best, last), (other_best, other_last) = yolo.values("stage", "first", "second")
        assert other_last == last
        assert other_best != best
        assert "has written its own" in yolo.log("first") + yolo.log("second")
        # Both have trained the second stage, on the same frozen layers.
        frozen = [set(yolo.values("frozen", name)) for name in ("first", "second")]
        first, second = frozen
        assert first == second
        assert len(frozen[0]) == 1

    def test_a_slow_follower_leaves_the_files_of_the_second_stage_in_a_reused_folder_alone(
        self, yolo
    ):
        script = dict(together=["w1", "w2"], trains_twice=True, slow_follower="w2")
        yolo.finish(yolo.start_workers(yolo.program({"epochs": 2, "exist_ok": True}, **script)))
        assert "freeze: 2" in (yolo.run_folder("pc") / "args.yaml").read_text()
        assert "has written its own" not in yolo.log("pc")

    def test_a_training_in_a_callback_is_left_alone(self, yolo):
        yolo.finish(yolo.start_workers(yolo.program(together=["w1", "w2"], has_probe=True)))
        yolo.assert_all_read(at_most=1.3)
        first, second = yolo.values("probe_steps", "w1", "w2")
        assert second == first
        assert first > 15  # most of its 20 batches end a step in the warm-up


def command(yolo, *arguments):
    files = [f"model={yolo.model}", f"data={yolo.data}"]
    return [YOLO, "train", *files, "imgsz=64", "epochs=2", "batch=8", *arguments]


class TestCommands:
    @pytest.mark.parametrize("task", ["segment", "pose", "classify"])
    def test_yolo_train_runs_the_other_tasks(self, yolo, tmp_path, task):
        from tests.support import shapes

        yolo.model, yolo.data = shapes.write_task(tmp_path / task, task, 96, 16)
        yolo.finish(yolo.start_workers(command(yolo, f"task={task}"), machine=f"pc-{task}"))
        assert "; all samples read" in yolo.log(f"pc-{task}")
        assert "Samples: 192 of 192 read" in yolo.launcher_log(f"pc-{task}")
        folder = yolo.run_folder(f"pc-{task}")
        assert epochs_in(folder)[-1] == 2
        assert {"results.png", "weights/best.pt"} <= files_in(folder)

    @pytest.mark.parametrize("argument", ["time=1", "rect=True", "batch=-1"])
    def test_what_cannot_work_is_refused_before_a_folder_exists(self, yolo, tmp_path, argument):
        assert yolo.start_workers(command(yolo, argument)).wait(TIMEOUT) == 1
        assert f"YOLO's {argument.removesuffix('1')}" in yolo.log("pc")
        assert "Traceback" not in yolo.log("pc")
        assert not (tmp_path / "pc/runs").exists()

    def test_tuning_is_refused(self, yolo, tmp_path):
        source = f"from ultralytics import YOLO; YOLO({str(yolo.model)!r}).tune(iterations=2)"
        assert yolo.start_workers([sys.executable, "-c", source]).wait(TIMEOUT) == 1
        assert "YOLO's tune() is not supported" in yolo.log("pc")
        assert not (tmp_path / "pc/runs").exists()

    def test_a_trainer_that_has_not_joined_is_stopped(self, yolo):
        source = f"import dpwa; dpwa.init(); exec(open({PROGRAM!r}).read())"
        program = [sys.executable, "-c", source, yolo.program()[-1]]
        shutil.copy(yolo.configure(2), yolo.temporary)
        config = str(yolo.temporary / "dpwa.yaml")
        assert yolo.start("pc", *program, DPWA_NAME="w1", DPWA_CONFIG=config).wait() == 1
        assert "YOLO joins only below dpwa run" in yolo.log("pc")
