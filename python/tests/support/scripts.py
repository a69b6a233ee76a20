"""The pieces from which the tests write their own training scripts."""

import types

import torch
from torch.utils.data import Dataset, IterableDataset

import dpwa
from tests.support.training import Net, Settings
from tests.support.waiting import TIMEOUT

NUMBERS = [{"number": number} for number in range(960)]


def step(net, optimizer, batch):
    optimizer.zero_grad()
    net(**batch)["loss"].backward()
    optimizer.step()


def begin(me, **settings):
    net = Net(me, Settings(**settings))
    return net, torch.optim.SGD(net.parameters(), 0.01)


def train_until_both_have_warned(me, training, train_step):
    """A warning about a peer needs its heartbeat, which a short run could end without."""
    while not training.done:
        train_step()
        if me.warnings:
            me.barrier.wait(TIMEOUT)
            training.stop()


def trainer_of(me, net=None, **options):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    dpwa.init()
    args = TrainingArguments(
        "out",
        **{
            "use_cpu": True,
            "disable_tqdm": True,
            "optim": "sgd",
            "max_steps": 60,
            "save_steps": 10,
            **options,
        },
    )
    data = [{**item, "labels": 0} for item in NUMBERS]
    return prepare_trainer(
        Trainer(net or Net(me, Settings()), args, train_dataset=data, eval_dataset=data[:8])
    )


def module_of(me, package="lightning.pytorch", **settings):
    import importlib
    import sys

    if package == "pytorch_lightning":
        del sys.modules["lightning"]  # the server of these processes has imported it
    from dpwa.lightning import DpwaStrategy

    framework = importlib.import_module(package)

    class Module(framework.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = Net(None, Settings(starts_alone=True))
            self.net.me = types.SimpleNamespace(rank=me.rank)

        def training_step(self, batch):
            self.log("loss", loss := self.net(**batch)["loss"])
            return loss

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.01)

    quiet = dict(
        accelerator="cpu", logger=False, enable_progress_bar=False, enable_model_summary=False
    )
    return Module(), framework.Trainer(strategy=DpwaStrategy(), max_epochs=1, **quiet, **settings)


def callback(**events):
    """Returns a ``TrainerCallback`` that calls ``action(args, state, control)`` at each event."""
    from transformers import TrainerCallback

    def method_for(action):
        def method(self, args, state, control, **_):
            action(args, state, control)
            return control

        return method

    methods = {name: method_for(action) for name, action in events.items()}
    return type("Events", (TrainerCallback,), methods)()


class Positions(Dataset):
    def __init__(self, count):
        self.count = count

    def __len__(self):
        return self.count

    def __getitem__(self, index):
        return index


class Stream(IterableDataset):
    """Counts the items that it decodes.

    Like a reader of a file, it can tell and restore its position.
    """

    def __init__(self):
        self.start = 0
        self.position = 0
        self.decoded = 0

    def __iter__(self):
        for self.position in range(self.start + 1, 961):  # noqa: B020
            self.decoded += 1
            yield {"number": self.position - 1}

    def state_dict(self):
        return {"position": self.position}

    def load_state_dict(self, state):
        self.start = state["position"]
