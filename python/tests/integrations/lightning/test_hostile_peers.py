"""A peer can spoil the model, but it cannot make this worker load or delete other files."""

import contextlib
import os
import random
import shutil
import string
from pathlib import Path
from unittest import mock

import pytest
import torch
from torch.utils.data import DataLoader

from dpwa._integrations import files
from dpwa._native import abi, received
from dpwa._worker.core import WorkerCore
from tests.support.clusters import moved_home
from tests.support.handover import in_turn, take_over
from tests.support.hostile import claim, record_with
from tests.support.logs import returns_warnings
from tests.support.scripts import NUMBERS, module_of
from tests.support.skips import needs

pytestmark = needs("lightning")


def test_a_peer_cannot_name_a_file_outside_the_folder_or_of_another_run(hostile_run, tmp_path):
    hostile_run.plant("thesis/text", "pc/train.py", "pc/pretrained.ckpt", "pc/step=7.ckpt")
    hostile_run.plant("pc/last.ckpt")
    (tmp_path / "pc/step=8.ckpt").symlink_to("../thesis/text")
    best = hostile_run.run_with_handover(fit, ".").result
    hostile_run.assert_unharmed()
    assert Path(best) == tmp_path / "pc/step=120.ckpt"


@pytest.mark.slow
def test_a_peer_cannot_choose_the_version_of_an_earlier_run_whose_files_would_be_replaced(
    hostile_run, tmp_path
):
    hostile_run.plant("pc/lightning_logs/version_0/checkpoints/last.ckpt")
    hostile_run.run_with_handover(fit_without_version_counter)
    hostile_run.assert_unharmed()
    assert (tmp_path / "pc/lightning_logs/version_1/checkpoints/last.ckpt").exists()


@pytest.mark.slow
def test_a_malformed_record_is_ignored_with_one_warning(hostile_run, tmp_path):
    warnings = hostile_run.run_with_handover(fit_after_malformed_record).warnings
    assert warnings.count("'../thesis' is not a relative name") == 1
    assert (tmp_path / "out/step=120.ckpt").exists()


@pytest.mark.slow
def test_a_full_record_does_not_crash_the_successor(hostile_run, tmp_path):
    warnings = hostile_run.run_with_handover(fit_after_full_record).warnings
    assert warnings.count("it is too long") == 1
    assert (tmp_path / "out/last.ckpt").exists()


@pytest.mark.slow
def test_a_peer_cannot_choose_the_step_in_a_file_name(hostile_run):
    hostile_run.plant("pc/step=99999.ckpt")
    hostile_run.run_with_handover(fit_after_false_step)
    hostile_run.assert_unharmed()


@pytest.mark.slow
def test_a_subclass_of_the_csv_logger_keeps_the_file_of_the_version_that_a_peer_names(
    hostile_run, tmp_path
):
    earlier = tmp_path / "pc/lightning_logs/version_0/metrics.csv"
    earlier.parent.mkdir(parents=True)
    earlier.write_text("earlier\n0.125\n")
    for protocol in ("", "local://"):
        hostile_run.run_with_handover(fit_with_own_logger, protocol)
        assert "0.125" in earlier.read_text()
        shutil.rmtree(tmp_path / "rented/lightning_logs")


@pytest.mark.slow
def test_a_folder_that_begins_with_a_tilde_is_protected_too(hostile_run):
    folder = "home/lightning_logs/version_0/checkpoints"
    hostile_run.plant(f"{folder}/step=5000.ckpt", f"{folder}/last.ckpt")
    hostile_run.run_with_handover(fit_in_home)
    hostile_run.assert_unharmed()


@pytest.mark.slow
def test_a_peer_cannot_name_a_checkpoint_that_another_job_writes_later(hostile_run, tmp_path):
    (tmp_path / "pc/out").mkdir(parents=True)
    hostile_run.run_with_handover(fit_beside_another_job)
    assert {*os.listdir(tmp_path / "pc/out")} == {"step=120.ckpt", "step=5000.ckpt"}


@pytest.mark.slow
def test_a_long_ranking_does_not_end_the_rotation(hostile_run, tmp_path):
    (tmp_path / "pc").mkdir()
    hostile_run.run_with_handover(fit_after_long_ranking)
    assert os.listdir(tmp_path / "pc/out") == ["step=120.ckpt"]


@pytest.mark.slow
def test_a_peer_cannot_overrule_the_folder_that_the_program_has_chosen(hostile_run, tmp_path):
    (tmp_path / "pc").mkdir()
    _, folder = hostile_run.team(2).run_each(fit_with_chosen_folder, 7, 3, may_die=[0])
    assert Path(folder) == tmp_path / "pc/lightning_logs/version_3/best"


