"""The optimizer's state is repaired after a NaN, but never sent, created, converted or moved."""

import copy
import re

import pytest
import torch
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import FAR_AHEAD, alone, filled, train
from tests.support.clusters import DEFAULT, cluster
from tests.support.logs import Warnings

pytestmark = pytest.mark.usefixtures("device")


class Wrapper(torch.optim.Optimizer):
    """Like the result of accelerate's prepare()."""

    def __init__(self, optimizer):
        self.optimizer = optimizer

    state = property(lambda self: self.optimizer.state)
    param_groups = property(lambda self: self.optimizer.param_groups)

    def zero_grad(self):
        self.optimizer.zero_grad()

    def step(self):
        self.optimizer.step()


class Subclass(torch.optim.Adam):
    pass


OPTIMIZERS = {
    "SGD": lambda p: torch.optim.SGD(p, 0.01, momentum=0.9, dampening=0.5),
    "amsgrad": lambda p: torch.optim.Adam(p, 0.01, amsgrad=True),
    "RMSprop": lambda p: torch.optim.RMSprop(p, momentum=0.9, centered=True),
    "wrapped": lambda p: Wrapper(Wrapper(torch.optim.Adam(p, 0.01))),
    "subclass": lambda p: Subclass(p, 0.01),
    **{
        name: getattr(torch.optim, name)
        for name in (
            "Adam",
            "AdamW",
            "NAdam",
            "RAdam",
            "Adamax",
            "Adagrad",
            "Adadelta",
            "ASGD",
            "Rprop",
        )
    },
}


def create_twins(create):
    nets = [filled(nn.Linear(3, 2), 0.5) for _ in range(2)]
    return nets[0], create(nets[0].parameters()), nets[1], create(nets[1].parameters())


def warnings_of(net, optimizer):
    with Warnings() as lines, alone(net, optimizer=optimizer) as worker:
        for _ in range(3):
            worker.step(train(net, optimizer))
    return lines


@pytest.mark.parametrize("create", OPTIMIZERS.values(), ids=list(OPTIMIZERS))
def test_the_adapter_does_not_alter_training_and_restores_the_last_weights_after_a_nan(create):
    net, optimizer, twin, twins = create_twins(create)
    with Warnings() as lines, alone(net, optimizer=optimizer) as worker:
        for step in range(3):
            worker.step(train(net, optimizer, step) + train(twin, twins, step))
        assert lines == []
        assert torch.equal(twin.weight, net.weight)
        worker.step(train(net, optimizer, scale=torch.nan))
        assert torch.equal(twin.weight, net.weight)
        for step in range(3):
            assert not worker.step(train(net, optimizer, step)).model_was_replaced
        assert not torch.equal(twin.weight, net.weight)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (torch.float32, torch.bfloat16),
        (torch.float32, torch.float64),
        (torch.bfloat16, torch.float32),
    ],
)
def test_a_model_that_is_converted_later_trains_as_without_an_adapter(before, after):
    net, optimizer, twin, twins = create_twins(torch.optim.AdamW)
    with alone(net.to(before), optimizer=optimizer) as worker:
        net.to(after), twin.to(after)
        for step in range(5):
            worker.step(train(net, optimizer, step) + train(twin, twins, step))
        worker.final_merge()
        assert torch.equal(twin.weight, net.weight)
        torch.testing.assert_close(
            optimizer.state_dict()["state"], twins.state_dict()["state"], rtol=0, atol=0
        )


def test_no_state_is_created_for_new_frozen_or_unused_parameters():
    net = nn.ModuleDict(
        {
            "used": nn.Linear(3, 2),
            "unused": nn.Linear(3, 2),
            "frozen": nn.Linear(3, 2).requires_grad_(False),
        }
    )
    optimizer = torch.optim.AdamW(net.parameters())
    with alone(net, optimizer=optimizer, include_frozen=True) as worker:
        worker.step(0)
        assert optimizer.state == {}
        worker.step(train(net["used"], optimizer))
        assert set(optimizer.state) == set(net["used"].parameters())
        assert worker.status()["elements"] == 3 * 8


def test_cleared_optimizer_state_stays_empty_and_loaded_state_is_repaired():
    net, optimizer, _, _ = create_twins(torch.optim.Adam)
    with alone(net, optimizer=optimizer) as worker:
        worker.step(train(net, optimizer))
        saved = copy.deepcopy(optimizer.state_dict())
        worker.step(train(net, optimizer))
        optimizer.state.clear()
        worker.step(0)
        assert optimizer.state == {}
        optimizer.load_state_dict(copy.deepcopy(saved))
        worker.step(0)
        assert worker.step(train(net, optimizer, scale=torch.nan)).model_was_replaced
    tensors = [value for state in optimizer.state.values() for value in state.values()]
    assert {x for tensor in tensors for x in tensor.flatten().tolist()} == {0}


