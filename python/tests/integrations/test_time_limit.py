"""A run that a time limit has stopped can go on, but one that early stopping has ended cannot.

SuspensionTests.cs tests the rules.
"""

import pytest
import torch
from torch.utils.data import DataLoader

import dpwa
from tests.support.programs.time_limit import CONTINUES, DATA, Net, time_limit, with_trainer
from tests.support.skips import needs


def with_lightning(ckpt_path=None, **options):
    import lightning as L

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = Net()

        def training_step(self, batch):
            self.log("score", 1.0)
            return self.net(**batch)["loss"]

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.01)

    strategy = DpwaStrategy()
    trainer = L.Trainer(
        strategy=strategy,
        accelerator="cpu",
        max_epochs=10,
        logger=False,
        enable_checkpointing=False,
        enable_progress_bar=False,
        **options,
    )
    trainer.fit(Module(), DataLoader(DATA[:2]), ckpt_path=ckpt_path)
    return strategy.training.summary


def assert_stopped(summary, can_continue):
    assert (summary.outcome, CONTINUES in str(summary)) == ("stopped", can_continue)


@needs("transformers", "accelerate", "lightning")
@pytest.mark.versions
def test_only_the_trainers_early_stopping_completes_the_run(tmp_path):
    from transformers import EarlyStoppingCallback

    options = dict(
        output_dir=str(tmp_path), eval_strategy="steps", eval_steps=1, metric_for_best_model="loss"
    )
    impatient = EarlyStoppingCallback(1, early_stopping_threshold=100)
    patient = EarlyStoppingCallback(100)

    assert_stopped(with_trainer([impatient], **options), can_continue=False)
    assert_stopped(with_trainer([patient, time_limit(2)], **options), can_continue=True)


@needs("transformers", "accelerate", "lightning")
@pytest.mark.versions
def test_only_lightnings_early_stopping_completes_the_run():
    from lightning.pytorch.callbacks import EarlyStopping, LambdaCallback

    def stop(trainer, *_):
        trainer.should_stop = True

    impatient = EarlyStopping("score", patience=1)
    others = [EarlyStopping("score", patience=100), LambdaCallback(on_train_batch_end=stop)]

    assert_stopped(with_lightning(callbacks=[impatient]), can_continue=False)
    assert_stopped(with_lightning(callbacks=others), can_continue=True)


def resume_without_time_left(me, seconds):
    import lightning as L

    state = dict(epoch=0, global_step=0, callbacks={"Timer": {"time_elapsed": {"train": seconds}}})
    weights = {f"net.{name}": value for name, value in Net().state_dict().items()}
    state |= {"state_dict": weights, "pytorch-lightning_version": L.__version__}
    torch.save(state, "last.ckpt")
    try:
        with_lightning(ckpt_path="last.ckpt", max_time={"seconds": seconds})
    except dpwa.ConfigurationError as error:
        return str(error)


@needs("lightning")
@pytest.mark.versions
def test_a_checkpoint_that_has_used_up_max_time_is_refused(workspace):
    error = workspace.team(2).run_one(0, resume_without_time_left, 60)
    assert "trained for 60 s, which has used up max_time" in error