@pytest.mark.slow
def test_a_peer_cannot_overrule_the_version_that_the_program_has_chosen(hostile_run, tmp_path):
    (tmp_path / "pc").mkdir()
    hostile_run.team(2).run_each(fit_with_version, 7, 3, may_die=[0])
    assert os.listdir(tmp_path / "pc/lightning_logs") == ["version_3"]


@pytest.mark.slow
def test_a_metric_that_is_no_tensor_does_not_crash_the_successor(hostile_run, tmp_path):
    (tmp_path / "pc").mkdir()
    hostile_run.run_with_handover(fit_after_plain_metric)
    assert os.listdir(tmp_path / "pc/out")


@pytest.mark.slow
def test_without_the_version_counter_a_metric_of_a_peer_can_name_an_earlier_checkpoint(hostile_run):
    """This is a limitation that SECURITY.md documents."""
    hostile_run.plant("pc/out/val=0.5.ckpt")
    hostile_run.run_with_handover(fit_with_metric_in_name)
    ((path, content),) = hostile_run.planted.items()
    assert path.read_bytes() != content


@pytest.mark.slow
def test_a_peer_that_knows_the_stamp_of_an_earlier_checkpoint_can_have_it_deleted(
    hostile_run, tmp_path
):
    """This is a limitation that SECURITY.md documents."""
    hostile_run.plant("pc/out/step=7.ckpt")
    stamp = files.stamp_of(str(tmp_path / "pc/out/step=7.ckpt"))
    hostile_run.run_with_handover(fit_after_known_stamp, stamp)
    assert os.listdir(tmp_path / "pc/out") == ["step=120.ckpt"]


@pytest.mark.slow
def test_whoever_can_write_to_a_shared_folder_can_run_code_through_its_pickles(
    hostile_run, tmp_path
):
    """This is a limitation that SECURITY.md documents."""
    hostile_run.plant("shared/last.ckpt")
    hostile_run.team(1).run(resume, "shared/last.ckpt")
    assert (tmp_path / "unpickled").exists()


@pytest.mark.slow
def test_the_rotation_continues_in_a_bucket_that_this_worker_has_configured(hostile_run, tmp_path):
    hostile_run.plant("pc/train.py", "bucket/step=7.ckpt")
    hostile_run.run_with_handover(fit_into_bucket, f"local://{tmp_path}/bucket")
    assert sorted(os.listdir(tmp_path / "bucket")) == ["last.ckpt", "step=120.ckpt", "step=7.ckpt"]


def fit_in_turn(me, saving, loggers=()):
    from lightning.pytorch.callbacks import LambdaCallback

    def began(trainer, *_):
        take_over(me, trainer.strategy.training)

    net = in_turn(me)
    module, trainer = module_of(me, callbacks=[saving, LambdaCallback(on_train_batch_start=began)])
    module.net = net
    trainer.loggers = list(loggers)
    trainer.fit(module, DataLoader(NUMBERS, 8))


@returns_warnings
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


def fit_without_version_counter(me):
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    os.chdir("pc" if me.rank else "rented")
    saving = ModelCheckpoint(every_n_train_steps=20, save_last=True, enable_version_counter=False)
    fit_in_turn(me, saving, [CSVLogger(".")])


@returns_warnings
def fit_after_malformed_record(me):
    from lightning.pytorch.callbacks import ModelCheckpoint

    if not me.rank:
        record = dict(progress=0.1, state=[[[None, ["../thesis", 1], ["", 1], []]], []])
        publish = WorkerCore.publish_main_state
        WorkerCore.publish_main_state = lambda core, *_: publish(core, 0.1, received.pack(record))
    fit_in_turn(me, ModelCheckpoint("out", "{step}", every_n_train_steps=20))


@returns_warnings
def fit_after_full_record(me):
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


def fit_after_plain_metric(me):
    from lightning.pytorch.callbacks import ModelCheckpoint

    os.chdir("pc" if me.rank else "rented")
    claim_metric(me, "val", 0.5)
    fit_in_turn(me, ModelCheckpoint("out", monitor="val", every_n_train_steps=20))


def fit_with_metric_in_name(me):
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


def fit_after_long_ranking(me):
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


def fit_after_false_step(me):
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


def fit_in_home(me):
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    claim(me, record_with([[[0, ["step=5000.ckpt", None], ["last.ckpt", None], []]], [0]]))
    saving = ModelCheckpoint(filename="{step}", every_n_train_steps=20, save_last=True)
    with mock.patch.dict(os.environ, **moved_home(os.path.abspath("home"))):
        fit_in_turn(me, saving, [CSVLogger("~" if me.rank else "rented")])


def fit_beside_another_job(me):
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
