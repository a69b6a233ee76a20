"""Schedulers that a script steps before each epoch or step, and not after it."""

import copy

import pytest
import torch
from torch.optim import lr_scheduler
from torch.utils.data import DataLoader

import dpwa
from tests.support.logs import Warnings
from tests.support.scripts import NUMBERS, begin, step
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = [
    pytest.mark.filterwarnings("ignore:Detected call of `lr_scheduler.step"),
    needs_pytorch_2_6,
]

EPOCHS = 5
SCHEDULERS = {
    "function": lambda optimizer: lr_scheduler.LambdaLR(optimizer, lambda count: 0.9**count),
    "chainable": lambda optimizer: lr_scheduler.ExponentialLR(optimizer, 0.9),
}
# "reset" sets last_epoch to the epoch before the first one, as YOLO does.
BY_EPOCH = ("before", "before, reset", "before, reset after join", "between", "after, reset")
BY_STEP = ("before each step",)


class Script:
    """A loop that can save a checkpoint after an epoch, and resume from it."""

    def __init__(self, idiom, kind, net=None):
        self.idiom = idiom
        self.net = net or torch.nn.Linear(1, 1)
        self.optimizer = torch.optim.SGD(self.net.parameters(), 0.1)
        self.scheduler = SCHEDULERS[kind](self.optimizer)
        self.checkpoints = []

    def train(self, loader, join=None, first=0, step=lambda optimizer, _: optimizer.step()):
        """Returns the epoch and the rate of each step. ``join`` wraps the loader."""
        if self.idiom.endswith("reset"):
            self.scheduler.last_epoch = min(self.scheduler.last_epoch, first - 1)
        if join:
            interval = "step" if self.idiom in BY_STEP else "epoch"
            options = dict(scheduler=self.scheduler, scheduler_interval=interval)
            loader = join(self.net, self.optimizer, loader, EPOCHS, **options)
        if join and self.idiom.endswith("after join"):
            first = loader.training.epoch
        if self.idiom.endswith("after join"):
            self.scheduler.last_epoch = first - 1

        rates = []
        for epoch in range(first, EPOCHS):
            is_between = self.idiom == "between" and epoch > 0
            if is_between or (self.idiom.startswith("before") and self.idiom in BY_EPOCH):
                self.scheduler.step()
            for batch in loader:
                if self.idiom in BY_STEP:
                    self.scheduler.step()
                rates.append((epoch, round(self.optimizer.param_groups[0]["lr"], 9)))
                step(self.optimizer, batch)
            if self.idiom.startswith("after"):
                self.scheduler.step()
            states = self.optimizer.state_dict(), self.scheduler.state_dict()
            self.checkpoints.append(copy.deepcopy(states))
        if join:
            loader.finish()
        return rates


LOADER = DataLoader(range(4))


def load(idiom, kind, checkpoint):
    script = Script(idiom, kind)
    script.optimizer.load_state_dict(checkpoint[0])
    script.scheduler.load_state_dict(checkpoint[1])
    return script


@pytest.mark.parametrize("idiom", BY_EPOCH + BY_STEP)
@pytest.mark.parametrize("kind", SCHEDULERS)
def test_the_rates_are_those_of_one_process(idiom, kind):
    with Warnings() as lines:
        alone, joined = Script(idiom, kind), Script(idiom, kind)
        assert joined.train(LOADER, dpwa.join) == alone.train(LOADER)
        assert joined.scheduler.last_epoch == alone.scheduler.last_epoch
        assert "has already taken" not in "".join(lines)


@pytest.mark.parametrize("idiom", BY_EPOCH + BY_STEP)
@pytest.mark.parametrize("kind", SCHEDULERS)
@pytest.mark.parametrize("first", [1, 3])
def test_a_resumed_run_has_the_rates_of_an_uninterrupted_one(idiom, kind, first):
    whole = Script(idiom, kind)
    rates = whole.train(LOADER, dpwa.join)
    resumed = load(idiom, kind, whole.checkpoints[first - 1])
    assert resumed.train(LOADER, dpwa.join, first) == rates[4 * first :]


@pytest.mark.parametrize("idiom", [one for one in BY_EPOCH if one != "after, reset"])
@pytest.mark.parametrize("kind", SCHEDULERS)
def test_a_checkpoint_that_was_written_without_dpwa_continues_its_rates(idiom, kind):
    def join(*arguments, **options):
        return dpwa.join(*arguments, steps_done=8, **options)

    whole = Script(idiom, kind)
    rates = whole.train(LOADER)
    resumed = load(idiom, kind, whole.checkpoints[1])
    assert resumed.train(LOADER, join, first=2) == rates[8:]


@pytest.mark.slow
@pytest.mark.parametrize(
    "idiom", ["before", "before, reset", "before, reset after join", "between"]
)
def test_a_late_worker_has_the_rates_of_one_process(workspace, idiom):
    expected = dict(Script(idiom, "chainable").train(LOADER))
    team = workspace.team(2)
    team.start(0, train_with_peer, idiom, 0, [("meet", 300), ("meet", 301)])
    team.barrier.wait(TIMEOUT)
    team.start(1, train_with_peer, idiom, 2, [])
    early, late = team.result(0), team.result(1)

    assert late[0] == (2, expected[2])
    assert early == [(epoch, expected[epoch]) for epoch, _ in early]
    for process in team.processes.values():
        process.join(TIMEOUT)


def train_with_peer(me, idiom, first, events):
    """Returns the rates of at most as many steps as the first worker takes alone."""
    net, _ = begin(me, starts_alone=bool(events), events=events)
    script = Script(idiom, "chainable", net)

    def train_step(optimizer, batch):
        step(script.net, optimizer, batch)

    if idiom == "before, reset":
        script.scheduler.last_epoch = -1  # a late worker does not know its epoch yet
    return script.train(DataLoader(NUMBERS, 8), dpwa.join, first, train_step)[:300]
