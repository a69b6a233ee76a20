"""A YOLO program that does not mention Dpwa.

Its argument is JSON: YOLO's arguments, and the settings of ``Script``. Its callbacks take notes,
and make the workers wait for each other, so that a busy machine does not change what happens.
"""

import json
import os
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

import torch
from ultralytics import YOLO
from ultralytics.models.yolo.detect import DetectionTrainer

NOTES = Path(os.environ["NOTES"])
NAME = os.environ.get("MACHINE") or os.environ.get("DPWA_NAME", "alone")


@dataclass
class Script:
    arguments: dict
    #: The workers that take their first batch together.
    together: list = field(default_factory=list)
    notes_evaluations: bool = False
    #: By worker: the epoch in whose first batch it waits, and the file among the notes to wait for.
    pauses: dict = field(default_factory=dict)
    #: By worker: the epoch in whose first batch it dies.
    deaths: dict = field(default_factory=dict)
    #: The epoch with the best fitness, which then replaces the real one.
    best_epoch: int | None = None
    #: The workers that run out of memory in their third batch.
    small_gpus: list = field(default_factory=list)
    trains_twice: bool = False
    #: Whether a callback trains another model after the first epoch.
    has_probe: bool = False
    #: The worker that ends its first training only when the other has begun the second.
    slow_follower: str = ""
    #: Whether the program fails after its training, unless it has done so before.
    fails_once: bool = False
    #: The epoch at whose start a callback unfreezes all layers.
    unfreezes_at: int | None = None


def note(**facts):
    with open(NOTES / f"{NAME}.jsonl", "a") as file:
        print(json.dumps(facts), file=file)


def signal(name):
    (NOTES / name).touch()


def wait_for(name):
    while not (NOTES / name).exists():
        time.sleep(0.05)


def checksum(model):
    return sum(weight.double().abs().sum().item() for weight in model.parameters())


class Trainer(DetectionTrainer):
    batches = 0

    def preprocess_batch(self, batch):
        self.batches += 1
        signal(f"{NAME}-epoch-{self.epoch}")
        signal(f"{NAME}-trains")
        for name in script.together:
            wait_for(f"{name}-trains")
        if self.epoch >= script.deaths.get(NAME, self.epochs):
            os._exit(9)
        epoch, awaited = script.pauses.get(NAME, (self.epochs, ""))
        if self.epoch >= epoch:
            wait_for(awaited)
        if NAME in script.small_gpus and self.batches == 3:
            raise torch.cuda.OutOfMemoryError

        backbone = self.model.model[:2]
        is_trained = all(weight.requires_grad for weight in backbone.parameters())
        note(backbone=[checksum(backbone), checksum(self.ema.ema.model[:2]), is_trained])
        group = self.optimizer.param_groups[0]
        note(
            epoch=self.epoch,
            images=[int(Path(file).stem) for file in batch["im_file"]],
            rate=float(group["lr"]),
            momentum=float(group.get("momentum", 0)),
            has_mosaic=self.train_loader.dataset.transforms[0][0].p > 0,
            head_weight=self.model.criterion.o2m if self.batches > 1 else None,
            warmup_epochs=self.args.warmup_epochs,
        )
        return super().preprocess_batch(batch)

    def optimizer_step(self):
        note(steps=[self.batches, self.accumulate])
        super().optimizer_step()

    def save_model(self):
        super().save_model()
        note(saved_folder=torch.load(self.last, weights_only=False)["train_args"]["save_dir"])

    def final_eval(self):
        if script.slow_follower == NAME:
            wait_for("w1-again-trains")
        super().final_eval()

    def validate(self):
        if script.best_epoch is None:
            return super().validate()
        fitness = 1 / (2 + abs(self.epoch - script.best_epoch))
        self.best_fitness = max(fitness, self.best_fitness or 0)
        return self.metrics, fitness


def note_event(event, is_logger=False):
    def callback(trainer):
        note(**{f"logger_{event}" if is_logger else event: getattr(trainer, "epoch", None)})

    if is_logger:
        callback.__module__ = "ultralytics.utils.callbacks.tracker"
    return callback


def train_probe(trainer):
    if trainer.epoch == 0:
        arguments = {**script.arguments, "epochs": 1, "project": str(NOTES / NAME)}
        probe = YOLO(trainer.args.model)
        probe.train(**arguments)
        note(probe_steps=probe.trainer.ema.updates)


def unfreeze(trainer):
    if trainer.epoch == script.unfreezes_at:
        trainer.model.model[:2].requires_grad_()


def note_evaluation(trainer):
    training = sys.modules["dpwa._process.identity"].current_training()
    note(evaluation=training.worker.status()["evaluation"])


script = Script(**json.loads(sys.argv[1]))
model = YOLO(script.arguments.pop("model"))
for name in ("on_model_save", "on_fit_epoch_end", "on_train_end"):
    model.add_callback(name, note_event(name))
for name in ("on_pretrain_routine_start", "on_fit_epoch_end"):
    model.add_callback(name, note_event(name, is_logger=True))
model.add_callback("on_train_epoch_start", unfreeze)
if script.notes_evaluations:
    model.add_callback("on_model_save", note_evaluation)
if script.has_probe:
    model.add_callback("on_train_epoch_end", train_probe)
results = model.train(trainer=Trainer, **script.arguments)
note(updates=model.trainer.ema.updates, folder=str(results.save_dir))

if script.fails_once and not (NOTES / "failed").exists():
    signal("failed")
    raise RuntimeError("The export has failed.")

if script.trains_twice:
    weights = results.save_dir / "weights"
    note(stage=[checksum(YOLO(weights / name).model) for name in ("best.pt", "last.pt")])
    second = YOLO(weights / "best.pt")
    second.add_callback("on_train_epoch_end", lambda it: note(frozen=checksum(it.model.model[:2])))
    script.together = [f"{name}-again" for name in script.together]
    signal_name = f"{NAME}-again-trains"
    second.add_callback("on_train_batch_start", lambda _: signal(signal_name))
    second.train(trainer=Trainer, **{**script.arguments, "freeze": 2})
