"""Weights that the program loads are no step."""

import copy
import gc
import io
import logging
import os
import weakref
from unittest import mock

import numpy
import pytest
import torch
from torch import nn

from dpwa._worker.core import WorkerCore
from dpwa.adapters.numpy import DpwaNumpyAdapter
from tests.support.adapters import Pair, alone, filled
from tests.support.logs import line_of

pytestmark = pytest.mark.usefixtures("device")


@pytest.fixture
def net(device):
    return nn.Sequential(
        nn.Linear(2, 2), nn.Linear(2, 2).requires_grad_(False), nn.BatchNorm1d(2, affine=False)
    )


@pytest.fixture(autouse=True)
def watcher(net):
    """A worker that watches the loads of ``net``."""
    with alone(net) as worker:
        yield worker


def count_loads(action):
    """Returns how often an action tells the engine of a load."""
    with mock.patch.object(WorkerCore, "weights_loaded") as told:
        action()
    return told.call_count


def test_a_pending_peer_update_is_not_added_to_loaded_weights():
    mine = filled(nn.Linear(2, 2), 1)
    theirs = filled(nn.Linear(2, 2), 3)
    with Pair(mine, theirs) as pair:
        pair.average(
            meanwhile=lambda: theirs.load_state_dict(filled(nn.Linear(2, 2), 50).state_dict())
        )
    assert (mine.weight[0, 0], theirs.weight[0, 0]) == (2, 50)


@pytest.mark.parametrize(("loaded", "warnings"), [(1, 0), (2, 1)])
def test_the_initial_weights_are_those_of_the_last_load_before_the_training(
    caplog, loaded, warnings
):
    mine = filled(nn.Linear(2, 2), 1)
    theirs = filled(nn.Linear(2, 2), 3)
    with caplog.at_level(logging.DEBUG, "dpwa"), Pair(mine, theirs) as pair:
        theirs.load_state_dict(filled(nn.Linear(2, 2), loaded).state_dict())
        filled(mine, 1.5)  # with step(), the first batch comes before the first call
        pair.w1.update_wait(0)
        pair.average()
    lines = map(line_of, caplog.records)
    assert (
        sum(line.startswith("DifferentInitialWeights:") and "w2" in line for line in lines)
        == warnings
    )


def test_weights_loaded_protects_weights_that_were_overwritten_in_place():
    def load():
        theirs[:] = 50
        pair.w2.weights_loaded()

    mine = numpy.full(2, 1.0)
    theirs = numpy.full(2, 3.0)
    with Pair(mine, theirs, DpwaNumpyAdapter) as pair:
        pair.average(meanwhile=load)
    assert (mine[0], theirs[0]) == (2, 50)


def test_loading_the_model_a_submodule_or_a_wrapper_is_reported_once(net):
    for module in net, net[0], nn.ModuleList([net]):
        assert count_loads(lambda: module.load_state_dict(module.state_dict())) == 1


def test_a_load_without_trainable_parameters_is_ignored(net):
    assert count_loads(lambda: net[1:].load_state_dict(net[1:].state_dict())) == 0
    assert count_loads(lambda: net.load_state_dict({}, strict=False)) == 0


def test_loading_a_scripted_model_is_detected():
    net = torch.jit.trace(nn.Linear(2, 2), torch.ones(2))
    with alone(net):
        assert count_loads(lambda: net.load_state_dict(net.state_dict())) == 1


def test_copies_of_the_model_are_not_watched_and_do_not_need_the_package(net):
    file = io.BytesIO()
    torch.save(net, file)
    assert b"dpwa.adapters" not in file.getvalue()
    assert b"dpwa._adapters" not in file.getvalue()
    for other in (copy.deepcopy(net), torch.load(io.BytesIO(file.getvalue()), weights_only=False)):
        assert count_loads(lambda: other.load_state_dict(net.state_dict())) == 0


# CUDA does not work in a forked child.
@pytest.mark.parametrize("device", ["cpu"], indirect=True)
def test_a_forked_child_may_load(net):
    child = os.fork()
    if child == 0:
        try:
            net.load_state_dict(net.state_dict())
            os._exit(0)
        finally:
            os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


def test_the_hooks_end_with_the_worker_and_do_not_keep_it_alive(watcher, net):
    watcher.close()
    forgotten = weakref.ref(alone(net))
    gc.collect()
    assert forgotten() is None
    assert not any(
        module._load_state_dict_pre_hooks or module._load_state_dict_post_hooks
        for module in net.modules()
    )
