"""Python handles signals inside the engine's callback too."""

import ctypes
import functools
import gc
import operator
import signal
import sys
import weakref
from unittest import mock

import pytest
import torch
from torch import nn

from dpwa._native import abi
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import alone, elements, filled, host
from tests.support.clusters import cluster


@pytest.fixture
def config():
    return cluster()


@pytest.fixture
def model():
    return filled(nn.Linear(2, 2), 1)


@pytest.fixture
def peer(config):
    with DpwaPyTorchAdapter(filled(nn.Linear(2, 2), 11), "w2", config) as peer:
        yield peer


@pytest.fixture
def worker(model, config, peer):
    """A worker in the middle of an exchange. Its model has a new dtype, so it must be staged."""
    with DpwaPyTorchAdapter(model, "w1", config) as worker:
        model.double()
        peer.update_send(1)
        worker.update_send(1)
        yield worker


def during_store(worker, action):
    """Ends the step, with an action in the middle of the first store."""
    actions = [action]
    store = worker.core._staging.store

    def disturbed(ranges):
        store(ranges[:1])
        while actions:
            actions.pop()()
        store(ranges)

    with mock.patch.object(worker.core._staging, "store", disturbed):
        return worker.update_wait(1)


def assert_averaged(model):
    values = [value for tensor in model.parameters() for value in tensor.flatten().tolist()]
    assert values == pytest.approx([4] * 6, abs=5e-6)


@pytest.mark.skipif(sys.platform != "linux", reason="needs the C library")
def test_a_signal_that_arrives_while_the_engine_works_is_raised_after_the_copy(worker, model):
    # The C library's raise leaves the signal pending. Like the engine, map then calls back
    # without any Python code in between.
    callback = worker.core._handle.staging
    libc = ctypes.CDLL(None)
    numbers = (ctypes.c_int64 * 6)(*elements(0, 0, 4))
    ranges = ctypes.cast(numbers, ctypes.POINTER(abi.Range))
    callback.request.ranges = ranges
    callback.request.range_count = 1
    callback.request.request = 0
    callback.request.answer = 0
    calls = [
        functools.partial(libc["raise"], signal.SIGINT),
        functools.partial(callback.request.copy, None),
    ]
    filled(model, 5)
    with pytest.raises(KeyboardInterrupt):
        callback.call(list, map(operator.methodcaller("__call__"), calls))
    assert (callback.request.answer, host(worker, 0).tolist()) == (1, [5] * 4)


def test_ctrl_c_during_a_store_is_raised_after_the_whole_model_is_averaged(worker, model):
    with pytest.raises(KeyboardInterrupt):
        during_store(worker, lambda: signal.raise_signal(signal.SIGINT))
    assert_averaged(model)
    worker.step(1)


def test_a_signal_handler_may_save_close_and_exit(worker, model):
    before = worker.state_dict()
    saved = []

    def handler():
        saved.append(worker.state_dict())
        with pytest.raises(RuntimeError, match="In a signal handler, only set a flag"):
            worker.final_merge()
        worker.close()
        sys.exit()

    with pytest.raises(SystemExit):
        during_store(worker, handler)
    assert_averaged(model)
    assert saved == [before]
    with pytest.raises(RuntimeError, match="closed"):
        worker.update_send()


def test_a_copy_error_raises_the_original_exception_and_the_worker_continues(worker, model, peer):
    with (
        mock.patch.object(torch.Tensor, "copy_", side_effect=MemoryError("no room")),
        pytest.raises(MemoryError, match="no room"),
    ):
        worker.update_wait(1)
    assert model.weight[0, 0] == 1
    peer.update_send(1)
    worker.update_send(1)
    assert worker.update_wait(1).outcome == "averaged"
    assert_averaged(model)


def test_an_unreferenced_worker_is_freed_without_the_garbage_collector(exit_stack):
    gc.disable()
    exit_stack.callback(gc.enable)
    worker = alone(nn.Linear(2, 2))
    worker.step(0)
    references = weakref.ref(worker), weakref.ref(worker.core._handle.staging._generator)
    del worker
    assert [reference() for reference in references] == [None, None]
