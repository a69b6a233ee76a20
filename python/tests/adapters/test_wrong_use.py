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


def test_a_loss_that_is_no_number_raises_an_error():
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
        with pytest.raises(ValueError, match="high"):
            worker.update_send("high")


def test_a_closed_worker_can_be_closed_again_but_not_used():
    worker = DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1))
    worker.close()
    worker.close()
    with pytest.raises(RuntimeError, match="closed"):
        worker.update_send()


@pytest.mark.parametrize(
    ("adapter", "model"),
    [
        pytest.param(DpwaPyTorchAdapter, "net", id="pytorch"),
        pytest.param(DpwaNumpyAdapter, [1.0, 2.0], id="numpy"),
    ],
)
def test_a_model_of_a_wrong_type_raises_an_error(adapter, model):
    with pytest.raises(TypeError):
        adapter(model, "w1", cluster(1))


def test_a_misspelled_setting_raises_an_error_with_a_suggestion():
    with pytest.raises(dpwa.ConfigurationError, match="did you mean 'fetch_probability'"):
        DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1, "fetch_probabilty: 1\n"))


def test_a_name_that_is_not_in_the_configuration_raises_an_error():
    with pytest.raises(dpwa.ConfigurationError, match="w9"):
        DpwaPyTorchAdapter(nn.Linear(2, 2), "w9", cluster(1))


def test_a_missing_configuration_file_raises_an_error():
    with pytest.raises(dpwa.ConfigurationError, match=r"missing.yaml"):
        DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", "missing.yaml")


def test_a_port_that_is_in_use_raises_an_error():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        config = cluster(settings="timeout_ms: 100\n", ports=[taken.getsockname()[1]])
        with pytest.raises(OSError, match="is in use"):
            DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config)


def test_a_worker_without_a_configuration_warns_that_it_trains_alone(caplog):
    with caplog.at_level(logging.WARNING, "dpwa"), DpwaPyTorchAdapter(nn.Linear(2, 2)) as worker:
        assert (worker.rank, worker.world_size) == (0, 1)
    assert caplog.records[0].event_name == "TrainsAlone"


def test_a_loop_without_update_wait_gets_a_warning(caplog):
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
        caplog.clear()
        with caplog.at_level(logging.WARNING, "dpwa"):
            for _ in range(20):
                worker.update_send()
        assert re.search("^UpdateWaitMissing: 20 .*update_wait", line_of(caplog.records[0]))