# The simulated GPU has no sparse tensors.
@pytest.mark.parametrize("device", ["cpu"], indirect=True)
def test_a_late_worker_keeps_its_state_and_a_nan_resets_a_step_count_that_is_an_int():
    def create(value):
        net = filled(nn.Embedding(2, 2, sparse=True), value)
        return net, torch.optim.SparseAdam(list(net.parameters()))

    def step(net, optimizer):
        optimizer.zero_grad()
        net(torch.arange(2)).square().sum().backward()
        optimizer.step()
        return 0

    net, optimizer = create(1)
    peer, peers = create(2)
    config = cluster(settings=DEFAULT)
    step(net, optimizer)
    with DpwaPyTorchAdapter(
        peer, "w1", config + "fetch_probability: 0\n", optimizer=peers
    ) as first:
        for _ in range(FAR_AHEAD):
            first.step(step(peer, peers))
        with DpwaPyTorchAdapter(net, "w2", config, optimizer=optimizer) as late:
            late.update_send()
            assert torch.equal(peer.weight, net.weight)
            count = optimizer.state[net.weight]["step"]
            assert (type(count), count) == (int, 1)
            step(filled(net, torch.nan), optimizer)
            assert late.update_wait(0).model_was_replaced
    count = optimizer.state[net.weight]["step"]
    assert (type(count), count) == (int, 0)


def test_unknown_state_gets_one_warning_and_only_when_it_has_a_nan():
    class Unknown(torch.optim.SGD):
        def step(self):
            super().step()
            self.state[net.weight]["velocity"] = net.weight.grad.clone()

    net, optimizer, _, _ = create_twins(lambda parameters: Unknown(parameters, 0.01))
    with Warnings() as lines, alone(net, optimizer=optimizer) as worker:
        for _ in range(3):
            worker.step(train(net, optimizer))
        assert lines == []
        for _ in range(2):
            worker.step(train(net, optimizer, scale=torch.nan))
    (line,) = (line for line in lines if line.startswith("UnknownOptimizer: "))
    assert re.search("Unknown, .*model_was_replaced", line)


def test_a_copy_of_the_weights_in_the_state_gets_one_warning():
    net, optimizer, _, _ = create_twins(lambda parameters: torch.optim.SGD(parameters, 0.001))
    optimizer.state[net.weight]["anchor"] = 0.9 * net.weight.detach()
    (line,) = warnings_of(net, optimizer)
    assert re.search("^OptimizerKeepsWeights: .*'anchor' of SGD.*undoes the averaging", line)


@pytest.mark.parametrize(
    ("tensors_for", "names"),
    [
        pytest.param(lambda _: [torch.zeros(2, 3), torch.zeros(2)], "weight, bias", id="copies"),
        pytest.param(lambda _: [torch.zeros(8)], "weight, bias", id="flat copy"),
        pytest.param(lambda net: [net.weight, torch.zeros(2)], "bias", id="one copy"),
    ],
)
def test_an_optimizer_with_master_weights_gets_one_warning(tensors_for, names):
    net = nn.Linear(3, 2)
    (line,) = warnings_of(net, torch.optim.Adam(tensors_for(net)))
    assert re.search("^OptimizerTrainsCopies: ", line)
    assert ", ".join(re.findall(r"\b(?:weight|bias)\b", line)) == names


@pytest.mark.parametrize(
    "tensors_for",
    [
        pytest.param(lambda net: [*net.parameters(), torch.zeros(2)], id="extra tensor"),
        pytest.param(lambda net: [net.weight], id="subset"),
        pytest.param(lambda net: [one.detach().float() for one in net.parameters()], id="views"),
    ],
)
def test_other_tensors_and_views_are_not_mistaken_for_master_weights(tensors_for):
    net = nn.Linear(3, 2)
    assert warnings_of(net, torch.optim.Adam(tensors_for(net))) == []


def test_of_several_optimizers_only_the_one_with_a_nan_is_reset():
    nets = [nn.Linear(3, 2), nn.Linear(3, 2)]
    optimizers = [torch.optim.Adam(net.parameters()) for net in nets]
    with alone(nets, optimizer=optimizers) as worker:
        worker.update_send()
        assert worker.status()["elements"] == 2 * 8
        worker.step(train(nets[0], optimizers[0]) + train(nets[1], optimizers[1], scale=torch.nan))
    assert [optimizer.state[net.weight]["step"] for net, optimizer in zip(nets, optimizers)] == [
        1,
        0,
    ]


def test_a_repair_does_not_zero_a_copy_of_the_weights():
    net, optimizer, _, _ = create_twins(Subclass)
    with Warnings(), alone(net, optimizer=optimizer) as worker:
        worker.step(train(net, optimizer))
        state = optimizer.state[net.weight]
        state["slow_weights"] = torch.ones(2, 3)
        worker.step(train(net, optimizer, scale=torch.nan))
    assert state["exp_avg"].sum().item() == 0
    assert state["slow_weights"].sum().item() == 6
