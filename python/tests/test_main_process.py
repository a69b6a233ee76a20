"""The role of the worker that logs and writes checkpoints moves between workers, and its state with
it.
"""

import csv
import json
import os
import shutil
import socket
import time
from pathlib import Path

import markers
import torch
from teams import TIMEOUT, InFolder, Net, Settings, needs
from test_scripts import NUMBERS, heard, module_of, trainer_of
from torch.utils.data import DataLoader

# The highest loss counts as the best, so that the first checkpoint stays the best.
BEST = dict(
    eval_strategy="steps",
    eval_steps=20,
    save_steps=20,
    logging_steps=20,
    load_best_model_at_end=True,
    max_steps=120,
    metric_for_best_model="loss",
    greater_is_better=True,
    learning_rate=0.01,
)


@needs("transformers", "accelerate")
class Trainer(InFolder):
    @markers.slow
    def test_with_a_limit_of_1_only_the_best_checkpoint_remains_when_the_training_ends(self):
        _, (best, seen) = self.team(2).run(keep_only_best, None, None)
        self.assertEqual([[Path(best).name], 1], seen)
        self.assertTrue((self.folder / best / "dpwa_salt.txt").exists())

    def test_a_replacement_continues_the_best_checkpoint_the_rotation_and_the_log(self):
        _, ((best, steps, printed), warnings) = self.team(2).run(train_in_turn, ".", ".")
        self.assertEqual(("out/checkpoint-20", [20, 40, 60, 80, 100, 120]), (best, steps))
        self.assertEqual(
            ["checkpoint-120", "checkpoint-20"], sorted(os.listdir(self.folder / "out"))
        )
        self.assertEqual([60, 80, 100, 120], printed)
        self.assertIn("also as candidates for the best model", warnings)

    @markers.slow
    def test_a_best_checkpoint_on_another_disk_is_named_with_its_host_and_an_old_one_of_that_name_is_not_loaded(
        self,
    ):
        (self.folder / "b/out/checkpoint-20").mkdir(parents=True)
        (self.folder / "b/out/checkpoint-20/trainer_state.json").write_text("{}")
        _, ((best, _, _), warnings) = self.team(2).run(train_in_turn, ".", "b")
        self.assertIsNone(best)
        self.assertIn(
            f"out/checkpoint-20, was written on the host {socket.gethostname()}", warnings
        )

    @markers.slow
    def test_a_replacement_whose_output_folder_has_another_name_says_where_the_earlier_checkpoints_are(
        self,
    ):
        _, (_, warnings) = self.team(2).run(train_into, "run-0900", "run-0901")
        self.assertIn(
            "up to step 40 are in a folder named run-0900, but this worker's output_dir is run-0901",
            warnings,
        )

    @markers.slow
    def test_a_worker_that_returns_from_a_long_evaluation_does_not_write_its_old_weights(self):
        self.team(2, settings="timeout_ms: 1000\n").run(evaluate_slowly, None, None)
        numbers = [int(word) for word in (self.folder / "written").read_text().split()]
        self.assertEqual((sorted(set(numbers)), False), (numbers, 20 in numbers))

    def test_the_writer_warns_if_its_checkpoint_vanishes(self):
        ((_, warnings),) = self.team(1, world_size=2, settings="timeout_ms: 200\n").run(
            delete_checkpoints, None
        )
        self.assertIn("out/checkpoint-10 has vanished", warnings)

    def test_the_rotation_removes_a_checkpoint_that_a_crash_has_left_incomplete(self):
        self.team(1, world_size=2, settings="timeout_ms: 200\n").run(rotate, None)
        self.assertEqual(["checkpoint-30"], os.listdir(self.folder / "out"))

    def test_in_a_callback_only_the_main_process_passes_a_test_for_rank_0(self):
        self.assertEqual(
            [(True, "abc", True), (False, "abc", True)], self.team(2).run(compare_rank, None, None)
        )

    def test_a_callback_that_saves_and_stops_takes_out_only_its_worker(self):
        self.assertEqual(["left", "completed"], self.team(2).run(stop_on_notice, None, None))
        self.assert_read(epochs=1)


def callback(**events):
    from transformers import TrainerCallback

    methods = {
        name: lambda _, args, state, control, act=act, **__: (act(args, state, control), control)[1]
        for name, act in events.items()
    }
    return type("Events", (TrainerCallback,), methods)()


def until(condition):
    end = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.01)


def in_turn(me):
    """Returns a model with which w1 takes 50 steps alone and then dies, once w2 has joined."""
    if me.rank:
        me.barrier.wait(TIMEOUT)
    events = [] if me.rank else [("meet", 50), ("meet", 51), ("kill", 51)]
    return Net(me, Settings(starts_alone=True, events=events))


def take_over(me, training):
    """Lets w1 die when this worker has its state, and waits for the role."""
    if me.rank and not training.steps_taken:
        until(training.worker.core.read_main_state)
        me.barrier.wait(TIMEOUT)
        until(lambda: training.worker.status()["isMain"])


@heard
def train_in_turn(me, folder):
    os.chdir(folder)
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=2)
    printed = {}
    trainer.add_callback(
        callback(
            on_step_begin=lambda *_: take_over(me, trainer.dpwa),
            on_train_begin=lambda _, state, __: (
                state.is_world_process_zero and printed.update(steps=set())
            ),
            on_log=lambda _, state, __: (
                state.is_world_process_zero and printed["steps"].add(int(state.global_step))
            ),
        )
    )
    trainer.train()
    history = json.loads(Path("out/checkpoint-120/trainer_state.json").read_text())["log_history"]
    return (
        trainer.state.best_model_checkpoint,
        [entry["step"] for entry in history if "loss" in entry],
        sorted(printed["steps"]),
    )


