"""Training programs that do not mention Dpwa, for test_auto.py.

The argument chooses one. Each notes its samples and its last rate.
"""

import json
import os
import sys
import time

import torch
from torch.utils.data import DataLoader

SAMPLES = 480
EPOCHS = 2
RATE = 0.01
NAME = os.environ.get("DPWA_NAME")


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(4, 1)
        self.local = torch.nn.Parameter(torch.tensor([float(NAME[1])]))

    def forward(self, number, labels=None):
        with open(f"samples-{NAME}", "a") as file:
            print(*number.tolist(), file=file)
        while not all(os.path.exists(f"samples-w{rank}") for rank in (1, 2)):
            time.sleep(0.01)
        time.sleep(0.01 if NAME == "w1" else 0.03)
        inputs = (number[:, None] * torch.arange(1.0, 5)).sin()
        return {
            "loss": (self.layer(inputs) - inputs.sum(1, keepdim=True)).square().mean()
            + (self.local - int(NAME[1])).square().sum()
        }


def with_trainer(net, data):
    from accelerate import PartialState
    from transformers import Trainer, TrainingArguments

    if PartialState(cpu=True).is_main_process:
        open(f"first-{NAME}", "w").close()

    class OwnTrainer(Trainer):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            self.is_initialized = True

        def train(self, **options):
            return super().train(**options)

    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        learning_rate=RATE,
        report_to="none",
        ddp_backend="gloo",
        max_steps=EPOCHS * SAMPLES // 8 // int(os.environ.get("WORLD_SIZE", 1)),
    )
    with args.main_process_first():
        if args.local_process_index == 0:
            open(f"prepared-{NAME}", "w").close()
    trainer = OwnTrainer(net, args, train_dataset=data)
    if "--explicit" in sys.argv:
        from dpwa.transformers import prepare_trainer

        prepare_trainer(trainer)
    trainer.train()
    if args.world_size > 1:
        torch.distributed.barrier()
    trainer.save_model()
    return trainer.optimizer


def train_alone(net, data, folder, **options):
    """Trains without waiting for the other worker, and without notes."""
    from transformers import Trainer, TrainingArguments

    class Quick(Trainer):
        def compute_loss(self, model, inputs, **_):
            return net.layer.weight.square().sum()

    Quick(
        net,
        TrainingArguments(folder, use_cpu=True, report_to="none", **options),
        train_dataset=data,
    ).train()


def with_stages(net, data):
    from transformers import Trainer, TrainingArguments

    train_alone(net, data[:16], "first", max_steps=2)
    trainer = Trainer(
        net,
        TrainingArguments("out", use_cpu=True, report_to="none", num_train_epochs=1),
        train_dataset=data[16:],
    )
    trainer.train()
    return trainer.optimizer


def with_other_length(net, data):
    from transformers import Trainer, TrainingArguments

    class Patient(Trainer):
        def compute_loss(self, model, inputs, **_):
            open("began", "w").close()
            while "cannot join" not in open("dpwa-logs/w2.log").read():
                time.sleep(0.05)
            return net.layer.weight.square().sum()

    trainer = Patient(
        net,
        TrainingArguments("out", use_cpu=True, report_to="none", num_train_epochs=int(NAME[1])),
        train_dataset=data,
    )
    while NAME == "w2" and not os.path.exists("began"):
        time.sleep(0.05)
    try:
        trainer.train()
    finally:
        open(f"returned-{NAME}", "w").close()
    return trainer.optimizer


def with_lightning(net, data):
    import pytorch_lightning as pl

    pl.utilities.rank_zero_only(lambda: open(f"first-{NAME}", "w").close())()

    class Module(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            return self.net(**batch)["loss"]

        def configure_optimizers(self):
            optimizer = torch.optim.AdamW(self.parameters(), RATE)
            scheduler = torch.optim.lr_scheduler.LinearLR(
                optimizer, 1, 0, self.trainer.estimated_stepping_batches
            )
            return {
                "optimizer": optimizer,
                "lr_scheduler": {"scheduler": scheduler, "interval": "step"},
            }

    trainer = pl.Trainer(
        strategy="ddp",
        accelerator="cpu",
        devices=4,
        num_nodes=2,
        max_epochs=EPOCHS,
        logger=False,
        enable_checkpointing=False,
        enable_progress_bar=False,
        enable_model_summary=False,
    )
    trainer.fit(Module(), DataLoader(data, 8))
    torch.distributed.barrier()
    trainer.save_checkpoint("out/final.ckpt")
    return trainer.optimizers[0]


if __name__ == "__main__":
    model = Net()
    used = globals()[f"with_{sys.argv[1]}"](
        model, [{"number": number} for number in range(SAMPLES)]
    )
    with open(f"result-{NAME}", "w") as result:
        json.dump(
            {
                "weights": model.layer.weight.tolist(),
                "local": model.local.item(),
                "rate": used.param_groups[0]["lr"] / RATE,
            },
            result,
        )
