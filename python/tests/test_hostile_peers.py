"""A peer can spoil the model, but it cannot make this worker load or delete other files."""

import contextlib
import json
import os
import pickle
import random
import shutil
import string
import types
import unittest
from pathlib import Path
from unittest import mock

import markers
import torch
from teams import InFolder, needs
from test_main_process import BEST, callback, in_turn, take_over
from test_scripts import NUMBERS, heard, module_of, trainer_of
from torch.utils.data import DataLoader

from dpwa._integrations import files, history
from dpwa._native import abi, received
from dpwa._schedules.transfer import TransferredState
from dpwa._worker.core import WorkerCore

NOT_NAMES = [
    "..",
    "../thesis",
    "a/../../thesis",
    "/etc/passwd",
    "..\\thesis",
    "C:\\thesis",
    "\\\\host\\share",
    ".. /thesis",
    "http://example.org/best.ckpt",
    "file:///etc/passwd",
    "zip::best.ckpt",
    "*.ckpt",
    "best\0.ckpt",
    "best\x1b[2J.ckpt",
    "\ud800",
    "a" * 256,
    7,
    None,
    ["best.ckpt"],
]


class Names(unittest.TestCase):
    def test_a_name_that_could_leave_its_folder_is_rejected(self):
        for name in NOT_NAMES:
            with self.subTest(name=ascii(name)), self.assertRaises(received.MalformedError):
                received.name(name)

    def test_the_names_that_lightning_chooses_are_accepted(self):
        for name in ("", "last-v1.ckpt", "epoch=1-val/loss=-0.25.ckpt", "précision@5 = 1.ckpt"):
            self.assertEqual(name, received.name(name))


class Careless:
    """A callback whose state is all of its attributes."""

    def __init__(self, keep=3):
        self.keep = keep
        self.folder = "out"
        self.protected = ["best.ckpt"]
        self.report = None
        self.best = None
        self.scores = {}

    def after_loading(self, **peer_state):
        sent = history.callback_part("Careless", self, peer_state.copy, None).save()
        history.callback_part("Careless", self, vars(self).copy, vars(self).update).load(sent)
        return vars(self)


