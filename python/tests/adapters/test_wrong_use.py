"""The errors and warnings for an adapter that is used in a wrong way."""

import logging
import re
import socket

import pytest
from torch import nn

import dpwa
from dpwa.adapters.numpy import DpwaNumpyAdapter
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.clusters import cluster
from tests.support.logs import line_of


def test_a_peer_with_a_different_model_is_rejected():
    config = cluster()
    with (
        DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config) as w1,
        DpwaPyTorchAdapter(nn.Linear(2, 3), "w2", config) as w2,
    ):
        w2.update_send()
        w1.update_send()
        result = w1.update_wait(0)
    assert result.outcome == "rejected"
    assert "weight" in result.reason


def test_a_closed_worker_and_wrong_types_raise_errors():
    worker = DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1))
    with pytest.raises(ValueError, match="high"):
        worker.update_send("high")
    worker.close()
    worker.close()
    with pytest.raises(RuntimeError, match="closed"):
        worker.update_send()
    with pytest.raises(TypeError):
        DpwaPyTorchAdapter("net", "w1", cluster(1))
    with pytest.raises(TypeError):
        DpwaNumpyAdapter([1.0, 2.0], "w1", cluster(1))


def test_invalid_configurations_raise_errors(caplog):
    net = nn.Linear(2, 2)
    with pytest.raises(dpwa.ConfigurationError, match="did you mean 'fetch_probability'"):
        DpwaPyTorchAdapter(net, "w1", cluster(1, "fetch_probabilty: 1\n"))
    with pytest.raises(dpwa.ConfigurationError, match="w9"):
        DpwaPyTorchAdapter(net, "w9", cluster(1))
    with pytest.raises(dpwa.ConfigurationError, match=r"missing.yaml"):
        DpwaPyTorchAdapter(net, "w1", "missing.yaml")
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(OSError, match="is in use"):
        DpwaPyTorchAdapter(
            net, "w1", cluster(settings="timeout_ms: 100\n", ports=[taken.getsockname()[1]])
        )
    caplog.clear()
    with caplog.at_level(logging.WARNING, "dpwa"), DpwaPyTorchAdapter(net) as worker:
        assert (worker.rank, worker.world_size) == (0, 1)
    assert caplog.records[0].event_name == "TrainsAlone"


def test_a_loop_without_update_wait_gets_a_warning(caplog):
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
        caplog.clear()
        with caplog.at_level(logging.WARNING, "dpwa"):
            for _ in range(20):
                worker.update_send()
        assert re.search("^UpdateWaitMissing: 20 .*update_wait", line_of(caplog.records[0]))
