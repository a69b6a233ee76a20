"""A training without peers: its hooks, its checkpoints and its schedulers."""

import copy
import inspect
import logging
import pickle
from unittest import mock

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.clusters import cluster
from tests.support.logs import Warnings
from tests.support.skips import needs, needs_pytorch_2_6

pytestmark = needs_pytorch_2_6


@pytest.fixture
def net():
    return nn.Sequential(nn.Linear(1, 2), nn.BatchNorm1d(2))


@pytest.fixture
def optimizer(net):
    return torch.optim.AdamW(net.parameters())


def reloaded(net, state):
    optimizer = torch.optim.AdamW(net.parameters())
    optimizer.load_state_dict(copy.deepcopy(state))
    return optimizer


def take_steps(net, optimizer, times=1):
    for _ in range(times):
        net(torch.randn(4, 1)).square().sum().backward()
        optimizer.step()


def test_a_configuration_in_the_arguments_overrides_the_one_in_the_working_directory(
    net, optimizer, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "dpwa.yaml").write_text(cluster(workers=2))
    (tmp_path / "own.yaml").write_text(cluster(workers=1))

    loader = dpwa.join(net, optimizer, DataLoader([0]), steps=1, name="w1", config_file="own.yaml")

    with loader.training as training:
        assert training.world_size == 1


def test_steps_after_the_merge_change_nothing_until_the_training_is_finished(
    net, optimizer, caplog
):
    with caplog.at_level(logging.WARNING, "dpwa"), dpwa.Training(net, optimizer, 3) as training:
        take_steps(net, optimizer, 3)
        merged = {
            name: tensor.tolist()
            for name, tensor in net.state_dict().items()
            if tensor.is_floating_point()
        }
        take_steps(net, optimizer, 12)
        assert {name: net.state_dict()[name].tolist() for name in merged} == merged
    assert sum("after the final merge" in line for line in caplog.messages) == 1
    assert training.summary.outcome == "completed"
    take_steps(net, optimizer)
    assert net[0].weight.tolist() != merged["0.weight"]


def test_a_training_changes_no_class_and_removes_its_hooks(optimizer, net):
    scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 1)
    loader = DataLoader(torch.ones(8, 1), 4)
    owners = net, optimizer, scheduler, loader
    keys = scheduler.state_dict().keys()
    sampler = loader.batch_sampler
    with dpwa.join(
        net, optimizer, loader, epochs=1, scheduler=scheduler, scheduler_interval="epoch"
    ).training:
        assert type(scheduler) is torch.optim.lr_scheduler.StepLR
        assert scheduler.state_dict().keys() == keys
        assert loader.batch_sampler == sampler
        # It loads without any module of ours.
        assert b"dpwa." not in pickle.dumps(scheduler)
    remaining = [
        name
        for owner in owners
        for name, hooks in vars(owner).items()
        if name.endswith("_hooks") and hooks
    ]
    assert remaining == []
    assert "step" not in vars(scheduler)
    # Plain data, for a checkpoint after the end.
    assert type(optimizer.param_groups[0]["dpwa"]) is str


def test_a_step_is_one_call_of_the_engine(net, optimizer):
    with dpwa.Training(net, optimizer, 5) as training:
        take_steps(net, optimizer, 2)
        with mock.patch.object(
            training.worker.core, "_engine", mock.Mock(wraps=training.worker.core._engine)
        ) as engine:
            with mock.patch("dpwa._native.engine._loaded", engine):
                take_steps(net, optimizer)
        assert [name for name, *_ in engine.method_calls] == ["dpwa_step"]
        take_steps(net, optimizer, 2)


@needs("transformers", "lightning")
def test_the_integrations_have_the_arguments_and_defaults_of_join():
    from dpwa._process.options import OPTIONS
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter
    from dpwa.lightning import DpwaStrategy

    own = {
        name: one
        for level in (DpwaPyTorchAdapter, dpwa.Training, dpwa.join)
        for name, one in inspect.signature(level).parameters.items()
    }
    assert (
        inspect.signature(DpwaStrategy.__init__).parameters["seed"].default == own["seed"].default
    )
    assert OPTIONS - {"divide_accumulation"} <= own.keys()
    assert OPTIONS >= {
        "divide_data",
        "scale_lr",
        "ema",
        "include",
        "exclude",
        "include_frozen",
        "name",
        "config_file",
    }
    with pytest.raises(TypeError, match="'scale'"):
        DpwaStrategy(scale=False)


