"""One small training in four frameworks, which notes each sample that it trains on."""

import contextlib
import multiprocessing
import os
import signal
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support import devices
from tests.support.devices import DEVICE
from tests.support.waiting import TIMEOUT

RATE = 0.01


@dataclass
class Settings:
    """The program of one worker."""

    framework: str = "loop"
    samples: range = range(960)
    epochs: int = 2
    batch: int = 8
    accumulation: int = 1
    loader_workers: int = 0
    seed: int = 0
    divide_data: object = None
    starts_alone: bool = False  #: False if all workers take their first batch together
    save_at: int = 0  #: the step after which it writes a checkpoint
    resumes: bool = False
    #: it takes one batch for so many of the other worker's, however busy this machine is
    follows: int = 0
    #: a lower bound, for rules of the engine that depend on the step time
    seconds_per_batch: float = 0
    stop_at: int = 0  #: the step after which it stops early
    #: an event, and the batch before which it happens: "kill", "terminate", or "meet" for a barrier
    #: of all workers
    events: tuple = ()


class Net(nn.Module):
    """Appends the numbers of its training samples to a file, which outlives a killed worker."""

    def __init__(self, me, settings):
        super().__init__()
        torch.manual_seed(1)
        self.layer = nn.Linear(4, 1)
        self.me = me
        self.settings = settings
        self.batches = 0

    def forward(self, number, labels=None):
        if self.training and torch.is_grad_enabled():
            self._before_batch(number.tolist())
        inputs = (number[:, None] * torch.arange(1.0, 5, device=number.device)).sin()
        return {"loss": (self.layer(inputs) - inputs.sum(1, keepdim=True)).square().mean()}

    def _before_batch(self, numbers):
        self.batches += 1
        if self.batches == 1 and not self.settings.starts_alone:
            self.me.barrier.wait(TIMEOUT)
        for event in (event for event, batch in self.settings.events if batch == self.batches):
            if event == "meet":
                self.me.barrier.wait(TIMEOUT)
            else:
                os.kill(os.getpid(), {"kill": signal.SIGKILL, "terminate": signal.SIGTERM}[event])
        if self.settings.seconds_per_batch:
            time.sleep(self.settings.seconds_per_batch)
        while self.settings.follows and not self._is_due():
            time.sleep(0.002)
        with open(f"samples{self.me.rank}", "a") as file:
            print(*numbers, file=file)

    def _is_due(self):
        """The other worker takes at least its share of the 240 batches, so it cannot wait for this
        one before.
        """
        other = Path(f"samples{1 - self.me.rank}")
        taken = len(other.read_text().splitlines()) if other.exists() else 0
        follows = self.settings.follows
        return taken >= min(follows * (self.batches - 1), 240 * follows // (follows + 1) - 5)


class Trained(NamedTuple):
    summary: object
    weights: list  #: after the final merge
    last_rate: float  #: as a fraction of the first learning rate


def train(me, settings):
    """Trains in the framework of the settings, and saves the final model."""
    devices.keep_one_gpu(me.rank)
    dpwa.init()
    net = Net(me, settings)
    data = [{"number": number} for number in settings.samples]
    training, optimizer = globals()[f"_with_{settings.framework}"](net, data, settings)
    return Trained(
        training.finish().summary,
        net.layer.weight.tolist(),
        optimizer.param_groups[0]["lr"] / RATE,
    )


def _loader(data, settings):
    return DataLoader(
        data,
        settings.batch,
        shuffle=True,
        num_workers=settings.loader_workers,
        multiprocessing_context="fork" if settings.loader_workers else None,
    )


def _with_trainer(net, data, settings):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    from dpwa.transformers import prepare_trainer

    class Events(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            control.should_save |= trainer.dpwa.steps_taken == settings.save_at
            control.should_training_stop |= trainer.dpwa.steps_taken == settings.stop_at or bool(
                signals
            )

    signals = []
    signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
    multiprocessing.set_start_method("fork", force=True)
    args = TrainingArguments(
        "out",
        use_cpu=DEVICE == "cpu",
        disable_tqdm=True,
        save_steps=10**6,
        optim="sgd",
        learning_rate=RATE,
        seed=settings.seed,
        num_train_epochs=settings.epochs,
        per_device_train_batch_size=settings.batch,
        gradient_accumulation_steps=settings.accumulation,
        dataloader_num_workers=settings.loader_workers,
    )
    trainer = prepare_trainer(
        Trainer(net, args, train_dataset=data, callbacks=[Events()]),
        divide_data=settings.divide_data,
    )
    trainer.train(resume_from_checkpoint=settings.resumes)
    trainer.save_model(args.output_dir)
    if trainer.is_world_process_zero():
        Path(args.output_dir, "tokenizer.json").write_text("{}")
    return trainer.dpwa, trainer.optimizer


def _with_lightning(net, data, settings):
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.utilities.exceptions import SIGTERMException

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            return self.net(**batch)["loss"]

        def on_train_batch_end(self, *_):
            if 0 < settings.save_at == strategy.training.steps_taken:
                self.trainer.save_checkpoint("saved.ckpt")
            self.trainer.should_stop |= 0 < settings.stop_at == strategy.training.steps_taken

        def configure_optimizers(self):
            optimizer = torch.optim.SGD(self.parameters(), RATE)
            scheduler = torch.optim.lr_scheduler.LinearLR(
                optimizer, 1, 0, self.trainer.estimated_stepping_batches
            )
            return {
                "optimizer": optimizer,
                "lr_scheduler": {"scheduler": scheduler, "interval": "step"},
            }

    strategy = DpwaStrategy(divide_data=settings.divide_data, seed=settings.seed)
    trainer = L.Trainer(
        strategy=strategy,
        accelerator=DEVICE,
        max_epochs=settings.epochs,
        accumulate_grad_batches=settings.accumulation,
        logger=False,
        enable_progress_bar=False,
        enable_model_summary=False,
        callbacks=ModelCheckpoint(
            "out", every_n_train_steps=10**6, save_last=True, enable_version_counter=False
        ),
    )
    try:
        trainer.fit(
            Module(), _loader(data, settings), ckpt_path="saved.ckpt" if settings.resumes else None
        )
    except SIGTERMException:
        sys.exit()
    trainer.save_checkpoint("out/final.pt")
    return strategy.training, trainer.optimizers[0]


def _with_accelerate(net, data, settings):
    from accelerate import Accelerator

    return _with_loop(
        net,
        data,
        settings,
        Accelerator(cpu=DEVICE == "cpu", gradient_accumulation_steps=settings.accumulation),
    )


def _with_loop(net, data, settings, accelerator=None):
    loader = _loader(data, settings)
    optimizer = torch.optim.SGD(net.to(DEVICE).parameters(), RATE)
    signals = []
    scheduler = torch.optim.lr_scheduler.LinearLR(
        optimizer, 1, 0, settings.epochs * -(-len(loader) // settings.accumulation)
    )
    signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
    if accelerator:
        net, optimizer, loader, scheduler = accelerator.prepare(net, optimizer, loader, scheduler)
    loader = dpwa.join(
        net,
        optimizer,
        loader,
        settings.epochs,
        scheduler=scheduler,
        accumulation=settings.accumulation,
        divide_data=settings.divide_data,
        seed=settings.seed,
    )
    parts = net, optimizer, scheduler
    for part, state in zip(parts, torch.load("saved.pt") if settings.resumes else ()):
        part.load_state_dict(state)
    for count, batch in enumerate(
        (batch for _ in range(loader.training.epoch, settings.epochs) for batch in loader), 1
    ):
        with accelerator.accumulate(net) if accelerator else contextlib.nullcontext():
            net(batch["number"].to(DEVICE))["loss"].backward()
            if accelerator or count % settings.accumulation == 0:
                optimizer.step()
                scheduler.step()
                optimizer.zero_grad()
        if 0 < settings.save_at == loader.training.steps_taken:
            torch.save([part.state_dict() for part in parts], "saved.pt")
        if 0 < settings.stop_at == loader.training.steps_taken:
            loader.stop("its loop stopped early")
        if signals or loader.training.done:
            break
    loader.finish().save("out/final.pt", lambda path: torch.save(net.state_dict(), path))
    return loader.training, optimizer