@heard
def train_into(me, name):
    trainer = trainer_of(me, in_turn(me), max_steps=80, save_steps=20)
    trainer.args.output_dir = name
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()


def evaluate_slowly(me, _):
    """The first evaluation of w1 lasts until w2 has written a checkpoint."""

    def evaluated(*_):
        if not me.rank and not me.event.is_set():
            me.event.set()
            until(trainer.dpwa.worker.core.read_main_state)

    def began(*_):
        if me.rank:
            me.event.wait(TIMEOUT)
            until(lambda: trainer.dpwa.steps_taken != 45 or trainer.dpwa.worker.status()["isMain"])

    def saved(args, state, _):
        with open("written", "a") as file:
            print(state.global_step if args.should_save else "", file=file)

    trainer = trainer_of(
        me, Net(me, Settings(starts_alone=True, seconds_per_batch=0.03 * me.rank)), **BEST
    )
    trainer.add_callback(callback(on_evaluate=evaluated, on_step_begin=began, on_save=saved))
    trainer.train()


@heard
def delete_checkpoints(me, _):
    trainer = trainer_of(me, max_steps=20)
    trainer.add_callback(callback(on_save=lambda *_: shutil.rmtree("out")))
    trainer.train()


def rotate(me, _):
    trainer = trainer_of(me, max_steps=30, save_total_limit=1)
    trainer.add_callback(
        callback(
            on_step_end=lambda _, state, __: (
                state.global_step == 15 and os.mkdir("out/checkpoint-15")
            )
        )
    )
    trainer.train()


def keep_only_best(me, _):
    def ended(args, *_):
        seen.extend([os.listdir("out"), args.save_total_limit])

    seen = []
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=1)
    trainer.add_callback(
        callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa), on_train_end=ended)
    )
    trainer.train()
    return trainer.state.best_model_checkpoint, seen


def compare_rank(me, _):
    trainer = trainer_of(me, save_strategy="no")
    seen = []
    trainer.add_callback(
        callback(
            on_step_begin=lambda args, *_: seen.append(
                (args.process_index == 0, "abc"[args.process_index :: args.world_size])
            )
        )
    )
    trainer.train()
    return *seen[0], trainer.args.process_index == 0


def stop_on_notice(me, _):
    def stepped(_, __, control):
        if trainer.dpwa.steps_taken == 5 and not me.rank:
            control.should_save = True
            control.should_training_stop = True
        if me.rank:
            me.event.wait(0.5)  # it must still train when w1 leaves

    trainer = trainer_of(me, max_steps=120)
    trainer.add_callback(callback(on_step_end=stepped))
    trainer.train()
    me.event.set()
    return trainer.dpwa.summary.outcome


@needs("lightning")
class Lightning(InFolder):
    def test_a_replacement_continues_the_checkpoints_and_the_log_in_their_folder(self):
        _, (best, guarded) = self.team(2).run(fit_in_turn, None, None)
        (folder,) = (self.folder / "lightning_logs").iterdir()
        self.assertEqual(
            ["last.ckpt", "step=120.ckpt", "top-step=20.ckpt"],
            sorted(os.listdir(folder / "checkpoints")),
        )
        self.assertEqual(
            ("top-step=20.ckpt", [False, True]), (Path(best).name, [guarded[0], guarded[-1]])
        )
        rows = csv.DictReader((folder / "metrics.csv").read_text().splitlines())
        self.assertEqual(list(range(19, 120, 20)), [int(row["step"]) for row in rows])

    def test_limited_epochs_are_read_fully_by_2_of_8_workers(self):
        self.team(2, world_size=8).run(fit_limited, None, None)
        self.assertEqual(set(range(320)), set(self.samples()))

    @markers.slow
    def test_with_manual_optimization_2_of_8_workers_read_all_samples_and_count_the_steps_of_one_process(
        self,
    ):
        self.assertEqual(
            [(2, 2 * 2 * len(NUMBERS) // 8)] * 2,
            self.team(2, world_size=8).run(fit_manually, None, None),
        )
        self.assert_read(len(NUMBERS), epochs=4)  # each of the two optimizers reads each batch


def fit_in_turn(me, _):
    from lightning.pytorch.callbacks import LambdaCallback, ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    def began(trainer, *_):
        guarded.append(trainer.global_rank == 0)
        take_over(me, trainer.strategy.training)

    net = in_turn(me)
    guarded = []
    best = ModelCheckpoint(filename="top-{step}", monitor="step", every_n_train_steps=20)
    last = ModelCheckpoint(filename="{step}", every_n_train_steps=20, save_last=True)
    module, trainer = module_of(
        me, callbacks=[best, last, LambdaCallback(on_train_batch_start=began)], log_every_n_steps=20
    )
    module.net = net
    trainer.loggers = [CSVLogger(".")]
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return best.best_model_path, guarded


def fit_manually(me, _):
    def training_step(self, batch):
        for optimizer in self.optimizers():
            optimizer.zero_grad()
            self.manual_backward(self.net(**batch)["loss"])
            optimizer.step()

    module, trainer = module_of(me, enable_checkpointing=False)
    module.automatic_optimization = False
    trainer.fit_loop.max_epochs = 2
    kind = type(module)
    kind.training_step = training_step
    kind.on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    kind.configure_optimizers = lambda self: [
        torch.optim.SGD([one], 0.01) for one in self.parameters()
    ]
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return trainer.current_epoch, int(trainer.global_step)


def fit_limited(me, _):
    module, trainer = module_of(me, enable_checkpointing=False, limit_train_batches=40)
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    trainer.fit(module, DataLoader(NUMBERS, 8))
