"""A checkpoint that is saved before the worker's steps have found a NaN."""

import io
import math
from unittest import mock

import pytest
import torch
from torch import nn

import dpwa
from dpwa._adapters import core
from tests.support.clusters import cluster
from tests.support.devices import DEVICE
from tests.support.logs import Warnings
from tests.support.skips import needs_pytorch_2_6

pytestmark = [pytest.mark.gpu_gate, needs_pytorch_2_6]


class Average:
    """Reads ``state_dict()`` in each update, as timm's does."""

    def __init__(self):
        self.module = create_net()

    def update(self, net):
        for own, value in zip(self.module.state_dict().values(), net.state_dict().values()):
            own.copy_(value)


def create_net():
    return nn.Sequential(nn.Linear(200, 200), nn.BatchNorm1d(200)).to(DEVICE)


class Program:
    """A worker whose peer is absent."""

    def __init__(self, exit_stack, method="sparse", **options):
        self.net = create_net()
        self.optimizer = torch.optim.AdamW(self.net.parameters())
        config = cluster(2, f"timeout_ms: 100\nmethod: {method}\n")
        self.training = dpwa.Training(
            self.net, self.optimizer, 100, name="w1", config_file=config, **options
        )
        exit_stack.callback(self.training.close)
        exit_stack.enter_context(Warnings())
        for _ in range(10):
            self.step()

    def step(self, has_nan=False):
        self.optimizer.zero_grad()
        self.net(torch.randn(4, 200, device=DEVICE)).square().sum().backward()
        if has_nan:
            # A single element, which even a step on the CPU can overlook.
            self.net[0].weight.grad[123, 45].fill_(math.nan)
        self.optimizer.step()


def saved(value):
    file = io.BytesIO()
    torch.save(value, file)
    return torch.load(io.BytesIO(file.getvalue()), "cpu", weights_only=False)


def moments(optimizer):
    state = optimizer.state_dict()["state"]
    return [value for one in state.values() for value in one.values()]


WAYS = {
    "the model": lambda program: saved(program.net.state_dict()).values(),
    "a submodule": lambda program: saved(program.net[0].state_dict()).values(),
    "the pickled model": lambda program: saved(program.net).parameters(),
    "the optimizer": lambda program: saved(moments(program.optimizer)),
}


@pytest.mark.parametrize("method", ["sparse", "ad-psgd"])
@pytest.mark.parametrize("save", WAYS.values(), ids=list(WAYS))
def test_no_checkpoint_has_a_nan_from_which_the_worker_recovers(exit_stack, method, save):
    program = Program(exit_stack, method)
    for step in range(12):
        program.step(has_nan=step % 3 == 0)
        assert all(tensor.isfinite().all() for tensor in save(program))


def test_a_batch_without_a_step_leaves_no_nan_in_the_running_statistics(exit_stack):
    program = Program(exit_stack)
    program.net.state_dict()
    program.net(torch.full((4, 200), math.nan, device=DEVICE))
    assert all(tensor.isfinite().all() for tensor in WAYS["the model"](program))


def test_saving_a_finite_model_does_not_copy_it_to_the_host(exit_stack):
    program = Program(exit_stack)
    with mock.patch.object(program.training.worker.core, "_load") as load:
        program.net.state_dict()
    load.assert_not_called()


def test_the_update_of_a_moving_average_does_not_wait_for_the_check(exit_stack):
    average = Average()
    program = Program(exit_stack, ema=average)
    with mock.patch.object(core, "are_finite") as check:
        average.update(program.net)
        assert check.call_count == 0
        average.module.state_dict()
        assert check.call_count == 1


@pytest.mark.parametrize("method", ["sparse", "ad-psgd"])
def test_a_restore_between_forward_and_backward_does_not_break_the_training(exit_stack, method):
    program = Program(exit_stack, method)
    program.step(has_nan=True)
    for _ in range(6):
        program.optimizer.zero_grad()
        loss = program.net(torch.randn(4, 200, device=DEVICE)).square().sum()
        program.net.state_dict()
        loss.backward()
        program.optimizer.step()
    assert loss.isfinite()


def test_a_compiled_function_may_call_state_dict(exit_stack):
    try:
        torch.compile(Average().update, backend="eager", fullgraph=True)(create_net())
    except torch._dynamo.exc.Unsupported:
        pytest.skip("this PyTorch cannot compile state_dict(), even without Dpwa")
    program = Program(exit_stack)
    average = Average()
    torch.compile(average.update, backend="eager", fullgraph=True)(program.net)
    assert torch.equal(average.module[0].weight, program.net[0].weight)


def test_the_check_does_not_wait_while_a_cuda_graph_is_captured(exit_stack):
    program = Program(exit_stack)
    is_capturing = mock.patch.multiple(
        torch.cuda, is_initialized=lambda: True, is_current_stream_capturing=lambda: True
    )
    with mock.patch.object(core, "are_finite") as check, is_capturing:
        program.net.state_dict()
    check.assert_not_called()


def test_a_further_state_dict_reads_only_the_parameters_that_have_changed(exit_stack):
    program = Program(exit_stack)
    program.net.state_dict()
    with torch.no_grad():
        program.net[0].bias.add_(1)
    with mock.patch.object(core, "are_finite") as check:
        program.net.state_dict()
    read = set(map(id, check.call_args.args[0]))
    assert [name for name, one in program.net.named_parameters() if id(one) in read] == ["0.bias"]