def test_a_checkpoint_without_run_state_gets_a_warning_and_resumes_with_steps_done(
    net, optimizer, caplog, exit_stack
):
    training = dpwa.Training(net, optimizer, 100)
    take_steps(net, optimizer, 30)
    state = optimizer.state_dict()
    training.close()
    del state["param_groups"][0]["dpwa"]

    optimizer = reloaded(net, state)
    caplog.clear()
    with caplog.at_level(logging.WARNING, "dpwa"):
        assert dpwa.Training(net, optimizer, 100).clock == 0
    assert "has already taken 30 steps" in caplog.messages[-1]
    training = dpwa.Training(net, optimizer, 100, steps_done=30)
    exit_stack.callback(training.close)
    assert training.clock == 30


def test_momentum_without_the_state_of_a_run_causes_a_warning(net, caplog):
    optimizer = torch.optim.SGD(net.parameters(), lr=0.01, momentum=0.9)
    take_steps(net, optimizer, 1)
    with caplog.at_level(logging.WARNING, "dpwa"), dpwa.Training(net, optimizer, 100) as training:
        training.begin()
    assert "has already taken some steps" in "".join(caplog.messages)


@pytest.mark.parametrize("is_flat", [False, True])
def test_a_distributed_checkpoint_resumes_the_run_from_the_optimizers_state(net, tmp_path, is_flat):
    import torch.distributed.checkpoint as dcp
    from torch.distributed.checkpoint.state_dict import (
        StateDictOptions,
        get_optimizer_state_dict,
        set_optimizer_state_dict,
    )

    options = StateDictOptions(flatten_optimizer_state_dict=is_flat)
    optimizer = torch.optim.AdamW(net.parameters())
    with dpwa.Training(net, optimizer, 100):
        take_steps(net, optimizer, 30)
        dcp.save(get_optimizer_state_dict(net, optimizer, options=options), checkpoint_id=tmp_path)

    net.zero_grad()
    optimizer = torch.optim.AdamW(net.parameters())
    with dpwa.Training(net, optimizer, 100) as training:
        state = get_optimizer_state_dict(net, optimizer, options=options)
        dcp.load(state, checkpoint_id=tmp_path)
        set_optimizer_state_dict(net, optimizer, state, options=options)
        assert training.clock == 30


def test_a_checkpoint_after_the_end_resumes_the_run_but_the_optimizer_itself_does_not(
    net, optimizer, tmp_path
):
    with dpwa.Training(net, optimizer, 100):
        take_steps(net, optimizer, 30)
    torch.save(optimizer.state_dict(), tmp_path / "optimizer.pt")
    with dpwa.Training(net, optimizer, 100) as training:
        assert training.clock == 0

    optimizer.load_state_dict(torch.load(tmp_path / "optimizer.pt"))
    with dpwa.Training(net, optimizer, 100) as training:
        assert training.clock == 30


def test_a_resume_after_the_start_is_refused_but_a_roll_back_is_not(net, optimizer):
    with dpwa.Training(net, optimizer, 100):
        take_steps(net, optimizer, 30)
        saved = optimizer.state_dict()
        take_steps(net, optimizer, 5)
        optimizer.load_state_dict(saved)
    with dpwa.Training(net, optimizer, 100) as training:
        training.begin()
        with pytest.raises(RuntimeError, match="already started"):
            optimizer.load_state_dict(saved)