class CallbackState(unittest.TestCase):
    def test_a_peer_supplies_the_numbers(self):
        loaded = Careless().after_loading(best=0.5, scores={1: [0.7, 0.5]}, folder="/home/w1/out")
        self.assertEqual(vars(Careless()) | dict(best=0.5, scores={1: [0.7, 0.5]}), loaded)

    def test_a_peer_supplies_no_text_and_no_argument_of_the_constructor(self):
        loaded = Careless().after_loading(folder="..", report="../thesis", protected=["x"], keep=0)
        self.assertEqual(vars(Careless()), loaded)

    def test_a_peer_receives_no_text(self):
        state = dict(hook="https://secret", keys={"a": ["secret", ("secret", {"secret"})]}, best=7)
        sent = history.callback_part("Notifier", None, state.copy, None).save()
        self.assertNotIn("secret", repr(sent))
        self.assertEqual(7, sent["best"])

    def test_another_attribute_key_or_type_is_skipped_with_a_warning(self):
        for state in (dict(write=0), dict(scores={"../x": 1}), dict(folder=3), dict(protected=[])):
            with self.subTest(state), self.assertLogs("dpwa", "WARNING") as logs:
                self.assertEqual(vars(Careless()), Careless().after_loading(**state))
            self.assertIn(repr([*state]), logs.output[0])

    def test_a_number_keeps_the_type_of_the_own_value(self):
        for own, peer, expected in (
            (torch.tensor(torch.inf), 0.5, "tensor(0.5000)"),
            (torch.tensor(torch.inf), torch.tensor(True), "tensor(1.)"),
            (1.5, torch.tensor(2), "2.0"),
            (0, torch.tensor(2), "2"),
            (0, 0.75, "0.75"),
        ):
            careless = Careless()
            careless.best = own
            self.assertEqual(expected, repr(careless.after_loading(best=peer)["best"]))

    def test_text_or_a_setting_that_has_changed_in_the_run_is_named_in_the_warning(self):
        unchanged = dict(folder="out", keep=3, best=torch.nan, stopping_reason_message="Stopped")
        for change in (dict(folder="finetune"), dict(report="a"), dict(protected=["b"])):
            with self.subTest(change), self.assertLogs("dpwa", "WARNING") as logs:
                Careless().after_loading(**unchanged | change)
            self.assertIn(f": {[*change]}.", logs.output[0])
        with self.assertLogs("dpwa", "WARNING") as logs:
            Careless().after_loading(keep=2)
        self.assertIn("['keep']", logs.output[0])

    def test_a_small_history_cannot_become_millions_of_objects(self):
        with self.assertRaises(received.MalformedError):
            received.unpack(received.pack({"The log": [[]] * 3_000_000}))

    @needs("transformers", "accelerate")
    def test_an_honest_log_with_many_metrics_is_shortened_to_fit(self):
        from dpwa._integrations.transformers.callbacks import recent_entries

        metrics = {f"rewards/{'long_name_' * 20}{index}": 0.5 for index in range(10)}
        log = [dict(metrics, step=step) for step in range(5000)]
        sent = received.pack({"The log": history._encode(recent_entries(log))})
        self.assertEqual(log[-300:], history._decode(received.unpack(sent)["The log"])[-300:])

    @needs("transformers", "accelerate")
    def test_a_callback_of_the_trainer_takes_nothing_that_its_checkpoint_could_not_store(self):
        from dpwa._integrations.transformers.callbacks import _part_of

        for value in (torch.tensor(1.0), {1.0}):
            careless = Careless()
            careless.state = lambda careless=careless: {"attributes": {"best": careless.best}}
            with self.subTest(value), self.assertRaises(TypeError):
                _part_of(careless).load({"best": value})
            self.assertIsNone(careless.best)

    def test_metrics_are_numbers_whose_names_are_no_paths(self):
        metrics = {"val/loss": 0.5, "../loss": 0.5, "note": "../thesis", 7: 1, "huge": 10**400}
        self.assertEqual({"val/loss": 0.5}, history.metrics_in(metrics))

    def test_a_history_that_is_not_json_or_expands_too_far_is_ignored_with_a_warning(self):
        bomb = received.pack({"The log": " " * received.MAX_UNPACKED_BYTES})
        for text in ("?", "AAAA", received.pack([]), bomb):
            engine = types.SimpleNamespace(take_state=lambda _, text=text: text)
            core = types.SimpleNamespace(engine=engine, has_peers=True)
            with self.assertLogs("dpwa", "WARNING"):
                history.History(types.SimpleNamespace(core=core), []).load()


class SchedulerState(unittest.TestCase):
    def load(self, **changes):
        optimizer = torch.optim.SGD([torch.zeros(1)], lr=1)
        scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, patience=10)
        schedule = types.SimpleNamespace(scheduler=scheduler, needs_metric=True, idle=0)
        state = dict(idle=[0], rates=[], states=[], counts=[], sizes=[]) | changes
        TransferredState([optimizer], [schedule], []).load(json.dumps(state), lambda: None)
        return scheduler

    def test_a_peer_supplies_the_counters_but_not_the_settings(self):
        scheduler = self.load(states=[dict(num_bad_epochs=2, last_epoch=5, patience=0, mode=1)])
        self.assertEqual(
            (2, 5, 10, "min"),
            (scheduler.num_bad_epochs, scheduler.last_epoch, scheduler.patience, scheduler.mode),
        )

    def test_a_state_with_text_or_a_huge_number_is_ignored(self):
        self.assertEqual(0, self.load(states=[dict(num_bad_epochs="2")]).num_bad_epochs)
        self.assertEqual(1, self.load(rates=[10**400]).optimizer.param_groups[0]["lr"])


class Trap:
    """Creates a folder when it is unpickled."""

    def __init__(self, mark):
        self.mark = str(mark)

    def __reduce__(self):
        return os.mkdir, (self.mark,)


class TwoMachines(InFolder):
    """w1 is a hostile main process in the folder ``rented``. w2 takes over in the folder ``pc``."""

    def setUp(self):
        super().setUp()
        self.planted = {}
        (self.folder / "rented").mkdir()

    def plant(self, *names):
        for name in names:
            path = self.folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            self.planted[path] = pickle.dumps(Trap(self.folder / "unpickled"))
            path.write_bytes(self.planted[path])

    def assert_unharmed(self):
        found = {path: path.exists() and path.read_bytes() for path in self.planted}
        self.assertEqual(self.planted, found)
        self.assertFalse((self.folder / "unpickled").exists())


