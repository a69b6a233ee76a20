"""Trains a recipe in one process, as DDP would, or on simulated workers with Dpwa's engine."""
import dataclasses
import itertools
import math

import torch

import dpwa

ALONE, DDP, RAMP, DPWA = "one process", "DDP", "√N ramp", "Dpwa"


@dataclasses.dataclass(frozen=True)
class Recipe:
    """A training as written for one process, and the workers that run it."""

    task: str
    rate: float
    steps: int
    accumulation: int = 1
    warmup: float = 0  #: as a fraction of the run
    decays: bool = True  #: linearly to 0
    clips: bool = False  #: to a norm of 1
    dtype: str = "float32"
    has_trend: bool = True  #: False to report noise in place of the loss
    rule: str = ALONE
    workers: int = 1
    method: str = "sparse"
    link: int = 128  #: the batches in whose time the weights cross a link, or 0 for no limit
    absent: int = 0
    slowdown: int = 1  #: of rank 0
    seed: int = 1

    def but(self, **changes):
        return dataclasses.replace(self, **changes)

    def under(self, rule):
        """Drops the settings that a rule ignores, so that rows share its results."""
        if rule in (RAMP, DPWA):
            return self.but(rule=rule, has_trend=self.has_trend or rule == RAMP)
        return self.but(rule=rule, workers=1 if rule == ALONE else self.workers, method="", link=0, absent=0, slowdown=1, has_trend=True)

    def rate_at(self, progress):
        if progress < self.warmup:
            return self.rate * progress / self.warmup
        return self.rate * ((1 - progress) / (1 - self.warmup) if self.decays else 1)


class Learner:
    def __init__(self, task, recipe, samples):
        self.task, self.recipe, self.samples = task, recipe, samples
        torch.manual_seed(recipe.seed)
        self.model = task.create_model().to(getattr(torch, recipe.dtype))
        self.parameters = [one for one in self.model.parameters() if one.requires_grad]
        self.optimizer = task.create_optimizer(self.parameters, recipe.rate)
        self.decays = [group["weight_decay"] for group in self.optimizer.param_groups]

    def forward_in_float32(self, *inputs):
        """Rounds only the weights, gradients and moments, because a CPU may take ten times as long to compute in bfloat16."""
        return torch.func.functional_call(self.model, {name: one.float() for name, one in self.model.named_parameters()}, inputs)

    def step(self, progress, batches, factor=1):
        """Takes one step on several batches. No model has BatchNorm, so that equals accumulation, and an all-reduce."""
        rows = torch.tensor(list(itertools.islice(self.samples, batches * self.task.batch)))
        loss = self.task.loss(self.model if self.recipe.dtype == "float32" else self.forward_in_float32,
                              *(one[rows] for one in self.task.train))
        loss.backward()
        if self.recipe.clips:
            torch.nn.utils.clip_grad_norm_(self.parameters, 1, foreach=True)
        for group, decay in zip(self.optimizer.param_groups, self.decays):
            group.update(lr=self.recipe.rate_at(progress) * factor, weight_decay=decay / factor)
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss.item() if self.recipe.has_trend else torch.randn(()).item()


def train(task, recipe):
    """Returns the test loss and the accuracy of the final model, and the factor of the last step. All rules train on as many samples."""
    generator = torch.Generator().manual_seed(recipe.seed)
    samples = (row for _ in itertools.count() for row in torch.randperm(len(task.train[0]), generator=generator).tolist())
    model, factor = (train_in_lockstep if recipe.rule in (ALONE, DDP) else simulate)(task, recipe, samples)
    torch.manual_seed(0)
    with torch.no_grad():
        return *task.evaluate(model.float().eval()), factor


def train_in_lockstep(task, recipe, samples):
    learner, steps = Learner(task, recipe, samples), recipe.steps // recipe.workers
    for step in range(steps):
        learner.step((step + 0.5) / steps, recipe.accumulation * recipe.workers)
    return learner.model, 1


def simulate(task, recipe, samples):
    """A batch takes one second of virtual time."""
    present, factor = recipe.workers - recipe.absent, 1
    split = math.gcd(recipe.accumulation, recipe.workers) if recipe.rule == DPWA else 1
    batches = recipe.accumulation // split
    duration = recipe.steps * recipe.accumulation / (present - 1 + 1 / recipe.slowdown)

    def create_worker(worker):
        learner = Learner(task, recipe, samples)
        if recipe.rule == DPWA:
            worker.scale_lr(learner.optimizer, ddp_ranks=split)

        def step():
            nonlocal factor
            progress = max(0, worker.progress - batches / duration / 2)
            if recipe.rule == DPWA:
                factor = worker.lr_factor if progress < 0.9 else factor
                return learner.step(progress, batches)
            if isinstance(learner.optimizer, torch.optim.AdamW):
                factor = 1 + (math.sqrt(min(present, 8)) - 1) * min(1, max(0, (progress - 0.1) / 0.2))
            return learner.step(progress, batches, factor)

        return learner.model, step

    # A small model on a very slow link stands for a large one on an ordinary link, so the timeout grows by the time of 64 KiB.
    rate = sum(one.nbytes for one in Learner(task, recipe, samples).parameters) / recipe.link if recipe.link else math.inf
    curve, = dpwa.simulate(
        create_worker, recipe.method, workers=recipe.workers, duration=duration, step_time=batches, speeds=[1 / recipe.slowdown],
        bandwidth=rate * 8e-6, outages=[(rank, 0, None) for rank in range(present, recipe.workers)], points=1, seed=recipe.seed,
        config=f"timeout_ms: {10_000 + 1000 * recipe.workers * 65_536 / rate:.0f}").values()
    return curve.model, factor
