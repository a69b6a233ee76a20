"""Float16 in each framework: a scaler may skip some steps, but not all of them."""

import contextlib
import math

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, IterableDataset

import dpwa
from dpwa._training.skipped_steps import CHECK_EVERY, MAX_IDLE_STEPS, MAX_SKIPPED_STEPS
from tests.support.clusters import cluster
from tests.support.devices import DEVICE
from tests.support.logs import Warnings
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = needs_pytorch_2_6

STEPS = 100
DATA = [{"inputs": torch.full((4,), number / STEPS)} for number in range(STEPS)]
FOR_GOOD = range(6, 10**9)


class Net(nn.Module):
    """Its loss is NaN in some batches, which are counted from 1."""

    def __init__(self, bad):
        super().__init__()
        self.layer = nn.Linear(4, 1)
        self.bad = bad
        self.batches = 0

    def forward(self, inputs, labels=None):
        self.batches += 1
        assert self.batches < 5 * STEPS, "the loop does not end"
        loss = self.layer(inputs.to(DEVICE)).float().square().mean() / 100
        return {"loss": loss * (math.nan if self.batches in self.bad else 1)}


class Stream(IterableDataset):
    def __iter__(self):
        return iter(DATA * 100)


class Program:
    """Trains in the framework that a method names. By default, the worker's peer is absent."""

    def __init__(self, exit_stack, bad, fused=False, **scaling):
        self.exit_stack = exit_stack
        self.net = Net(bad).to(DEVICE)
        self.optimizer = torch.optim.AdamW(self.net.parameters(), 0.01, fused=fused)
        self.scaler = torch.amp.GradScaler(DEVICE, **scaling)
        self.options = {"name": "w1", "config_file": cluster(2, "timeout_ms: 100\n")}

    def join(self, net, optimizer, loader):
        loader = dpwa.join(net, optimizer, loader, epochs=1, **self.options)
        self.exit_stack.callback(loader.training.close)
        return loader

    def step(self, batch):
        self.optimizer.zero_grad()
        self.scaler.scale(self.net(**batch)["loss"]).backward()
        self.scaler.step(self.optimizer)
        self.scaler.update()

    def loop(self):
        loader = self.join(self.net, self.optimizer, DataLoader(DATA))
        for batch in loader:
            self.step(batch)
        return loader.training

    def without_loader(self):
        with dpwa.Training(self.net, self.optimizer, STEPS // 2, **self.options) as training:
            while not training.done:
                self.step(DATA[1])
        return training

    def accelerate(self):
        from accelerate import Accelerator

        accelerator = self.with_scaler(Accelerator(cpu=DEVICE == "cpu"))
        net, optimizer, loader = accelerator.prepare(self.net, self.optimizer, DataLoader(DATA))
        loader = self.join(net, optimizer, loader)
        for batch in loader:
            accelerator.backward(net(**batch)["loss"])
            optimizer.step()
            optimizer.zero_grad()
        return loader.training

    def with_scaler(self, accelerator):
        """Does what ``mixed_precision="fp16"`` does only on a GPU."""
        accelerator.scaler = self.scaler
        return accelerator

    def trainer(self):
        from transformers import Trainer, TrainingArguments

        from dpwa.transformers import prepare_trainer

        args = TrainingArguments(
            use_cpu=DEVICE == "cpu",
            disable_tqdm=True,
            save_strategy="no",
            num_train_epochs=1,
            per_device_train_batch_size=1,
            max_grad_norm=0,
        )
        trainer = Trainer(self.net, args, train_dataset=DATA, optimizers=(self.optimizer, None))
        self.with_scaler(trainer.accelerator)
        prepare_trainer(trainer, **self.options).train()
        self.exit_stack.callback(trainer.dpwa.close)
        return trainer.dpwa

    def lightning(self, skips_nan=False):
        import lightning
        from lightning.pytorch.plugins import MixedPrecision

        from dpwa.lightning import DpwaStrategy

        class Module(lightning.LightningModule):
            def training_step(self, batch):
                loss = self.net(**batch)["loss"]
                return None if skips_nan and loss.isnan() else loss

        module = Module()
        module.net = self.net
        module.configure_optimizers = lambda: self.optimizer
        strategy = DpwaStrategy(**self.options)
        plugin = MixedPrecision("16-mixed", DEVICE, self.scaler)
        trainer = lightning.Trainer(
            strategy=strategy, accelerator=DEVICE, plugins=plugin, max_epochs=1, barebones=True
        )
        trainer.fit(module, DataLoader(DATA))
        self.exit_stack.callback(strategy.training.close)
        return strategy.training

    def fabric(self):
        from lightning.fabric import Fabric
        from lightning.fabric.plugins import MixedPrecision

        plugin = MixedPrecision("16-mixed", DEVICE, self.scaler)
        fabric = Fabric(accelerator=DEVICE, devices=1, plugins=plugin)
        net, optimizer = fabric.setup(self.net, self.optimizer)
        loader = self.join(net, optimizer, DataLoader(DATA))
        for batch in loader:
            fabric.backward(net(**batch)["loss"])
            optimizer.step()
            optimizer.zero_grad()
        return loader.training


FRAMEWORKS = [
    "loop",
    "without_loader",
    pytest.param("accelerate", marks=needs("accelerate")),
    pytest.param("trainer", marks=needs("transformers", "accelerate")),
    pytest.param("lightning", marks=needs("lightning")),
    pytest.param("fabric", marks=needs("lightning")),
]


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("fused", [False, True])
@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_a_worker_whose_steps_are_all_skipped_fails(exit_stack, framework, fused):
    program = Program(exit_stack, FOR_GOOD, fused)
    with pytest.raises(RuntimeError, match="GradScaler"):
        getattr(program, framework)()
    assert program.net.batches <= FOR_GOOD.start + MAX_SKIPPED_STEPS + CHECK_EVERY


@pytest.mark.parametrize("fused", [False, True])
@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_a_warm_up_and_some_overflows_are_no_problem(exit_stack, framework, fused):
    program = Program(exit_stack, {*range(1, 13), *range(20, STEPS - 5, 3)}, fused)
    with Warnings() as lines:
        training = getattr(program, framework)()
    assert training.summary.outcome == "completed"
    assert [line for line in lines if "accumulation" in line] == []


def test_the_batches_of_skipped_steps_are_unread(exit_stack):
    assert Program(exit_stack, {1, 2, 30}).loop().summary.samples_unread == 3


def test_a_scaler_may_search_for_long_while_its_scale_is_high(exit_stack):
    program = Program(exit_stack, range(1, 120), init_scale=2.0**24, backoff_factor=0.9)
    assert program.without_loader().summary.outcome == "completed"


def test_a_scale_that_the_program_keeps_high_does_not_prevent_the_failure(exit_stack):
    program = Program(exit_stack, FOR_GOOD)
    update = program.scaler.update
    program.scaler.update = lambda: update(new_scale=128.0)
    with pytest.raises(RuntimeError, match="GradScaler"):
        program.loop()


def test_a_loop_that_skips_all_its_batches_by_itself_fails(exit_stack):
    program = Program(exit_stack, FOR_GOOD)
    program.step = lambda batch: program.net(**batch)["loss"].isnan() or program.optimizer.step()
    with pytest.raises(RuntimeError, match="would never end"):
        program.loop()
    assert program.net.batches > MAX_IDLE_STEPS


def test_a_long_accumulation_that_is_not_declared_skips_no_steps(exit_stack):
    program = Program(exit_stack, ())
    accumulation = MAX_IDLE_STEPS + 28
    loader = dpwa.join(
        program.net, program.optimizer, DataLoader(Stream()), steps=1000, **program.options
    )
    exit_stack.callback(loader.training.close)
    with Warnings():
        for number, batch in zip(range(1, 3 * accumulation + 1), loader):
            if number % accumulation == 0:
                program.step(batch)
    assert loader.training.steps_taken == 3


@needs("lightning")
def test_a_lightning_module_that_skips_all_its_batches_fails(exit_stack):
    with pytest.raises(RuntimeError, match="would never end"):
        Program(exit_stack, FOR_GOOD).lightning(skips_nan=True)


def overflow_in_second_worker(me):
    with contextlib.ExitStack() as exit_stack:
        program = Program(exit_stack, FOR_GOOD if me.rank == 1 else ())
        program.options = {}
        loader = program.join(program.net, program.optimizer, DataLoader(DATA))
        try:
            for batch in loader:
                program.step(batch)
                if program.net.batches == 3:
                    me.barrier.wait(TIMEOUT)
                if program.net.batches == 5 and me.rank == 0:
                    me.event.wait(TIMEOUT)
        except RuntimeError as error:
            me.event.set()
            return "GradScaler" in str(error)
        summary = loader.finish().summary
        return summary.outcome, summary.samples_unread


def test_the_other_worker_goes_on_and_reads_the_skipped_samples(workspace):
    assert workspace.team(2).run(overflow_in_second_worker) == [("completed", 0), True]
