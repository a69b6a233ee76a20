"""A schedule that ends long before its run, as when it still has its length from DDP."""

import functools
import math
import re

import pytest
import torch
from torch.optim import lr_scheduler as lr

from dpwa._schedules.follow import RunLength, Schedule
from tests.support.logs import Warnings
from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6

STEPS = 192  # per worker


def function(factor):
    return lambda optimizer, total: lr.LambdaLR(optimizer, lambda step: factor(step, total))


def cosine(step, num_training_steps):
    return 0.5 * (1 + math.cos(math.pi * step / num_training_steps))


DECLARED = {
    "cosine": lr.CosineAnnealingLR,
    "one cycle": lambda optimizer, total: lr.OneCycleLR(optimizer, 1, total),
    "linear": lambda optimizer, total: lr.LinearLR(optimizer, 1, 0, total),
    "polynomial": lr.PolynomialLR,
    "warmup, then cosine": lambda optimizer, total: lr.SequentialLR(
        optimizer,
        [lr.LinearLR(optimizer, 0.1, 1, 40), lr.CosineAnnealingLR(optimizer, total - 40)],
        [40],
    ),
    "as in transformers": lambda optimizer, total: lr.LambdaLR(
        optimizer, functools.partial(cosine, num_training_steps=total)
    ),
}
FUNCTIONS = {
    "cosine function": function(lambda step, total: min((step + 1) / 40, cosine(step, total))),
    "linear function": function(lambda step, total: max(0, 1 - step / total)),
}
DECAYS = DECLARED | FUNCTIONS
OTHERS = {
    "warm restarts": lr.CosineAnnealingWarmRestarts,
    "cyclic": lambda optimizer, total: lr.CyclicLR(optimizer, 0, 1, total // 2),
    "warmup": lambda optimizer, total: lr.LinearLR(optimizer, 0.01, 1, total),
    "constant": lambda optimizer, total: lr.ConstantLR(optimizer, 0.5, total),
    "constant function": function(lambda *_: 1),
    "infinite function": function(lambda step, _: math.inf if step == 5 else 1),
    "zero function": function(lambda *_: 0),
    "warmup function": function(lambda step, total: min(1, step / total)),
    "restart function": function(lambda step, total: cosine(step % (total + 1), total)),
    "triangle function": function(lambda step, total: 1 - abs(2 * (step % total) / total - 1)),
    "exponential function": function(lambda step, total: 0.1 ** (step / total)),
    "restarts with a warmup": function(
        lambda step, total: min(step % total / 20, cosine(step % total, total))
    ),
    "two decays by 10": function(lambda step, total: 0.1 ** min(2, step // (total // 2))),
    "decay to a half": lambda optimizer, total: lr.LinearLR(optimizer, 1, 0.5, total // 4),
    "step function": function(lambda step, total: 0.1 if step >= total else 1),
    "function that raises later": function(lambda step, _: ([1] * 50)[step]),
}


def begin(create, total, workers, interval="step"):
    """Returns the scheduler's steps for each global step, and the warnings."""
    optimizer = torch.optim.SGD([torch.zeros(1, requires_grad=True)], 1)
    with Warnings() as lines:
        schedule = Schedule(
            create(optimizer, total), interval, RunLength(STEPS, 4, workers, 1), None
        )
        schedule.begin(0, 0)
    return schedule.pace.rate, lines


@pytest.mark.parametrize("create", DECLARED.values(), ids=list(DECLARED))
@pytest.mark.parametrize("workers", [2, 8])
def test_a_declared_length_for_one_worker_is_followed_as_under_ddp(create, workers):
    assert begin(create, STEPS, workers, interval=None) == (1, [])


@pytest.mark.parametrize("create", FUNCTIONS.values(), ids=list(FUNCTIONS))
@pytest.mark.parametrize("workers", [2, 8])
def test_a_function_that_decays_over_one_workers_steps_gets_one_warning(create, workers):
    _, [line] = begin(create, STEPS, workers)
    assert re.search(rf"ends after about 1[89]\d steps, .* by {STEPS * workers}\. .* DDP", line)


@pytest.mark.parametrize("create", DECAYS.values(), ids=list(DECAYS))
def test_a_decay_that_ends_before_four_fifths_of_the_run_gets_a_warning(create):
    _, [line] = begin(create, int(0.75 * STEPS), workers=1)
    assert re.search(r"From 7\d% of the run on.* the same length", line)
    assert begin(create, int(0.85 * STEPS), workers=1) == (1, [])


@pytest.mark.parametrize("create", DECAYS.values(), ids=list(DECAYS))
@pytest.mark.parametrize("workers", [1, 2, 8])
def test_a_decay_over_the_whole_run_gets_no_warning(create, workers):
    assert begin(create, STEPS * workers, workers) == (workers, [])


@pytest.mark.parametrize("create", OTHERS.values(), ids=list(OTHERS))
def test_other_schedules_get_no_warning(create):
    assert begin(create, STEPS, 2) == (2, [])
