"""An exchange gives what PyTorch's own arithmetic gives."""

import os
from unittest import mock

import numpy
import pytest
import torch
from torch import nn

from dpwa.adapters.numpy import DpwaNumpyAdapter
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import convolutional, synchronous
from tests.support.clusters import DEFAULT, PULL, cluster
from tests.support.waiting import together

pytestmark = pytest.mark.usefixtures("device")


def assert_exact_exchange(settings, **options):
    """One exchange must give what PyTorch computes for the formula, bit for bit, in the same
    memory.
    """
    mine = convolutional(1, **options)
    theirs = convolutional(2, **options)
    expected = {
        name: (
            0.3 * theirs.state_dict()[name] + (1 - 0.3) * tensor
            if tensor.is_floating_point()
            else tensor.clone()
        )
        for name, tensor in mine.state_dict().items()
    }
    memory = [p.data_ptr() for p in mine.parameters()]
    config = cluster(settings=PULL + settings)
    with (
        DpwaPyTorchAdapter(mine, "w1", config) as w1,
        DpwaPyTorchAdapter(theirs, "w2", config) as w2,
    ):
        w2.update_send(1)
        w1.update_send(1)
        result = w1.update_wait(1)
    assert (result.outcome, result.peer, result.factor) == ("averaged", "w2", 0.3), result
    for name, tensor in mine.state_dict().items():
        assert torch.equal(tensor, expected[name]), name
    assert [p.data_ptr() for p in mine.parameters()] == memory


def test_workers_exchange_over_shared_memory():
    assert_exact_exchange("transport: shared_memory\n")


def test_workers_exchange_over_tcp():
    assert_exact_exchange("transport: tcp\n")


def test_workers_exchange_with_encryption(monkeypatch):
    monkeypatch.setenv("DPWA_TEST_KEY", os.urandom(32).hex())
    assert_exact_exchange("transport: tcp\ncluster_key: {environment: DPWA_TEST_KEY}\n")


def test_workers_exchange_float64_tensors():
    assert_exact_exchange("", dtype=torch.float64)


def test_tensors_in_another_memory_format_are_averaged():
    assert_exact_exchange("", memory_format=torch.channels_last)


def test_numpy_and_pytorch_workers_exchange():
    config = cluster()
    weight = numpy.full((2, 3), 1, numpy.float32)
    net = nn.Linear(3, 2, bias=False)
    nn.init.constant_(net.weight, 2)
    with (
        DpwaNumpyAdapter({"weight": weight}, "w1", config) as w1,
        DpwaPyTorchAdapter(net, "w2", config) as w2,
    ):
        w2.update_send()
        w1.update_send()
        assert w1.update_wait(0).outcome == "averaged"
    numpy.testing.assert_allclose(weight, 1.3, rtol=1e-6)


def test_a_step_reads_the_loss_once():
    loss = mock.Mock(spec=["detach"], **{"detach.return_value": torch.tensor(0.5)})
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
        worker.step(loss)
    loss.detach.assert_called_once()


def test_the_final_merge_gives_all_workers_the_same_model(device):
    settings = DEFAULT if device == "cpu" else synchronous(DEFAULT)
    config = cluster(settings=settings + "bootstrap: none\n")
    nets = [convolutional(), convolutional()]
    workers = [DpwaPyTorchAdapter(net, f"w{i + 1}", config) for i, net in enumerate(nets)]

    def work(worker, net):
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        for _ in range(20):
            optimizer.zero_grad()
            loss = (net(torch.rand(8, 1, 4, 4).to(net[0].weight)) - worker.rank).square().mean()
            loss.backward()
            optimizer.step()
            worker.step(loss)
        assert worker.final_merge() == (1, [])

    together(*(lambda w=w, n=n: work(w, n) for w, n in zip(workers, nets)))
    for a, b in zip(nets[0].parameters(), nets[1].parameters()):
        assert torch.equal(a, b)
    assert workers[0].status()["step"] == 20
    for worker in workers:
        worker.close()
