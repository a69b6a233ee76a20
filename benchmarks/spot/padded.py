"""Runs a Trainer script as if on a slower machine of its own.

    python padded.py SECONDS_PER_TOKEN SCRIPT [ARGUMENT ...]

Each forward and backward pass is padded with sleep. The optimizer and Dpwa's work come on top of
that, whereas DDP's all-reduce can hide in the padding. The file `steps` gets a line for each pass:
the progress of the run, its samples, and its planned and its real seconds.
"""

from __future__ import annotations

import os
import runpy
import sys
import time

import torch
from transformers import Trainer

_, seconds_per_token, *sys.argv = sys.argv
training_step = Trainer.training_step


def padded_step(
    trainer: Trainer,
    model: torch.nn.Module,
    inputs: dict[str, torch.Tensor],
    *arguments: object,
    **options: object,
) -> torch.Tensor:
    began = time.monotonic()
    planned = float(seconds_per_token) * inputs["input_ids"].numel()
    loss = training_step(trainer, model, inputs, *arguments, **options)
    time.sleep(max(0, began + planned - time.monotonic()))
    with open("steps", "a") as file:
        progress = trainer.state.global_step / trainer.state.max_steps
        print(progress, len(inputs["input_ids"]), planned, time.monotonic() - began, file=file)
    return loss


Trainer.training_step = padded_step
sys.path[0] = os.getcwd()
runpy.run_path(sys.argv[0], run_name="__main__")
