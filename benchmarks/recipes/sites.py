"""Trains on sites that each have their own data, beside pooled training and FedAvg."""

from __future__ import annotations

import dataclasses
import math
import statistics
from collections.abc import Callable, Iterator
from pathlib import Path

import catalog
import numpy
import torch
from results import results_of
from tasks import Task
from torch import nn
from training import DPWA, Learner, Recipe, evaluate, link_settings, shuffled_samples

import dpwa

PATH = Path(__file__).with_name("sites.csv")

POOLED = "Pooled"
BEST_SITE = "Best site"
FEDAVG = "FedAvg"
UNWEIGHTED = "`scale_lr=False`"


@dataclasses.dataclass(frozen=True)
class Sites:
    """Four sites with their relative sizes and speeds."""

    sizes: tuple[float, ...] = (1, 1, 1, 1)
    speeds: tuple[float, ...] = (1, 1, 1, 1)
    alpha: float = math.inf  #: of the Dirichlet distribution of each class; infinite for IID data


SITES = {
    "equal": Sites(alpha=0.3),
    "sizes 8:4:2:1": Sites(sizes=(8, 4, 2, 1), alpha=0.3),
    "the largest at half speed": Sites(sizes=(8, 4, 2, 1), speeds=(0.5, 1, 1, 1), alpha=0.3),
    "IID at speeds of 4:1": Sites(speeds=(1.6, 1.6, 0.4, 0.4)),
}


@dataclasses.dataclass(frozen=True)
class SiteRecipe(Recipe):
    """A recipe of which a site with the speed 1 takes a quarter of the steps."""

    sites: str = "equal"

    @property
    def duration(self) -> int:
        return self.steps // self.workers


LORA = SiteRecipe("last layer", 0.008, 1280, warmup=0.05, schedule="cosine", clips=True, workers=4)


def divide(task: Task, sites: Sites, seed: int) -> list[list[int]]:
    """Returns the samples of each site. Each class has its own proportions (arXiv 1909.06335)."""
    random = numpy.random.default_rng(seed)
    shares = numpy.array(sites.sizes) / sum(sites.sizes)
    if sites.alpha == math.inf:
        owners = random.choice(len(shares), len(task.train[0]), p=shares)
    else:
        labels = task.train[1].tolist()
        by_class = random.dirichlet(sites.alpha * len(shares) * shares, max(labels) + 1)
        owners = numpy.array([random.choice(len(shares), p=by_class[label]) for label in labels])
    return [numpy.flatnonzero(owners == rank).tolist() for rank in range(len(shares))]


def create_learner(task: Task, recipe: SiteRecipe, rows: list[int]) -> Learner:
    samples = (rows[index] for index in shuffled_samples(len(rows), recipe.seed))
    return Learner(task, recipe, samples)


def train(task: Task, recipe: SiteRecipe) -> tuple[float, float, float]:
    """Returns the test loss, the accuracy, and NaN in place of a factor."""
    parts = divide(task, SITES[recipe.sites], recipe.seed)
    if recipe.rule == POOLED:
        rows = [row for part in parts for row in part]
        models = [train_alone(task, recipe, rows, batches=recipe.workers)]
    elif recipe.rule == BEST_SITE:
        models = [train_alone(task, recipe, rows, batches=1) for rows in parts]
    elif recipe.rule == FEDAVG:
        models = [train_with_fedavg(task, recipe, parts)]
    else:
        models = [simulate(task, recipe, parts)]
    loss, accuracy = max((evaluate(task, model) for model in models), key=lambda one: one[1])
    return loss, accuracy, math.nan


def train_alone(task: Task, recipe: SiteRecipe, rows: list[int], batches: int) -> nn.Module:
    learner = create_learner(task, recipe, rows)
    for step in range(recipe.duration):
        learner.step((step + 0.5) / recipe.duration, batches)
    return learner.model


def train_with_fedavg(task: Task, recipe: SiteRecipe, parts: list[list[int]]) -> nn.Module:
    """Averages the sites by their sizes (arXiv 1602.05629), as often as the link can carry a model.

    The transfers take no time, and neither does waiting for a slow site.
    """
    learners = [create_learner(task, recipe, rows) for rows in parts]
    shares = [len(rows) / sum(map(len, parts)) for rows in parts]
    for step in range(recipe.duration):
        for learner in learners:
            learner.step((step + 0.5) / recipe.duration, batches=1)
        if (step + 1) % recipe.link == 0 or step + 1 == recipe.duration:
            average(learners, shares)
    return learners[0].model


@torch.no_grad()
def average(learners: list[Learner], shares: list[float]) -> None:
    for copies in zip(*(learner.parameters for learner in learners)):
        mean = sum(share * copy for share, copy in zip(shares, copies))
        for copy in copies:
            copy.copy_(mean)


def simulate(task: Task, recipe: SiteRecipe, parts: list[list[int]]) -> nn.Module:
    def create_worker(worker: dpwa.SimulatedWorker) -> tuple[nn.Module, Callable[[], float]]:
        rows = parts[worker.rank]
        learner = create_learner(task, recipe, rows)
        if recipe.rule == DPWA:
            worker.scale_lr(learner.optimizer, own_data_size=len(rows))

        def step() -> float:
            return learner.step(max(0, worker.progress - 0.5 / recipe.duration), batches=1)

        return learner.model, step

    curves = dpwa.simulate(
        create_worker,
        recipe.method,
        workers=recipe.workers,
        speeds=SITES[recipe.sites].speeds,
        duration=recipe.duration,
        step_time=1,
        points=1,
        seed=recipe.seed,
        **link_settings(task, recipe),
    )
    return curves[recipe.method].model


def cell(recipe: SiteRecipe, data: Path) -> str:
    """Returns the mean accuracy of three seeds, or the mean loss if there is no accuracy."""
    results = results_of(recipe.but(link=32), data, seeds=3, train=train, path=PATH)
    accuracy = statistics.mean(one.accuracy for one in results)
    if math.isnan(accuracy):
        return f"{statistics.mean(one.loss for one in results):.3f}"
    return f"{100 * accuracy:.1f} %"


def table(data: Path) -> Iterator[tuple[str, ...]]:
    rules = POOLED, BEST_SITE, FEDAVG, UNWEIGHTED, DPWA
    yield "Sites", *rules
    for name in "equal", "sizes 8:4:2:1", "the largest at half speed":
        yield name, *(cell(LORA.but(sites=name, rule=rule), data) for rule in rules)


def speeds_table(data: Path) -> Iterator[tuple[str, ...]]:
    name = "IID at speeds of 4:1"
    yield name, UNWEIGHTED, DPWA
    for task in "CNN", "Llama":
        recipe = SiteRecipe(**dataclasses.asdict(catalog.TUNED[task]), sites=name)
        yield task, *(cell(recipe.but(rule=rule), data) for rule in (UNWEIGHTED, DPWA))
