"""One program in three frameworks, for test_replacement.py.

Its workers take turns, so that a loss always happens at the same step.
"""

import copy
import csv
import json
import os
import time
from pathlib import Path

import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.scripts import callback
from tests.support.waiting import until

STEPS = 120
EVERY = 20
BEST = 40
LOST_AT = 70
RATE = 0.3
DECAY = 0.97
DATA = [{"labels": number} for number in range(8 * STEPS)]

# w2 takes one of so many steps, which is too few for w1 to skip a checkpoint.
TURN = 8


def turns(folder):
    return (folder / "turns").stat().st_size


class Net(nn.Module):
    """Its weights move to 1.

    It has a moving average that Dpwa is not told about, which it creates when the training begins.
    """

    def __init__(self, rank, is_alone):
        super().__init__()
        torch.manual_seed(1)
        self.layer = nn.Linear(8, 8)
        self._rank = rank
        self._is_alone = is_alone
        self._shared = Path.cwd().parent

    def forward(self, labels):
        if self.training:
            until(self._has_turn)
            time.sleep(0.01)  # sparse gossip sends by the clock
        return {"loss": sum((one - 1).square().sum() for one in self.layer.parameters()) / 2}

    def started(self):
        self.first_error = error_of(self.layer)
        # An ordinary assignment would make the average a part of the model.
        vars(self)["average"] = copy.deepcopy(self.layer).requires_grad_(False)
        # The error of an average that begins at the received weights. This worker's number of steps
        # varies.
        self.limit = self.first_error

    def stepped(self, step):
        for slow, fast in zip(self.average.parameters(), self.layer.parameters()):
            slow.lerp_(fast.detach(), 1 - DECAY)
        self.limit = max(error := error_of(self.layer), DECAY * self.limit + (1 - DECAY) * error)
        if step > STEPS - EVERY:
            (self._shared / "ending").touch()
        with open(self._shared / "turns", "a") as file:
            file.write(".")

    def _has_turn(self):
        taken = turns(self._shared)
        if taken >= LOST_AT and not (self._shared / "replaced").exists():
            return False
        return (
            self._is_alone
            or (taken % TURN == 2) == self._rank
            or (self._shared / "ending").exists()
        )


def error_of(layer):
    return float((layer.weight.detach() - 1).abs().mean())


def train(me, framework, machine, resumes, is_alone):
    """Returns what the user sees. Each machine has the output folder at another absolute path."""
    os.chdir(machine)
    os.environ["DPWA_STARTS_RUN"] = str(int(machine == "first-0"))
    dpwa.init()
    net = Net(me.rank, is_alone)
    out = Path("out").absolute()
    training, best, rates = globals()[f"_with_{framework}"](net, out, resumes)
    summary = training.summary
    return dict(
        best=best and Path(best).exists() and Path(best).name,
        rates=[*dict(rates).items()],
        average=net.last_error,
        limit=net.limit,
        start=net.first_error,
        summary=(
            summary.outcome,
            summary.samples_read,
            int(10 * summary.duration),
            summary.loss,
            [one.steps for one in summary.workers],
        ),
    )


def _with_trainer(net, out, resumes):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    class Scored(Trainer):
        def evaluate(self, *_, **__):
            net.last_error = error_of(net.average)
            self.control.should_evaluate = False
            return {"eval_loss": abs(self.state.global_step - BEST)}

    args = TrainingArguments(
        str(out),
        use_cpu=True,
        disable_tqdm=True,
        report_to="none",
        optim="sgd",
        learning_rate=RATE,
        max_grad_norm=0,
        max_steps=STEPS,
        eval_strategy="steps",
        logging_steps=EVERY,
        save_steps=EVERY,
        save_total_limit=2,
        load_best_model_at_end=True,
    )
    events = callback(
        on_train_begin=lambda *_: net.started(),
        on_step_end=lambda _, state, __: net.stepped(state.global_step),
    )
    trainer = prepare_trainer(
        Scored(net, args, train_dataset=DATA, eval_dataset=DATA, callbacks=[events]), scale_lr=False
    )
    trainer.train(resume_from_checkpoint=resumes)
    trainer.save_model()
    rates = [
        (int(entry["step"]), entry["learning_rate"])
        for entry in trainer.state.log_history
        if "learning_rate" in entry
    ]
    return trainer.dpwa, trainer.state.best_model_checkpoint, rates


def _with_lightning(net, out, resumes):
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def on_fit_start(self):
            net.started()

        def training_step(self, batch):
            self.log_dict(
                {
                    "score": float(abs(self.global_step - BEST)),
                    "rate": self.optimizers().param_groups[0]["lr"],
                }
            )
            return net(**batch)["loss"]

        def on_train_batch_end(self, *_):
            net.stepped(self.global_step)

        def configure_optimizers(self):
            optimizer, scheduler = _optimizer_of(net)
            return [optimizer], [{"scheduler": scheduler, "interval": "step"}]

    module = Module()
    module.net = net
    best = ModelCheckpoint(out, "best-{step}", monitor="score", every_n_train_steps=EVERY)
    last = ModelCheckpoint(out, "{step}", every_n_train_steps=EVERY, save_last=True)
    trainer = L.Trainer(
        strategy=DpwaStrategy(scale_lr=False),
        accelerator="cpu",
        max_epochs=1,
        callbacks=[best, last],
        logger=CSVLogger(out, flush_logs_every_n_steps=1),
        log_every_n_steps=EVERY,
        enable_progress_bar=False,
    )
    trainer.fit(module, DataLoader(DATA, 8), ckpt_path="last" if resumes else None)
    net.last_error = error_of(net.average)
    rows = [
        row
        for path in sorted(out.rglob("metrics.csv"))
        for row in csv.DictReader(path.read_text().splitlines())
    ]
    return (
        trainer.strategy.training,
        best.best_model_path,
        [(int(row["step"]) + 1, float(row["rate"])) for row in rows],
    )


def _with_loop(net, out, resumes):
    parts = (net, *_optimizer_of(net))
    net, optimizer, scheduler = parts
    for part, state in zip(parts, torch.load(out / "last.pt") if resumes else ()):
        part.load_state_dict(state)
    loader = dpwa.join(
        net,
        optimizer,
        DataLoader(DATA, 8),
        steps=STEPS,
        scheduler=scheduler,
        ddp_ranks=1,
        scale_lr=False,
    )
    training = loader.training
    training.begin()
    net.started()
    for batch in loader:
        optimizer.zero_grad()
        net(**batch)["loss"].backward()
        optimizer.step()
        scheduler.step()
        if (step := training.every(EVERY)) and training.is_main:
            for name in "last.pt", f"step-{step}.pt":
                torch.save([part.state_dict() for part in parts], out / name)
            with open(out / "log", "a") as log:
                print(json.dumps([step, optimizer.param_groups[0]["lr"]]), file=log)
        net.stepped(training.clock)
    loader.finish().save(out / "model.pt", lambda path: torch.save(net.state_dict(), path))
    net.last_error = error_of(net.average)
    return (
        training,
        out / f"step-{BEST}.pt",
        [json.loads(line) for line in (out / "log").read_text().splitlines()],
    )


def _optimizer_of(net):
    optimizer = torch.optim.SGD(net.layer.parameters(), RATE)
    return optimizer, torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, STEPS)
