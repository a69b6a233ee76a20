"""Asynchronous staging on the simulated GPU: no step waits, and each wait between streams is
needed.
"""

import contextlib
import inspect
import struct
import threading
import types
import weakref

import pytest
import torch
from torch import nn

import dpwa
from dpwa._adapters import async_staging
from dpwa._native.abi import ADD, ADD_TO_VARIANCE, READ, UPDATE
from dpwa._native.staging import Range
from tests.support.clusters import cluster
from tests.support.devices import GPU
from tests.support.skips import needs_simulated_gpu

pytestmark = [pytest.mark.gpu_gate, needs_simulated_gpu]

# Each removes one line, or changes it.
MUTANTS = {
    "a read overwrites the last one before it is sent": (
        "torch.cuda.current_stream().wait_event(self._read_sent)",
        "pass",
    ),
    "a read is sent before it is gathered": (
        "self._to_host.wait_stream(torch.cuda.current_stream())",
        "pass",
    ),
    "the engine gets a read before it has arrived": ("event.synchronize()", "pass"),
    "a correction overwrites the last one before it is added": (
        "is_free=self._correction_used",
        "is_free=torch.cuda.Event()",
    ),
    "an addition overwrites the last read before it is sent": (
        "is_free=self._read_sent",
        "is_free=torch.cuda.Event()",
    ),
    "a correction is added before it has arrived": (
        "torch.cuda.current_stream().wait_stream(self._to_device)",
        "pass",
    ),
    "reads and corrections share a buffer": (
        "self._read, self._correction = map(DeviceBuffer, buffers)",
        "self._read = self._correction = DeviceBuffer(buffers[0])",
    ),
    "the buffer of a correction is given back too early": (
        "expect(self._read_sent,",
        "expect(torch.cuda.Event(),",
    ),
}


def run_steps(module):
    """Plays the engine for two steps that the host queues ahead.

    Returns what the reads have brought, and the model.
    """
    weight = torch.zeros(4, device="cuda")
    variance = torch.ones(2, device="cuda")
    reads = []
    both_queued = threading.Event()

    def arrived(ticket):
        if ticket > 0:
            reads.append(hosts[ticket - 1][:4].tolist())
            hosts[ticket + 1].fill_(-99)

    staging = module.AsyncStaging([torch.float32] * 2, arrived)
    torch.cuda.synchronize()
    staging.offer([weight, variance], count=6)
    hosts = [host.view(torch.float32) for host in staging._hosts]
    staging._arrivals.expect(types.SimpleNamespace(synchronize=both_queued.wait), ticket=0)
    try:
        for ticket in (1, 2):
            weight.add_(1)
            hosts[ticket - 1][1:3] = torch.tensor([10.0, 20])
            hosts[ticket + 1][0] = -0.25
            hosts[ticket + 3][0] = -5
            ranges = [
                Range(0, 0, 4, READ, ticket - 1, 0),
                Range(0, 0, 8, ADD, ticket - 1, 4),
                Range(1, 0, 4, ADD_TO_VARIANCE, ticket + 1, 0),
                Range(1, 4, 4, ADD_TO_VARIANCE, ticket + 3, 0),
                Range(0, 0, 12, READ, ticket - 1, 4),
            ]
            staging.queue({0: weight, 1: variance}, ranges, ticket)
    finally:
        both_queued.set()
        staging._arrivals.close()
        staging.free()
    GPU.assert_no_races()
    return reads, weight.tolist(), variance.tolist()


def forget_races():
    """Finishes the work of a mutant. Each wait raises only the next race."""
    while True:
        GPU.races = 0
        with contextlib.suppress(RuntimeError):
            torch.cuda.synchronize()
        if not GPU.races:
            return


EXPECTED = [[1, 11, 21, 1], [12, 22, 42, 2]], [22, 42, 2, 2], [0.5, 0.25]


