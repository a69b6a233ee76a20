"""Optimizers that are not PyTorch's, and the other means of docs/guides/trainers.md."""

import math
import time
from typing import NamedTuple

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, Dataset, TensorDataset

import dpwa
from tests.support.guides import from_guide
from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6
SAMPLES = 480
EPOCHS = 2


class Descent:
    def __init__(self, lr=0.05):
        self.lr = lr

    @torch.no_grad()
    def update(self, model, rate):
        for weight in model.parameters():
            weight -= rate * weight.grad


class Counted(nn.Linear):
    """Notes the samples that it trains on, whose number is their first input."""

    def __init__(self, me):
        super().__init__(2, 1)
        self._me = me
        self._has_met = False

    def forward(self, inputs):
        if not self._has_met:
            self._me.barrier.wait()
            self._has_met = True
        with open(f"samples{self._me.rank}", "a") as file:
            print(*(SAMPLES * inputs[:, 0]).round().int().tolist(), file=file)
        return super().forward(inputs)


def line():
    inputs = torch.stack([torch.arange(SAMPLES) / SAMPLES, torch.ones(SAMPLES)], dim=1)
    return TensorDataset(inputs, inputs.sum(1, keepdim=True))


def train_as_in_guide(me):
    dpwa.init()
    model = Counted(me)
    result = from_guide("fit")(model, Descent(), line(), EPOCHS)
    result.save("model.pt", lambda path: torch.save(model.state_dict(), path))
    return result.summary.outcome, model.weight.tolist()


class AdamSettings(NamedTuple):
    learning_rate: float
    weight_decay: float
    beta1: float
    beta2: float


def settings_in_steps(me, is_foreign):
    """Returns Adam's settings in a step after the ramps of the first 30 % of the run."""
    dpwa.init()
    model = nn.Linear(2, 1)
    optimizer = Descent() if is_foreign else torch.optim.AdamW(model.parameters(), 0.05)
    algorithm = "adam" if is_foreign else None
    training = dpwa.Training(model, optimizer, 1000, algorithm=algorithm, ddp_ranks=1)
    seen = []

    def marked_step():
        with training.step() as factors:
            rate = 0.05 * factors.learning_rate
            seen.append(AdamSettings(rate, 0.01 * factors.weight_decay, *factors.betas(0.9, 0.999)))

    def note_settings(*_):
        group = optimizer.param_groups[0]
        seen.append(AdamSettings(group["lr"], group["weight_decay"], *group["betas"]))

    if not is_foreign:
        optimizer.register_step_pre_hook(note_settings)
    step = marked_step if is_foreign else optimizer.step
    while training.progress < 0.35:
        step()
    # A step's settings follow the progress before it. An exchange in the last step may have raised
    # the progress by a jump, so only the next step is sure to be past the ramps.
    step()
    # The factors count the workers that train, so this one must have heard from the other. And the
    # steps above may have outrun the link, whose lead then lowers the rate until it has caught up.
    me.barrier.wait()
    while not training.done and not math.isclose(seen[-1].learning_rate, 0.05 * math.sqrt(2)):
        time.sleep(0.02)
        step()
    me.barrier.wait()
    training.stop()
    return seen[-1]


def join_with_rate(me, rate):
    dpwa.init()
    training = dpwa.Training(nn.Linear(2, 1), Descent(rate), 10**9, algorithm="sgd")
    if me.rank == 1:
        me.barrier.wait()
    try:
        while not me.event.is_set():
            with training.step():
                pass
            if me.rank == 0 and training.steps_taken == 1:
                me.barrier.wait()
    except dpwa.ConfigurationError as error:
        me.event.set()
        return str(error)
    return ""


class TestWorkers:
    def test_the_first_example_of_the_guide_shares_the_samples_and_saves_one_model(
        self, workspace, tmp_path
    ):
        results = workspace.team(2).run(train_as_in_guide)
        workspace.assert_read(SAMPLES, EPOCHS)
        assert workspace.samples(0)
        assert workspace.samples(1)
        saved = torch.load(tmp_path / "model.pt")["weight"].tolist()
        assert results == [("completed", saved)] * 2

    @pytest.mark.parametrize("method", ["sparse"])
    def test_the_factors_are_those_that_an_optimizer_of_pytorch_gets(self, workspace):
        hooked, _ = workspace.team(2).run(settings_in_steps, False)
        marked, _ = workspace.team(2).run(settings_in_steps, True)
        torch.testing.assert_close(marked, hooked)
        for value, own in zip(marked, (0.05, 0.01, 0.9, 0.999)):
            assert value != own

    def test_a_worker_with_another_learning_rate_is_rejected(self, workspace):
        _, error = workspace.team(2).run_each(join_with_rate, 0.01, 0.33)
        assert "initial learning rate" in error