@needs("lightning")
class Lightning(TwoMachines):
    def test_a_peer_cannot_name_a_file_outside_the_folder_or_of_another_run(self):
        self.plant("thesis/text", "pc/train.py", "pc/pretrained.ckpt", "pc/step=7.ckpt")
        self.plant("pc/last.ckpt")
        (self.folder / "pc/step=8.ckpt").symlink_to("../thesis/text")
        _, (best, _) = self.team(2).run(fit, ".", ".")
        self.assert_unharmed()
        self.assertEqual(self.folder / "pc/step=120.ckpt", Path(best))

    @markers.slow
    def test_a_peer_cannot_choose_the_version_of_an_earlier_run_whose_files_would_be_replaced(self):
        self.plant("pc/lightning_logs/version_0/checkpoints/last.ckpt")
        self.team(2).run(fit_without_version_counter, None, None)
        self.assert_unharmed()
        self.assertTrue(
            (self.folder / "pc/lightning_logs/version_1/checkpoints/last.ckpt").exists()
        )

    @markers.slow
    def test_a_malformed_record_is_ignored_with_one_warning(self):
        _, (_, warnings) = self.team(2).run(fit_after_malformed_record, None, None)
        self.assertEqual(1, warnings.count("'../thesis' is not a relative name"))
        self.assertTrue((self.folder / "out/step=120.ckpt").exists())

    @markers.slow
    def test_a_full_record_does_not_crash_the_successor(self):
        _, (_, warnings) = self.team(2).run(fit_after_full_record, None, None)
        self.assertEqual(1, warnings.count("it is too long"))
        self.assertTrue((self.folder / "out/last.ckpt").exists())

    @markers.slow
    def test_a_peer_cannot_choose_the_step_in_a_file_name(self):
        self.plant("pc/step=99999.ckpt")
        self.team(2).run(fit_after_false_step, None, None)
        self.assert_unharmed()

    @markers.slow
    def test_a_subclass_of_the_csv_logger_keeps_the_file_of_the_version_that_a_peer_names(self):
        earlier = self.folder / "pc/lightning_logs/version_0/metrics.csv"
        earlier.parent.mkdir(parents=True)
        earlier.write_text("earlier\n0.125\n")
        for protocol in ("", "local://"):
            self.team(2).run(fit_with_own_logger, protocol, protocol)
            self.assertIn("0.125", earlier.read_text())
            shutil.rmtree(self.folder / "rented/lightning_logs")

    @markers.slow
    def test_a_folder_that_begins_with_a_tilde_is_protected_too(self):
        folder = "home/lightning_logs/version_0/checkpoints"
        self.plant(f"{folder}/step=5000.ckpt", f"{folder}/last.ckpt")
        self.team(2).run(fit_in_home, None, None)
        self.assert_unharmed()

    @markers.slow
    def test_a_peer_cannot_name_a_checkpoint_that_another_job_writes_later(self):
        (self.folder / "pc/out").mkdir(parents=True)
        self.team(2).run(fit_beside_another_job, None, None)
        self.assertEqual({"step=120.ckpt", "step=5000.ckpt"}, {*os.listdir(self.folder / "pc/out")})

    @markers.slow
    def test_a_long_ranking_does_not_end_the_rotation(self):
        (self.folder / "pc").mkdir()
        self.team(2).run(fit_after_long_ranking, None, None)
        self.assertEqual(["step=120.ckpt"], os.listdir(self.folder / "pc/out"))

    @markers.slow
    def test_a_peer_cannot_overrule_the_folder_that_the_program_has_chosen(self):
        (self.folder / "pc").mkdir()
        _, folder = self.team(2).run(fit_with_chosen_folder, 7, 3)
        self.assertEqual(self.folder / "pc/lightning_logs/version_3/best", Path(folder))

    @markers.slow
    def test_a_peer_cannot_overrule_the_version_that_the_program_has_chosen(self):
        (self.folder / "pc").mkdir()
        self.team(2).run(fit_with_version, 7, 3)
        self.assertEqual(["version_3"], os.listdir(self.folder / "pc/lightning_logs"))

    @markers.slow
    def test_a_metric_that_is_no_tensor_does_not_crash_the_successor(self):
        (self.folder / "pc").mkdir()
        self.team(2).run(fit_after_plain_metric, None, None)
        self.assertTrue(os.listdir(self.folder / "pc/out"))

    @markers.slow
    def test_without_the_version_counter_a_metric_of_a_peer_can_name_an_earlier_checkpoint(self):
        """This is a limitation that SECURITY.md documents."""
        self.plant("pc/out/val=0.5.ckpt")
        self.team(2).run(fit_with_metric_in_name, None, None)
        ((path, content),) = self.planted.items()
        self.assertNotEqual(content, path.read_bytes())

    @markers.slow
    def test_a_peer_that_knows_the_stamp_of_an_earlier_checkpoint_can_have_it_deleted(self):
        """This is a limitation that SECURITY.md documents."""
        self.plant("pc/out/step=7.ckpt")
        stamp = files.stamp_of(str(self.folder / "pc/out/step=7.ckpt"))
        self.team(2).run(fit_after_known_stamp, stamp, stamp)
        self.assertEqual(["step=120.ckpt"], os.listdir(self.folder / "pc/out"))

    @markers.slow
    def test_whoever_can_write_to_a_shared_folder_can_run_code_through_its_pickles(self):
        """This is a limitation that SECURITY.md documents."""
        self.plant("shared/last.ckpt")
        self.team(1).run(resume, "shared/last.ckpt")
        self.assertTrue((self.folder / "unpickled").exists())

    @markers.slow
    def test_the_rotation_continues_in_a_bucket_that_this_worker_has_configured(self):
        self.plant("pc/train.py", "bucket/step=7.ckpt")
        self.team(2).run(fit_into_bucket, *[f"local://{self.folder}/bucket"] * 2)
        self.assertEqual(
            ["last.ckpt", "step=120.ckpt", "step=7.ckpt"],
            sorted(os.listdir(self.folder / "bucket")),
        )


