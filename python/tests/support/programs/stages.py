"""Unchanged programs that train in two stages, for test_stages.py.

The arguments are the framework, and the folder of the first stage. Each worker runs in a directory
of its own, as on its own machine. It notes the weights that it loads from each saved file.
"""

import json
import os
import sys
import time
from pathlib import Path

import torch
from torch.utils.data import DataLoader

NAME = os.environ["DPWA_NAME"]
DATA = [{"inputs": torch.full([4], number / 64)} for number in range(64)]


class Net(torch.nn.Linear):
    def __init__(self):
        super().__init__(4, 1)

    def forward(self, inputs, labels=None):
        Path(f"../trains-{NAME}").touch()
        while len(list(Path("..").glob("trains-*"))) < 2:
            time.sleep(0.01)
        return {"loss": (super().forward(inputs) - 1).square().mean()}


def note(event):
    with open(f"../events-{NAME}", "a") as file:
        print(event, file=file)


def with_trainer(folder):
    from safetensors.torch import load_file
    from transformers import Trainer, TrainingArguments
    from transformers.trainer_utils import get_last_checkpoint

    class NotingTrainer(Trainer):
        def _save(self, *arguments, **options):
            note("write")
            super()._save(*arguments, **options)

        def push_to_hub(self, **_):
            note("upload")

    def train(output_dir):
        arguments = TrainingArguments(output_dir, use_cpu=True, report_to="none", max_steps=16)
        trainer = NotingTrainer(Net(), arguments, train_dataset=DATA)
        trainer.train()
        return trainer

    first = train(folder)
    first.args.push_to_hub = True
    first.save_model()
    first.save_state()
    assert Path(folder, "trainer_state.json").exists()
    saved = [folder, get_last_checkpoint(folder)]
    report(first.model, [load_file(f"{one}/model.safetensors")["weight"] for one in saved])
    train("second")


def with_lightning(folder):
    import lightning
    from lightning.pytorch.callbacks import ModelCheckpoint

    class Module(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = Net()

        def training_step(self, batch):
            return self.net(**batch)["loss"]

        def on_save_checkpoint(self, _):
            if self.trainer.is_global_zero:
                note("write")

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.01)

    def train(**options):
        trainer = lightning.Trainer(accelerator="cpu", max_epochs=2, logger=False, **options)
        trainer.fit(Module(), DataLoader(DATA, 8))
        return trainer

    checkpoints = ModelCheckpoint(folder, save_last=True)
    first = train(callbacks=[checkpoints])
    first.save_checkpoint(f"{folder}/final.ckpt")
    saved = [f"{folder}/final.ckpt", f"{folder}/last.ckpt", checkpoints.best_model_path]
    states = [torch.load(path, weights_only=False)["state_dict"] for path in saved]
    report(first.lightning_module.net, [state["net.weight"] for state in states])
    train(enable_checkpointing=False)


def report(net, loaded):
    note("second stage")
    weights = [net.weight.tolist(), *(one.tolist() for one in loaded)]
    Path(f"../weights-{NAME}").write_text(json.dumps(weights))


if __name__ == "__main__":
    os.makedirs(NAME, exist_ok=True)
    os.chdir(NAME)
    globals()[f"with_{sys.argv[1]}"](sys.argv[2])
