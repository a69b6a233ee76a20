"""An Accelerate script of the usual template that does not mention Dpwa.

Its options choose the habits of diffusers, kohya and the no_trainer examples, or a deviation that
must be refused. It notes each step in the file steps-WORKER.
"""

import argparse
import copy
import itertools
import json
import math
import os
import signal
import sys
import time
from pathlib import Path

import torch
from accelerate import Accelerator
from accelerate.tracking import GeneralTracker
from torch.utils.data import DataLoader

WORKER = os.environ.get("DPWA_NAME", "alone")
IS_RESTARTED = os.environ.get("DPWA_RESTART_COUNT", "0") != "0"
BATCHES = itertools.count()


def parse_args():
    parser = argparse.ArgumentParser()
    parser.add_argument("--output_dir", default="out")
    parser.add_argument("--samples", type=int, default=404)
    parser.add_argument("--max_train_steps", type=int, default=140)
    parser.add_argument("--num_train_epochs", type=int, help="replaces max_train_steps")
    parser.add_argument("--large", default="", help="the worker with twice the batch size")
    parser.add_argument("--gradient_accumulation_steps", type=int, default=2)
    parser.add_argument("--save_interval", type=int, default=40)
    parser.add_argument("--resume", choices=["continue", "skip", "kohya"])
    parser.add_argument("--slow", default="", help="the worker that is three times slower")
    parser.add_argument("--kill", nargs="*", default=[], help="the workers that die at step 85")
    parser.add_argument("--overflow", help="the worker whose loss stays NaN in float16")
    parser.add_argument("--other_encoder", help="the worker whose frozen model differs")
    parser.add_argument("--evaluate", action="store_true", help="after the first epoch")
    parser.add_argument("--deviation", default="")
    return parser.parse_args()


class Average:
    """The interface of diffusers' EMAModel."""

    def __init__(self, parameters):
        self.shadow_params = [one.detach().clone() for one in parameters]
        self.updates = 0

    def step(self, parameters):
        self.updates += 1
        for shadow, weight in zip(self.shadow_params, parameters):
            shadow.lerp_(weight.detach(), 0.02)

    def copy_to(self, parameters):
        for shadow, weight in zip(self.shadow_params, parameters):
            weight.data.copy_(shadow)


class LazyMapping(dict):
    def values(self):
        raise ImportError("Like the MODEL_MAPPING of transformers, it must not be read.")


MODEL_MAPPING = LazyMapping()


class FileTracker(GeneralTracker):
    name = "file"
    requires_logging_directory = False
    tracker = None

    def log(self, values, step=None, **_):
        note("logs", step=step)


def note(kind, **facts):
    with open(f"{kind}-{WORKER}", "a") as file:
        print(json.dumps(facts), file=file)


def loss_of(model, numbers):
    inputs = (numbers[:, None] * torch.arange(1.0, 5)).sin()
    return (model(inputs) - inputs.sum(1, keepdim=True)).square().mean()


def overflows(args, batch):
    """Every worker has a few bad steps in a row. One of them never gets over them."""
    return batch >= 8 and (batch < 14 or args.overflow == WORKER)


def keep_pace(args):
    if WORKER == "alone":
        return
    Path(f"ready-{WORKER}").touch()
    while not (Path("ready-w1").exists() and Path("ready-w2").exists()):
        time.sleep(0.01)
    time.sleep(0.045 if args.slow == WORKER else 0.015)


def note_status():
    training = sys.modules["dpwa._process.identity"].current_training()
    note("statuses", **training.worker.status())


def evaluate(accelerator, loader):
    for _ in loader:
        note_status()
    accelerator.log({"loss": 1.0, "eval_loss": torch.tensor(0.5), "interval": 2})
    note_status()