class Changing(Dataset):
    value = 0

    def __len__(self):
        return 64

    def __getitem__(self, _):
        return self.value


@pytest.fixture
def model():
    return nn.Linear(2, 1)


@pytest.fixture
def join(model, exit_stack):
    def join(optimizer, loader=None, **options):
        loader = dpwa.join(model, optimizer, loader or DataLoader(line(), 8), 2, **options)
        exit_stack.callback(loader.training.close)
        return loader

    return join


class TestAlone:
    def test_without_its_algorithm_the_error_names_the_optimizer_and_the_way_in(self, join):
        with pytest.raises(TypeError, match=r"test_foreign_optimizers\.Descent .* algorithm="):
            join(Descent())
        with pytest.raises(TypeError, match="as the only optimizer"):
            join([Descent(), Descent()], algorithm="sgd")
        with pytest.raises(ValueError, match="but got 'AdamW'"):
            join(Descent(), algorithm="AdamW")

    def test_a_wrapper_works_or_the_error_names_the_attribute_to_pass(self, model, join):
        known, unknown = Descent(), Descent()
        known.opt = unknown.inner = torch.optim.SGD(model.parameters(), 0.1)
        with pytest.raises(TypeError, match="its attribute inner"):
            join(unknown)
        loader = join(known)
        next(iter(loader))
        known.opt.step()
        assert loader.training.steps_taken == 1

    def test_the_steps_of_an_optimizer_of_pytorch_cannot_be_marked(self, model, join):
        optimizer = torch.optim.SGD(model.parameters(), 0.1)
        with pytest.raises(TypeError, match="Remove the argument algorithm"):
            join(optimizer, algorithm="sgd")
        with pytest.raises(TypeError, match="only for optimizers that are not PyTorch's"):
            join(optimizer).training.step()

    def test_a_forgotten_mark_ends_the_loop_after_the_first_update(self, join, model):
        optimizer = Descent()
        batches = iter(join(optimizer, algorithm="sgd"))
        inputs, _ = next(batches)
        model(inputs).sum().backward()
        optimizer.update(model, 0.1)
        with pytest.raises(RuntimeError, match="no step was marked"):
            next(batches)

    def test_a_block_that_raises_is_no_step(self, join):
        training = join(Descent(), algorithm="sgd").training
        with pytest.raises(ZeroDivisionError), training.step():
            raise ZeroDivisionError
        assert training.steps_taken == 0

    def test_the_factor_follows_the_schedule_from_a_resumed_step_and_is_zero_after_the_end(
        self, model
    ):
        training = dpwa.Training(
            model, Descent(), 4, algorithm="sgd", steps_done=1, scheduler=lambda x: 1 - x / 2
        )
        rates = []
        for _ in range(4):
            with training.step() as factors:
                rates.append(factors.learning_rate)
        training.finish()
        with training.step() as factors:
            rates.append(factors.learning_rate)
        assert rates == [0.875, 0.75, 0.625, 0, 1]

    def test_an_epoch_after_the_finish_has_one_step_without_effect(self, join):
        loader = join(Descent(), algorithm="sgd")
        loader.finish()
        rates = []
        for _ in loader:
            with loader.training.step() as factors:
                rates.append(factors.learning_rate)
        assert rates == [0]

    def test_the_loader_can_pass_for_a_dataloader(self, join):
        loader = join(Descent(), algorithm="sgd")
        view = loader.as_dataloader()
        assert isinstance(view, DataLoader)
        assert (len(view), view.batch_size) == (60, 8)
        for _ in view:
            with loader.training.step():
                pass
        assert loader.training.epoch == 1

    def test_after_a_reset_the_loader_processes_see_the_changed_dataset(self, join):
        dataset = Changing()
        whole = DataLoader(dataset, 8, num_workers=1, multiprocessing_context="fork")
        loader = join(Descent(), whole, algorithm="sgd")
        seen = []
        for batch in loader:
            seen.append(int(batch[0]))
            with loader.training.step():
                pass
            if len(seen) == 2:
                dataset.value = 1
                loader.reset()
        assert seen[:4] == [0, 0, 1, 1]