class TestStreams:
    def test_reads_and_additions_keep_their_order_and_a_variance_is_at_most_halved(self):
        assert run_steps(async_staging) == EXPECTED

    def test_a_job_of_sparse_gossip_reads_into_the_buffer_of_its_additions_after_its_updates(self):
        weight = torch.zeros(3, 2, device="cuda").t()
        arrivals = []
        staging = async_staging.AsyncStaging([torch.float32], arrivals.append)
        torch.cuda.synchronize()
        staging.offer([weight], count=4)
        hosts = [host.view(torch.float32) for host in staging._hosts]
        GPU.work(0.05)
        before = GPU.synchronizations
        for ticket, dense, sparse in (1, 0, 1), (2, 2, 3):
            hosts[dense][1:4] = torch.tensor([1.0, 2, 3])
            staging._hosts[sparse][:24] = torch.tensor(
                list(struct.pack("iffiff", 3, 0.5, 10, 0, 0.25, 20))
            )
            ranges = [
                Range(0, 4, 4, READ, dense, 0),
                Range(0, 4, 12, ADD, dense, 4),
                Range(0, 4, 24, UPDATE, sparse, 0),
                Range(0, 0, 24, READ, dense, 4),
            ]
            staging.queue({0: weight}, ranges, ticket)
        assert GPU.synchronizations == before
        staging.free()

        assert arrivals == [1, 2]
        assert [hosts[dense][:7].tolist() for dense in (0, 2)] == [
            [0, 0, 20.25, 2, 3, 10, 0],
            [20.25, 0, 25.3125, 4, 6, 15, 0],
        ]

    @pytest.mark.parametrize("mutation", MUTANTS.values(), ids=list(MUTANTS))
    def test_each_mutant_is_caught(self, mutation):
        line, replacement = mutation
        source = inspect.getsource(async_staging)
        mutant = types.ModuleType("mutant")
        assert source.count(line) == 1
        mutant.__package__ = async_staging.__package__
        exec(source.replace(line, replacement), vars(mutant))
        try:
            is_wrong = run_steps(mutant) != EXPECTED
        except (AssertionError, RuntimeError):
            is_wrong = GPU.races > 0
        assert is_wrong
        forget_races()
        assert run_steps(async_staging) == EXPECTED


@pytest.mark.parametrize("settings", ["", "method: sparse\n"], ids=["auto", "sparse"])
class TestSteps:
    def test_a_step_waits_for_nothing_but_the_step_before_and_gets_the_loss_from_it(self, settings):
        net = nn.Linear(8, 8).cuda()
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        with dpwa.Training(
            net, optimizer, 100, name="w1", config_file=cluster(1, settings)
        ) as training:
            for step in range(10):
                net(torch.ones(8, device="cuda")).sum().backward()
                training.loss = torch.full((), float(step), device="cuda")
                torch.cuda.synchronize()
                GPU.work(0 if step < 9 else 1)
                before = GPU.counters()
                optimizer.step()

            assert GPU.synchronizations == before["synchronizations"] + 1
            assert GPU.waits == before["waits"]
            status = training.worker.status()
            assert status["loss"] == 8
            assert status["decisions"]["stagesAsynchronously"] is True

    @pytest.mark.parametrize("steps", [0, 1, 4])
    def test_a_model_that_leaves_the_gpu_frees_its_memory_at_once(self, settings, steps):
        net = nn.Sequential(*(nn.Linear(64, 64) for _ in range(50))).cuda()
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        with dpwa.Training(net, optimizer, 100, name="w1", config_file=cluster(1, settings)):
            for _ in range(steps):
                optimizer.step()
            torch.cuda.synchronize()
            before = GPU.device_bytes
            net.cpu()
            assert before - GPU.device_bytes == 4 * sum(map(torch.numel, net.parameters()))
            optimizer.step()

    def test_a_closed_training_leaves_no_pinned_buffers_to_the_garbage_collector(self, settings):
        net = nn.Linear(8, 8).cuda()
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        with dpwa.Training(
            net, optimizer, 100, name="w1", config_file=cluster(1, settings)
        ) as training:
            for _ in range(4):
                optimizer.step()
            buffers = [weakref.ref(host) for host in training.worker.core._async_staging._hosts]
        training.close()  # finish() leaves the worker open for saving
        assert buffers
        assert [buffer() for buffer in buffers] == [None] * len(buffers)
