"""Trains a recipe in one process, as DDP would, or on simulated workers with Dpwa's engine."""

from __future__ import annotations

import dataclasses
import itertools
import math
from collections.abc import Callable, Iterator
from typing import Any

import torch
from tasks import Task
from torch import nn

import dpwa
from dpwa._integrations.accumulation import choose_split
from dpwa._integrations.whole_batch import WholeBatchClipping

ALONE = "one process"
DDP = "DDP"
DPWA = "Dpwa"

COSINE_CYCLES = {"cosine": 1, "restarts": 3}


@dataclasses.dataclass(frozen=True)
class Recipe:
    """A training as written for one process, and the workers that run it."""

    task: str
    rate: float
    steps: int
    accumulation: int = 1
    warmup: float = 0  #: as a fraction of the run
    schedule: str = "linear"  #: "cosine" or "restarts"; after the warmup, the rate decays to 0
    clips: bool = False  #: to a norm of 1
    rule: str = ALONE
    workers: int = 1
    absent: int = 0  #: further workers that the run has room for, but that never come
    lr_factor: float = 0  #: as --lr-factor, or 0 for the default
    method: str = "sparse"
    link: int = 128  #: the batches in whose time the weights cross a link, or 0 for no limit
    seed: int = 1

    def but(self, **changes: object) -> Recipe:
        return dataclasses.replace(self, **changes)

    def under(self, rule: str) -> Recipe:
        """Drops the settings that a rule ignores, so that rows share its results."""
        if rule == DPWA:
            return self.but(rule=rule)
        workers = 1 if rule == ALONE else self.workers
        return self.but(rule=rule, workers=workers, absent=0, lr_factor=0, method="", link=0)

    def rate_at(self, progress: float) -> float:
        if progress < self.warmup:
            return self.rate * progress / self.warmup
        if self.schedule == "linear":
            return self.rate * (1 - progress) / (1 - self.warmup)
        cycles = COSINE_CYCLES[self.schedule] * (progress - self.warmup) / (1 - self.warmup)
        return self.rate * (1 + math.cos(math.pi * (cycles % 1))) / 2


class Learner:
    """One copy of the model with its optimizer. All learners draw from one stream of samples."""

    def __init__(self, task: Task, recipe: Recipe, samples: Iterator[int], split: int = 1) -> None:
        self.task = task
        self.recipe = recipe
        self.samples = samples
        torch.manual_seed(recipe.seed)
        self.model = task.create_model()
        self.parameters = [one for one in self.model.parameters() if one.requires_grad]
        self.optimizer = task.create_optimizer(self.parameters, recipe.rate)
        # With a split accumulation, clip as Dpwa does in the Trainer and in Lightning.
        self.clipping = WholeBatchClipping(self.model, split) if split > 1 else None

    def clip(self) -> None:
        if self.clipping:
            self.clipping.begin_step()
            self.clipping.clip(torch.nn.utils.clip_grad_norm_, self.parameters, 1, foreach=True)
        else:
            torch.nn.utils.clip_grad_norm_(self.parameters, 1, foreach=True)

    def step(self, progress: float, batches: int) -> float:
        """Takes one step on several batches.

        No model has BatchNorm, so that equals accumulation, and an all-reduce.
        """
        rows = torch.tensor(list(itertools.islice(self.samples, batches * self.task.batch)))
        loss = self.task.loss(self.model, *(one[rows] for one in self.task.train))
        loss.backward()
        if self.recipe.clips:
            self.clip()
        for group in self.optimizer.param_groups:
            group["lr"] = self.recipe.rate_at(progress)
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss.item()


def shuffled_samples(count: int, seed: int) -> Iterator[int]:
    """Yields the indices of the samples, epoch after epoch."""
    generator = torch.Generator().manual_seed(seed)
    while True:
        yield from torch.randperm(count, generator=generator).tolist()


def train(task: Task, recipe: Recipe) -> tuple[float, float, float]:
    """Returns the test loss and the accuracy of the final model, and the factor of the last step.

    All rules train on as many samples.
    """
    samples = shuffled_samples(len(task.train[0]), recipe.seed)
    if recipe.rule in (ALONE, DDP):
        model, factor = train_in_lockstep(task, recipe, samples)
    else:
        model, factor = simulate(task, recipe, samples)
    return *evaluate(task, model), factor


def evaluate(task: Task, model: nn.Module) -> tuple[float, float]:
    torch.manual_seed(0)
    with torch.no_grad():
        return task.evaluate(model.eval())


def train_in_lockstep(
    task: Task, recipe: Recipe, samples: Iterator[int]
) -> tuple[nn.Module, float]:
    learner = Learner(task, recipe, samples)
    steps = recipe.steps // recipe.workers
    for step in range(steps):
        learner.step((step + 0.5) / steps, recipe.accumulation * recipe.workers)
    return learner.model, 1


def simulate(task: Task, recipe: Recipe, samples: Iterator[int]) -> tuple[nn.Module, float]:
    """Trains on simulated workers, where a batch takes one second of virtual time."""
    world_size = recipe.workers + recipe.absent
    split = choose_split(recipe.accumulation, world_size)
    factor = 1
    batches = recipe.accumulation // split
    duration = recipe.steps * recipe.accumulation / recipe.workers

    def create_worker(worker: dpwa.SimulatedWorker) -> tuple[nn.Module, Callable[[], float]]:
        learner = Learner(task, recipe, samples, split)
        worker.scale_lr(learner.optimizer, ddp_ranks=split)

        def step() -> float:
            nonlocal factor
            progress = max(0, worker.progress - batches / duration / 2)
            if progress < 0.9:
                factor = worker.lr_factor
            return learner.step(progress, batches)

        return learner.model, step

    curves = dpwa.simulate(
        create_worker,
        recipe.method,
        workers=world_size,
        outages=[(rank, 0, None) for rank in range(recipe.workers, world_size)],
        duration=duration,
        step_time=batches,
        gpu=True,
        points=1,
        seed=recipe.seed,
        **link_settings(task, recipe),
    )
    return curves[recipe.method].model, factor


def link_settings(task: Task, recipe: Recipe) -> dict[str, Any]:
    """Returns the bandwidth and the configuration, if a batch takes one second."""
    rate = math.inf  # bytes per second
    if recipe.link:
        parameters = Learner(task, recipe, iter(())).parameters
        rate = sum(parameter.nbytes for parameter in parameters) / recipe.link

    # A small model on a very slow link stands for a large one on an ordinary link, so the timeout
    # grows by the time of 64 KiB.
    config = f"timeout_ms: {10_000 + 1000 * recipe.workers * 65_536 / rate:.0f}\n"
    if recipe.lr_factor:
        config += f"lr_factor: {recipe.lr_factor}\n"
    return dict(bandwidth=rate * 8e-6, config=config)
