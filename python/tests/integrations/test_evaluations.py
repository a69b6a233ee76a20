"""The steps and evaluations that the status shows, for a program whose accumulation is divided."""

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.skips import needs

ACCUMULATION = 4
EPOCHS = 2
# The last step of an epoch is short.
SAMPLES = [{"labels": 3.0}] * 19
STEPS_PER_EPOCH = 5


class Net(nn.Module):
    """Its loss is its label. It notes the status in each pass."""

    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(torch.ones(1))
        self.read_status = None
        self.statuses = []

    def forward(self, labels):
        self.statuses.append((self.training, self.read_status()))
        return {"loss": (self.weight - self.weight.detach()).sum() + labels.mean()}


def with_trainer(net):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    dpwa.init()
    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        save_strategy="no",
        eval_strategy="epoch",
        num_train_epochs=EPOCHS,
        per_device_train_batch_size=1,
        gradient_accumulation_steps=ACCUMULATION,
    )
    trainer = prepare_trainer(Trainer(net, args, train_dataset=SAMPLES, eval_dataset=SAMPLES[:1]))
    net.read_status = lambda: trainer.dpwa.worker.status()
    trainer.train()
    net.read_status = lambda: None
    net.statuses, during_training = [], net.statuses
    trainer.dpwa.close()
    trainer.evaluate()  # must work without a worker too
    return during_training


def with_lightning(net):
    import lightning as L

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            self.log("train_loss", 1.0, on_step=True, on_epoch=True)
            return self.net(**batch)["loss"]

        def validation_step(self, batch):
            self.log("eval_loss", self.net(**batch)["loss"])

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.01)

    trainer = L.Trainer(
        strategy=DpwaStrategy(),
        accelerator="cpu",
        max_epochs=EPOCHS,
        accumulate_grad_batches=ACCUMULATION,
        num_sanity_val_steps=0,
        logger=False,
        enable_checkpointing=False,
        enable_progress_bar=False,
        enable_model_summary=False,
    )
    net.read_status = lambda: trainer.strategy.training.worker.status()
    trainer.fit(Module(), DataLoader(SAMPLES), DataLoader(SAMPLES[:1]))
    return net.statuses


def train(me, program):
    return program(Net())


@pytest.mark.parametrize(
    "program",
    [
        pytest.param(with_trainer, marks=needs("transformers", "accelerate")),
        pytest.param(with_lightning, marks=needs("lightning")),
    ],
)
def test_the_status_has_the_step_of_the_program_and_its_latest_evaluation(workspace, program):
    team = workspace.team(1, world_size=2, settings="timeout_ms: 300\n")

    (statuses,) = team.run(train, program)

    assert all(status["isEvaluating"] != trains for trains, status in statuses)
    first, last = (status for trains, status in statuses if not trains)
    steps = EPOCHS * STEPS_PER_EPOCH
    assert first["runStep"] == {"number": STEPS_PER_EPOCH, "total": steps}
    assert first["step"] > 1.5 * STEPS_PER_EPOCH
    assert last["runStep"] == {"number": steps, "total": steps}
    assert "evaluation" not in first
    assert last["evaluation"] == {"step": STEPS_PER_EPOCH, "metrics": {"eval_loss": 3}}