@pytest.mark.parametrize(
    ("kind", "old", "new"),
    [
        ("step", 20, 80),
        ("step", 160, 80),
        ("lambda", 20, 80),
        ("epoch", 4, 4),
        ("last_epoch", 20, 80),
    ],
)
def test_a_scheduler_from_a_ddp_checkpoint_continues_its_schedule(net, exit_stack, kind, old, new):
    """Half of 4 epochs are done. An epoch has 20 steps here, and had 5 or 40 before."""

    def create(kind, length, **options):
        optimizer = torch.optim.SGD(net.parameters(), 0.01)
        if kind == "lambda":
            return optimizer, torch.optim.lr_scheduler.LambdaLR(
                optimizer, lambda count: 1 - count / length
            )
        optimizer.param_groups[0]["initial_lr"] = 0.01
        return optimizer, torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, length, **options)

    optimizer, scheduler = create(kind, old)
    for _ in range(old // 2):
        optimizer.step()
        scheduler.step()
    states = optimizer.state_dict(), scheduler.state_dict()
    optimizer, scheduler = create(kind, new, last_epoch=9 if kind == "last_epoch" else -1)
    if kind != "last_epoch":
        optimizer.load_state_dict(states[0])
        scheduler.load_state_dict(states[1])

    loader = dpwa.join(
        net,
        optimizer,
        DataLoader(range(20)),
        epochs=4,
        scheduler=scheduler,
        steps_done=40,
        scheduler_interval="epoch" if kind == "epoch" else "step",
    )
    exit_stack.callback(loader.training.close)
    positions = []
    for _ in range(loader.training.epoch, 4):
        for _ in loader:
            optimizer.step()
            if kind != "epoch":
                scheduler.step()
        if kind == "epoch":
            scheduler.step()
        positions.append(scheduler.last_epoch / getattr(scheduler, "T_max", new))
    loader.finish()
    assert positions == [0.75, 1]


def test_the_optimizer_of_a_finished_run_begins_a_new_one(net, optimizer):
    with dpwa.Training(net, optimizer, 5):
        take_steps(net, optimizer, 5)
        state = optimizer.state_dict()
    optimizer = reloaded(net, state)
    with dpwa.Training(net, optimizer, 5) as training:
        while not training.done:
            take_steps(net, optimizer)
    assert training.steps_taken == 5


@pytest.mark.parametrize(
    ("interval", "is_called"),
    [
        pytest.param("step", lambda step: step > 5, id="after 5 steps"),
        pytest.param("step", lambda step: step % 3 == 0, id="every third step"),
        pytest.param("epoch", lambda epoch: epoch > 1, id="from the third epoch"),
    ],
)
def test_schedulers_that_begin_late_or_skip_steps_have_the_rates_of_plain_pytorch(
    net, interval, is_called
):
    def rates(joins):
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        loader = DataLoader(torch.ones(40, 1), 4)
        seen = []
        scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.9)
        if joins:
            loader = dpwa.join(
                net, optimizer, loader, 4, scheduler=scheduler, scheduler_interval=interval
            )
        for epoch in range(4):
            for _ in loader:
                seen.append(optimizer.param_groups[0]["lr"])
                optimizer.step()
                if interval == "step" and is_called(len(seen)):
                    scheduler.step()
            if interval == "epoch" and is_called(epoch):
                scheduler.step()
        return seen

    with Warnings():
        assert rates(joins=True) == rates(joins=False)


def test_a_scheduler_whose_interval_is_unclear_is_rejected_before_the_worker_starts(optimizer, net):
    scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 2)
    with pytest.raises(
        TypeError, match=r'StepLR is meant to be stepped.*scheduler_interval="epoch"'
    ):
        dpwa.join(net, optimizer, DataLoader(range(20)), 4, scheduler=scheduler)
    assert "step" not in vars(scheduler)


def test_accumulation_that_is_not_declared_is_rejected(net, optimizer):
    def train():
        loader = dpwa.join(net, optimizer, DataLoader(range(99)), epochs=1)
        with loader.training:
            for count, _ in enumerate(loader, 1):
                if count % 3 == 0:
                    take_steps(net, optimizer)

    with pytest.raises(ValueError, match="Pass accumulation=3"):
        train()


@needs("transformers")
def test_the_adafactor_of_transformers_continues_after_a_nan():
    from transformers import Adafactor

    net = nn.Linear(2, 2)
    weights = []
    optimizer = Adafactor(net.parameters(), lr=0.01, relative_step=False)
    with dpwa.Training(net, optimizer, 3):
        for value in (1.0, torch.nan, 1.0):
            optimizer.zero_grad()
            net(torch.full((2,), value)).sum().backward()
            optimizer.step()
            weights.append(net.weight.sum().item())
    assert weights[1] == weights[0]
    assert weights[2] < weights[1]


def test_a_subclass_that_calls_the_step_of_its_base_takes_one_step(net):
    class Subclass(torch.optim.AdamW):
        def step(self):
            super().step()

    optimizer = Subclass(net.parameters())
    with dpwa.Training(net, optimizer, 4) as training:
        take_steps(net, optimizer, 4)
    assert training.steps_taken == 4
    assert optimizer.state[net[0].weight]["step"] == 4


def test_a_function_of_the_progress_is_a_schedule(optimizer, net):
    rates = []
    optimizer.register_step_post_hook(lambda *_: rates.append(optimizer.param_groups[0]["lr"]))
    with dpwa.Training(net, optimizer, 4, scheduler=lambda progress: 1 - progress):
        take_steps(net, optimizer, 4)
    assert rates == [1e-3, 0.75e-3, 0.5e-3, 0.25e-3]
