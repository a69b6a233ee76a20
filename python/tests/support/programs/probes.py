"""A program that trains linear probes inside its training, for test_nesting.py.

The first argument is the outer framework. With ``--explicit``, only that one is given to Dpwa.
"""

import contextlib
import json
import sys
import time

import lightning
import torch
import transformers
from torch.utils.data import DataLoader

from tests.support.programs.unchanged import EPOCHS, NAME, SAMPLES, Net

IS_EXPLICIT = "--explicit" in sys.argv
PROBE_STEPS = 4
PROBE_DATA = [{"number": number, "labels": 0} for number in range(8 * PROBE_STEPS)]
QUIET = dict(accelerator="cpu", logger=False, enable_progress_bar=False, enable_model_summary=False)


class Head(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.weight = torch.nn.Parameter(torch.ones(1))
        self.steps = 0

    def forward(self, number, labels=None):
        self.steps += self.training
        return {"loss": self.weight.square().sum()}


class Module(lightning.LightningModule):
    def __init__(self, net):
        super().__init__()
        self.net = net

    def training_step(self, batch):
        return self.net(**batch)["loss"]

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), 0.01)


def arguments(folder, **options):
    return transformers.TrainingArguments(
        folder, use_cpu=True, disable_tqdm=True, report_to="none", **options
    )


class Probes:
    """One probe of each framework. They load their checkpoints again."""

    def __init__(self, **hardware):
        self.folder = f"probe-{NAME}-{time.monotonic_ns()}"
        self.lightning = lightning.Trainer(
            **QUIET, **hardware, max_epochs=1, default_root_dir=self.folder
        )
        self.trainer = transformers.Trainer(
            Head(), arguments(self.folder, num_train_epochs=1), train_dataset=PROBE_DATA
        )

    def run(self, place):
        module = Module(Head())
        self.lightning.fit(module, DataLoader(PROBE_DATA, 8))
        torch.load(self.lightning.checkpoint_callback.best_model_path)
        self.trainer.train()
        transformers.TrainerState.load_from_json(
            f"{self.folder}/checkpoint-{PROBE_STEPS}/trainer_state.json"
        )
        with open(f"probes-{NAME}", "a") as file:
            print(json.dumps([place, module.net.steps, self.trainer.model.steps]), file=file)


class Probing:
    """Probes at the start, in the first epoch of only one worker, and at the end."""

    def __init__(self):
        self.early = Probes()
        self.fails = False

    def start(self):
        if self.fails:
            raise KeyError("a failed attempt")
        Probes().run("start")

    def step(self):
        if self.early:
            self.early.run("early")
            if NAME == "w2":
                Probes(**{} if IS_EXPLICIT else dict(strategy="ddp", devices=2)).run("w2")
        self.early = None

    def end(self):
        Probes().run("end")


def with_lightning(net, data, probing):
    class Callback(lightning.Callback):
        def on_fit_start(self, *_):
            probing.start()

        def on_train_batch_end(self, *_):
            probing.step()

        def on_train_end(self, *_):
            probing.end()

    options = dict(strategy=DpwaStrategy()) if IS_EXPLICIT else {}
    trainer = lightning.Trainer(
        **QUIET, **options, max_epochs=EPOCHS, enable_checkpointing=False, callbacks=[Callback()]
    )
    trainer.fit(Module(net), DataLoader(data, 8))
    trainer.save_checkpoint("out/final.ckpt")


def with_trainer(net, data, probing):
    class Callback(transformers.TrainerCallback):
        def on_train_begin(self, *_, **__):
            probing.start()

        def on_step_end(self, *_, **__):
            probing.step()

        def on_train_end(self, *_, **__):
            probing.end()

    args = arguments("out", num_train_epochs=EPOCHS)
    trainer = transformers.Trainer(net, args, train_dataset=data, callbacks=[Callback()])
    if IS_EXPLICIT:
        prepare_trainer(trainer)
    trainer.train()
    trainer.save_model()


if __name__ == "__main__":
    if IS_EXPLICIT:
        import dpwa
        from dpwa.lightning import DpwaStrategy
        from dpwa.transformers import prepare_trainer

        dpwa.init()
    train = globals()[f"with_{sys.argv[1]}"]
    model = Net()
    samples = [{"number": number} for number in range(SAMPLES)]
    probing = Probing()
    probing.fails = True
    with contextlib.suppress(KeyError):
        train(model, samples, probing)
    probing.fails = False
    train(model, samples, probing)
    with open(f"result-{NAME}", "w") as result:
        json.dump(model.layer.weight.tolist(), result)
