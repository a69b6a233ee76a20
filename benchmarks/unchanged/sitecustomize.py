"""Observes a training program from outside, and slows down its rank 0. Python imports this module before the program.

For each process that trains, it writes the numbers of its samples, its learning rates and its last input embeddings to files.
A worker that does not save runs no exit handlers, so it leaves no embeddings.
"""
import atexit
import json
import os
import time

import torch
from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook

RANK = int(os.environ.get("DPWA_RANK", os.environ.get("RANK", 0)))
PAUSE, VOCABULARY, DIGITS = 0.15 if RANK == 0 else 0.03, 128, 4
samples, rates, embeddings = [], [], []


def note_samples(module, inputs):
    """Each sample begins with its number, and a token is an ASCII code."""
    if isinstance(module, torch.nn.Embedding) and module.num_embeddings == VOCABULARY and torch.is_grad_enabled():
        samples.extend(int(bytes(row[:DIGITS])) for row in inputs[0].tolist())
        embeddings[:] = [module.weight]


def note_rate(optimizer, *_):
    if type(optimizer) is torch.optim.AdamW:  # and not a framework's wrapper
        rates.append(optimizer.param_groups[0]["lr"])
        time.sleep(PAUSE)


def write_notes(*_):
    with open(f"observed-{RANK}.json", "w") as file:
        json.dump({"samples": samples, "rates": rates}, file)


@atexit.register
def write():
    if samples:
        torch.save(embeddings[0], f"embeddings-{RANK}.pt")


torch.nn.modules.module.register_module_forward_pre_hook(note_samples)
register_optimizer_step_pre_hook(note_rate)
register_optimizer_step_post_hook(write_notes)
