"""A peer can spoil the model, but it cannot make this worker load or delete other files."""

import os
import pickle
import unittest
from pathlib import Path

import markers
import torch
from teams import InFolder, needs
from test_main_process import BEST, callback, in_turn, take_over
from test_scripts import NUMBERS, heard, module_of, trainer_of
from torch.utils.data import DataLoader

from dpwa.integrations import received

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
    def test_the_rotation_continues_in_a_bucket_that_this_worker_has_configured(self):
        self.plant("pc/train.py", "bucket/step=7.ckpt")
        self.team(2).run(fit_into_bucket, *[f"local://{self.folder}/bucket"] * 2)
        self.assertEqual(
            ["last.ckpt", "step=120.ckpt", "step=7.ckpt"],
            sorted(os.listdir(self.folder / "bucket")),
        )


def fit_in_turn(me, saving):
    from lightning.pytorch.callbacks import LambdaCallback

    def began(trainer, *_):
        take_over(me, trainer.strategy.training)

    net = in_turn(me)
    module, trainer = module_of(me, callbacks=[saving, LambdaCallback(on_train_batch_start=began)])
    module.net = net
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return module, trainer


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