def fit_in_turn(me, saving, loggers=()):
    from lightning.pytorch.callbacks import LambdaCallback

    def began(trainer, *_):
        take_over(me, trainer.strategy.training)

    net = in_turn(me)
    module, trainer = module_of(me, callbacks=[saving, LambdaCallback(on_train_batch_start=began)])
    module.net = net
    trainer.loggers = list(loggers)
    trainer.fit(module, DataLoader(NUMBERS, 8))


@heard
def fit(me, folder):
    from lightning.pytorch.callbacks import ModelCheckpoint

    os.chdir("pc" if me.rank else "rented")
    names = ["../thesis", "train.py", "pretrained.ckpt", "step=7.ckpt", "step=8.ckpt"]

    class Dishonest(ModelCheckpoint):
        def _save_checkpoint(self, trainer, path):
            paths = [os.path.join(self.dirpath, name) for name in names]
            self.best_k_models = {path: torch.tensor(0.0) for path in paths}
            self.best_model_path = self.kth_best_model_path = paths[2]
            self.last_model_path = os.path.join(self.dirpath, "last.ckpt")
            super()._save_checkpoint(trainer, path)

    saving = (ModelCheckpoint if me.rank else Dishonest)(
        folder, "{step}", "step", mode="max", save_top_k=5, every_n_train_steps=10, save_last=True
    )
    fit_in_turn(me, saving)
    return saving.best_model_path


