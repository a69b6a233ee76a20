"""One training of learning.py, either as a single process or as a worker of ``dpwa run``."""

from __future__ import annotations

import json
import math
import os
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from device import DEVICE, synchronize

# isort: split
import runs
import torch
from corpus import Corpus
from gpt import Gpt
from torch import Tensor

CORPUS_FILE = "corpus.bin"
MODEL_FILE = "model.pt"

# At this progress, the GPU is about to be idle for the final merge. A later one could be skipped,
# because a slow link reports the peers' steps in bursts.
NEARLY_DONE = 0.98


@dataclass(frozen=True)
class Recipe:
    size: str
    vocabulary: int
    context: int
    batch: int
    steps: int  #: of all workers together
    rate: float
    seed: int
    is_compiled: bool
    accumulation: int = 1

    def create_model(self) -> Gpt:
        torch.manual_seed(self.seed)
        with torch.device(DEVICE):
            return Gpt(self.size, self.vocabulary, self.context)


def schedule(progress: float) -> float:
    """A warm-up of 5 %, and a cosine to 2 % of the peak."""
    return min(0.02 + progress / 0.05, 0.51 + 0.49 * math.cos(math.pi * min(1, progress)))


def create_optimizer(model: Gpt, rate: float) -> torch.optim.Optimizer:
    matrices = [weight for weight in model.parameters() if weight.dim() == 2]
    gains = [weight for weight in model.parameters() if weight.dim() < 2]
    groups = [{"params": matrices}, {"params": gains, "weight_decay": 0.0}]
    return torch.optim.AdamW(groups, rate, betas=(0.9, 0.95), weight_decay=0.1, fused=True)


def compile_model(model: Gpt, recipe: Recipe) -> None:
    """Compiles with random tokens, because the corpus is still being made."""
    if recipe.is_compiled:
        model.compile_parts()
    tokens = torch.randint(recipe.vocabulary, (recipe.batch, recipe.context + 1), device=DEVICE)
    model(tokens).backward()
    model.zero_grad()
    if DEVICE == "cuda":
        torch.cuda.empty_cache()  # other trainings may come first


class Trainer:
    def __init__(self, recipe: Recipe, model: Gpt, optimizer: torch.optim.Optimizer) -> None:
        self._recipe = recipe
        self._model = model
        self._optimizer = optimizer
        self._corpus = Corpus(Path("..", CORPUS_FILE), recipe.context)
        self._last_step_began = time.monotonic()

    def train_alone(self) -> dict[str, Any]:
        recipe = self._recipe
        began = time.monotonic()
        for step in range(recipe.steps):
            for group in self._optimizer.param_groups:
                group["lr"] = recipe.rate * schedule(step / recipe.steps)
            self._compute_gradients()
            self._optimizer.step()
        synchronize()
        seconds = time.monotonic() - began
        self._save(MODEL_FILE)
        return dict(steps=recipe.steps, seconds=seconds)

    def train_with_peers(self) -> dict[str, Any]:
        import dpwa

        training = dpwa.Training(
            self._model, self._optimizer, self._recipe.steps, ddp_ranks=1, scheduler=schedule
        )
        training.begin()  # also gives each worker its own random numbers, and so its own batches
        began = time.monotonic()
        self._train_until(training, 0.5)
        middle = training.worker.status()
        self._train_until(training, NEARLY_DONE)
        bytes_sent = training.worker.status()["bytesSent"]
        seconds = time.monotonic() - began
        steps = training.steps_taken
        runs.announce("trained")

        self._train_until(training, math.inf)
        result = training.finish()
        end_seconds = time.monotonic() - self._last_step_began  # that step performs the merge
        result.save(MODEL_FILE, self._save)
        return dict(
            steps=steps,
            seconds=seconds,
            end_seconds=end_seconds,
            bytes_sent=bytes_sent,
            decisions=middle["decisions"],
            lr_factor=middle["lrFactor"],
            contributions=[share.contribution for share in result.summary.workers],
        )

    def _train_until(self, training: Any, progress: float) -> None:
        while not training.done and training.progress < progress:
            self._last_step_began = time.monotonic()
            training.loss = self._compute_gradients()
            self._optimizer.step()

    def _compute_gradients(self) -> Tensor:
        self._optimizer.zero_grad()
        for _ in range(self._recipe.accumulation):
            loss = self._model(self._corpus.draw(self._recipe.batch))
            (loss / self._recipe.accumulation).backward()
        torch.nn.utils.clip_grad_norm_(self._model.parameters(), 1.0)
        return loss.detach()

    def _save(self, path: str) -> None:
        torch.save(self._model.state_dict(), path)


def main(recipe: Recipe) -> None:
    is_worker = "DPWA_RANK" in os.environ
    if is_worker:
        import dpwa

        dpwa.init()
    model = recipe.create_model()
    optimizer = create_optimizer(model, recipe.rate)
    runs.wait_until_allowed("compile")
    compile_model(model, recipe)
    runs.announce("compiled")

    runs.wait_until_allowed("train")
    trainer = Trainer(recipe, model, optimizer)
    runs.write_result(trainer.train_with_peers() if is_worker else trainer.train_alone())


if __name__ == "__main__":
    with runs.announcing_failure():
        main(Recipe(**json.loads(sys.argv[1])))