def main(args):
    accumulation = args.gradient_accumulation_steps
    accelerator = Accelerator(
        cpu=True, gradient_accumulation_steps=accumulation, log_with=FileTracker()
    )
    if args.overflow:
        accelerator.scaler = torch.amp.GradScaler("cpu")  # as mixed_precision="fp16" does on a GPU
    is_main_process = accelerator.is_main_process  # read only once, as kohya does
    if is_main_process:
        os.makedirs(args.output_dir, exist_ok=True)
        accelerator.init_trackers("template")

    batch_size = 8 if args.large == WORKER else 4
    loader = DataLoader(range(args.samples), batch_size, shuffle=True)
    steps_per_epoch = math.ceil(len(loader) / accumulation)
    if args.num_train_epochs:
        args.max_train_steps = args.num_train_epochs * steps_per_epoch

    torch.manual_seed(1 if args.other_encoder == WORKER else 0)
    text_encoders = [torch.nn.Linear(8, 8).eval()]  # noqa: F841
    torch.manual_seed(0)
    model = torch.nn.Linear(4, 1)
    average = Average(model.parameters())
    own_average = copy.deepcopy(model.state_dict() if args.deviation == "dict-average" else model)
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.08)
    scheduler = torch.optim.lr_scheduler.LambdaLR(
        optimizer, lambda step: 1 - step / args.max_train_steps
    )
    model, optimizer, loader, scheduler = accelerator.prepare(model, optimizer, loader, scheduler)
    if args.deviation == "two-optimizers":
        accelerator.prepare(torch.optim.SGD(model.parameters(), lr=0.1))
    latents_cache = list(loader) if args.deviation == "cache" else []
    num_train_epochs = math.ceil(args.max_train_steps / steps_per_epoch)

    global_step = first_epoch = batches_to_skip = 0
    if args.resume:
        checkpoint = max(Path(args.output_dir).glob("checkpoint-*"))
        accelerator.load_state(checkpoint)
        global_step = torch.load(checkpoint / "step.pt")
        first_epoch, steps_in_epoch = divmod(global_step, steps_per_epoch)
        batches_to_skip = steps_in_epoch * accumulation
    if args.resume == "kohya":
        global_step = batches_to_skip = 0

    for epoch in range(first_epoch, num_train_epochs):
        batches = loader
        if args.resume == "skip" and epoch == first_epoch:
            batches = accelerator.skip_first_batches(loader, batches_to_skip)
        for position, numbers in enumerate(batches):
            if args.resume == "continue" and epoch == first_epoch and position < batches_to_skip:
                continue
            keep_pace(args)
            with accelerator.accumulate(model):
                loss = loss_of(model, latents_cache[position] if latents_cache else numbers)
                if args.overflow and overflows(args, next(BATCHES)):
                    loss = loss * math.nan
                accelerator.backward(loss)
                rate = scheduler.get_last_lr()[0]
                note("steps", step=global_step, epoch=epoch, rate=rate, samples=numbers.tolist())
                if args.deviation != "fused-backward":
                    optimizer.step()
                if args.deviation != "epoch-scheduler":
                    scheduler.step()
                optimizer.zero_grad()

            if accelerator.sync_gradients or args.deviation == "counts-batches":
                global_step += 1
                average.step(model.parameters())
                accelerator.log({"loss": loss.item()}, step=global_step)
                if accelerator.is_main_process and global_step % args.save_interval == 0:
                    checkpoint = Path(args.output_dir, f"checkpoint-{global_step:03}")
                    accelerator.save_state(checkpoint)
                    torch.save(global_step, checkpoint / "step.pt")
            if args.deviation == "own-average":
                own_average.load_state_dict(model.state_dict())
            if args.deviation == "dict-average":
                own_average.update(copy.deepcopy(model.state_dict()))
            if args.deviation == "early-stop" and global_step > 20:
                return
            if WORKER in args.kill and global_step >= 85 and not IS_RESTARTED:
                os.kill(os.getpid(), signal.SIGKILL)
            if global_step >= args.max_train_steps:
                break

        if args.evaluate and epoch == 0:
            evaluate(accelerator, accelerator.prepare(DataLoader([0])))
        if is_main_process:
            with open(Path(args.output_dir, f"epoch-{epoch:03}"), "a") as file:
                print(global_step, file=file)

    if is_main_process:
        loss = loss_of(model, torch.arange(args.samples)).item()
        average.copy_to(model.parameters())
        average_loss = loss_of(model, torch.arange(args.samples)).item()
        torch.save(model.state_dict(), Path(args.output_dir, "model.pt"))
        note("saves", step=global_step, loss=loss, average=average_loss, updates=average.updates)
    accelerator.end_training()


if __name__ == "__main__":
    main(parse_args())