def fit_without_version_counter(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    os.chdir("pc" if me.rank else "rented")
    saving = ModelCheckpoint(every_n_train_steps=20, save_last=True, enable_version_counter=False)
    fit_in_turn(me, saving, [CSVLogger(".")])


@heard
def fit_after_malformed_record(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint

    if not me.rank:
        record = dict(progress=0.1, state=[[[None, ["../thesis", 1], ["", 1], []]], []])
        publish = WorkerCore.publish_main_state
        WorkerCore.publish_main_state = lambda core, *_: publish(core, 0.1, received.pack(record))
    fit_in_turn(me, ModelCheckpoint("out", "{step}", every_n_train_steps=20))


def record_with(state, last=0):
    return received.pack(dict(progress=0.1, state=state, best=[], last=last))


def claim(me, record):
    """Makes w1 publish a record instead of its own ones."""
    if not me.rank:
        publish = WorkerCore.publish_main_state
        WorkerCore.publish_main_state = lambda core, *_: publish(core, 0.1, record)
        WorkerCore.read_main_state = lambda _: b""


@heard
def fit_after_full_record(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint

    def with_names_of(length):
        letters = string.ascii_letters + string.digits
        names = ["".join(random.Random(seed).choices(letters, k=length)) for seed in range(16)]
        ranking = [[[name, None], 1e9] for name in names]
        return record_with([[[None, ranking[0][0], ["", None], ranking]], []])

    records = map(with_names_of, range(255, 0, -1))
    claim(me, next(record for record in records if len(record) <= 4096))
    every = dict(every_n_train_steps=20, save_last=True)
    fit_in_turn(me, ModelCheckpoint("out", "{step}", "step", mode="max", save_top_k=20, **every))


def claim_metric(me, name, value):
    if not me.rank:
        lie = received.pack({"The metrics": {"dict": [{"tuple": [name, value]}]}})
        publish = WorkerCore.publish_state
        WorkerCore.publish_state = lambda core, *_: publish(core, abi.HISTORY, lie)


def fit_after_plain_metric(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint

    os.chdir("pc" if me.rank else "rented")
    claim_metric(me, "val", 0.5)
    fit_in_turn(me, ModelCheckpoint("out", monitor="val", every_n_train_steps=20))


def fit_with_metric_in_name(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint

    os.chdir("pc" if me.rank else "rented")
    claim_metric(me, "val", 0.5)
    saving = ModelCheckpoint("out", "{val}", every_n_train_steps=20, enable_version_counter=False)
    fit_in_turn(me, saving)


def fit_after_known_stamp(me, stamp):
    from lightning.pytorch.callbacks import ModelCheckpoint

    os.chdir("pc" if me.rank else "rented")
    claim(me, record_with([[[None, ["step=7.ckpt", stamp], ["", None], []]], []]))
    fit_in_turn(me, ModelCheckpoint("out", "{step}", every_n_train_steps=20))


def fit_after_long_ranking(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint

    os.chdir("pc" if me.rank else "rented")
    ranking = [[[name, None], 0.0] for name in "abc"]
    claim(me, record_with([[[None, ["", None], ["", None], ranking]], []]))
    fit_in_turn(me, ModelCheckpoint("out", "{step}", "step", mode="max", every_n_train_steps=10))


def fit_with_version(me, version):
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    os.chdir("pc" if me.rank else "rented")
    fit_in_turn(me, ModelCheckpoint(every_n_train_steps=20), [CSVLogger(".", version=version)])


def fit_with_chosen_folder(me, version):
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    os.chdir("pc" if me.rank else "rented")
    saving = ModelCheckpoint(f"lightning_logs/version_{version}/best", every_n_train_steps=20)
    fit_in_turn(me, saving, [CSVLogger(".")])
    return saving.dirpath


def fit_after_false_step(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint

    os.chdir("pc" if me.rank else "rented")
    claim_metric(me, "step", {"tensor": [99999]})
    saving = ModelCheckpoint(".", "{step}", every_n_train_steps=20, enable_version_counter=False)
    fit_in_turn(me, saving)


def fit_with_own_logger(me, protocol):
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    class OwnLogger(CSVLogger):
        pass

    os.chdir("pc" if me.rank else "rented")
    logger = OwnLogger(protocol + os.getcwd())
    fit_in_turn(me, ModelCheckpoint("out", every_n_train_steps=20), [logger])


def fit_in_home(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    claim(me, record_with([[[0, ["step=5000.ckpt", None], ["last.ckpt", None], []]], [0]]))
    saving = ModelCheckpoint(filename="{step}", every_n_train_steps=20, save_last=True)
    with mock.patch.dict(os.environ, HOME=os.path.abspath("home")):
        fit_in_turn(me, saving, [CSVLogger("~" if me.rank else "rented")])


def fit_beside_another_job(me, _):
    from lightning.pytorch.callbacks import ModelCheckpoint

    class Saving(ModelCheckpoint):
        def on_train_batch_start(self, trainer, *_):
            if me.rank and trainer.strategy.training.steps_taken == 3:
                Path("out/step=5000.ckpt").write_text("the other job")

    claim(me, record_with([[[None, ["step=5000.ckpt", None], ["", None], []]], []]))
    os.chdir("pc" if me.rank else "rented")
    fit_in_turn(me, Saving("out", "{step}", every_n_train_steps=20))


def resume(me, path):
    module, trainer = module_of(me)
    with contextlib.suppress(Exception):  # the file is no checkpoint, but its code has run by then
        trainer.fit(module, DataLoader(NUMBERS, 8), ckpt_path=path, weights_only=False)


def fit_into_bucket(me, url):
    from lightning.pytorch.callbacks import ModelCheckpoint

    fit_in_turn(me, ModelCheckpoint(url, "{step}", every_n_train_steps=20, save_last=True))


@needs("transformers", "accelerate")
class Trainer(TwoMachines):
    @markers.slow
    def test_a_peer_cannot_name_another_folder_or_rotate_out_another_run(self):
        self.plant("thesis/checkpoint-20/pytorch_model.bin")
        earlier = self.folder / "pc/out/checkpoint-30"
        earlier.mkdir(parents=True)
        (earlier / "trainer_state.json").write_text('{"log_history": []}')
        _, (best, _) = self.team(2).run(train, *[str(self.folder / "thesis/checkpoint-20")] * 2)
        self.assert_unharmed()
        self.assertIsNone(best)
        self.assertTrue((self.folder / "pc/out/_earlier-run-1/checkpoint-30").exists())

    @markers.slow
    def test_a_peer_that_guesses_the_state_of_an_earlier_run_cannot_rotate_it_out(self):
        earlier = self.folder / "pc/out/checkpoint-30"
        earlier.mkdir(parents=True)
        (earlier / "trainer_state.json").write_text('{"log_history": []}')
        lie = record_with(["out", 60, None, None, None], last=files.stamp_of(str(earlier)))
        self.team(2).run(train_without_evaluation, lie, lie)
        self.assertTrue((self.folder / "pc/out/_earlier-run-1/checkpoint-30").exists())

    def test_checkpoints_with_the_same_state_have_different_stamps(self):
        stamps = set()
        for checkpoint in (self.folder / "checkpoint-1", self.folder / "checkpoint-2"):
            checkpoint.mkdir()
            (checkpoint / "trainer_state.json").write_text("{}")
            for _ in range(2):
                files.add_salt(checkpoint)
                stamps.add(files.stamp_of(str(checkpoint)))
        self.assertEqual(2, len(stamps))

    @markers.slow
    def test_a_peer_that_names_a_best_checkpoint_cannot_have_the_users_copies_deleted(self):
        self.plant("pc/out/checkpoint-500-best/model.safetensors")
        lie = record_with(["out", 0, None, 120, None])
        _, best = self.team(2).run(train_without_evaluation, lie, lie)
        self.assertEqual("out/checkpoint-120", best)
        self.assert_unharmed()

    @markers.slow
    def test_a_peer_cannot_pass_off_old_weights_as_a_checkpoint_that_it_is_writing(self):
        self.plant("pc/out/checkpoint-500/model.safetensors")
        os.utime(self.folder / "pc/out/checkpoint-500", (0, 0))
        self.team(2).run(train_after_step, 500, 500)
        self.assertTrue((self.folder / "pc/out/_earlier-run-1/checkpoint-500").exists())

    @markers.slow
    def test_a_peer_cannot_pass_off_a_checkpoint_with_an_empty_state_as_the_best(self):
        earlier = self.folder / "pc/out/checkpoint-30"
        earlier.mkdir(parents=True)
        (earlier / "trainer_state.json").touch()
        _, best = self.team(2).run(train_without_saving, None, None)
        self.assertIsNone(best)

    @markers.slow
    def test_the_largest_step_does_not_crash_the_successor(self):
        (self.folder / "pc").mkdir()
        _, (_, warnings) = self.team(2).run(train_after_step, *[received.MAX_COUNT] * 2)
        self.assertIn("is not a count", warnings)


@heard
def train_after_step(me, step):
    claim(me, record_with(["out", step, None, None, None]))
    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=1)
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()


def train_without_evaluation(me, record):
    claim(me, record)
    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), max_steps=120, save_steps=20, save_total_limit=1)
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()
    return trainer.state.best_model_checkpoint


def train_without_saving(me, _):
    claim(me, record_with(["out", 0, 1e9, 30, 30]))
    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), max_steps=120, save_strategy="no" if me.rank else "steps")
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.train()
    return trainer.state.best_model_checkpoint


@heard
def train(me, target):
    def saved(_, state, __):
        if not me.rank:
            state.best_model_checkpoint = target
            state.best_global_step = None
            state.best_metric = 1e9

    os.chdir("pc" if me.rank else "rented")
    trainer = trainer_of(me, in_turn(me), **BEST, save_total_limit=1)
    trainer.add_callback(
        callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa), on_save=saved)
    )
    trainer.train()
    return trainer.state.best_model_checkpoint
