"""The Python package against PyTorch's own arithmetic, and against wrong use.

tests/python.sh runs it.
"""

import copy
import ctypes
import functools
import gc
import io
import itertools
import logging
import operator
import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
import warnings
import weakref
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import numpy
import torch
from torch import nn

import dpwa
from dpwa._native import abi
from dpwa._native.staging import Range
from dpwa._worker.core import WorkerCore
from dpwa.adapters.numpy import DpwaNumpyAdapter
from dpwa.adapters.pytorch import DpwaPyTorchAdapter

# With a pull, update_wait waits for the exchange, so a test knows its result.
PULL = "method: dpwa\nconstant: {value: 0.3}\ndivergence_threshold: 0\nfetch_probability: 1\ntimeout_ms: 20000\n"

# The default method. Tests fill models with any numbers, and wait for exchanges however long they
# take.
DEFAULT = "timeout_ms: 60000\npolicies: {outlier_filter: false}\n"

# A new worker copies the model of a peer that has taken this many steps.
FAR_AHEAD = 100

# Below the ports that the system gives to connections, one of which could take a free port before
# its worker does. Each process of pytest-xdist has its own residue class, so that two tests never
# choose the same port.
_PROCESS = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:])
_PROCESSES = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", 1))
# The tests on the simulated GPU run beside those on the CPU, so they have their own range.
_FIRST_PORTS = (3000, 8000) if os.environ.get("DPWA_TEST_DEVICE") == "simulated" else (10000, 20000)
PORTS = itertools.count(
    random.SystemRandom().randrange(*_FIRST_PORTS, _PROCESSES) + _PROCESS, _PROCESSES
)


def free_ports(count):
    def is_free(port):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            return False
        return True

    return list(itertools.islice(filter(is_free, PORTS), count))


def cluster(workers=2, settings=PULL, ports=None):
    nodes = "".join(
        f"  - {{name: w{i + 1}, host: 127.0.0.1, port: {port}}}\n"
        for i, port in enumerate(ports or free_ports(workers))
    )
    return f"workers:\n{nodes}{settings}"


def convolutional(seed=1, **options):
    torch.manual_seed(seed)
    net = nn.Sequential(
        nn.Conv2d(1, 4, 3), nn.BatchNorm2d(4), nn.ReLU(), nn.Flatten(), nn.Linear(16, 3)
    ).to(**options)
    with torch.no_grad():
        net[1].running_mean.uniform_(-1, 1)
    return net


def together(*calls):
    with ThreadPoolExecutor(len(calls)) as threads:
        return list(threads.map(lambda call: call(), calls))


def line_of(record):
    """Returns the text of a log record.

    If it has an event, that comes first, as in "PeerFailed: ...".
    """
    return (
        f"{record.event_name}: {record.getMessage()}"
        if hasattr(record, "event_name")
        else record.getMessage()
    )


class Warnings(logging.Handler):
    """Collects warnings, except that the workers start from different weights, as they do in most
    tests.
    """

    def __enter__(self):
        self.lines = []
        logging.getLogger("dpwa").addHandler(self)
        return self.lines

    def __exit__(self, *exception):
        logging.getLogger("dpwa").removeHandler(self)

    def emit(self, record):
        line = line_of(record)
        if record.levelno >= logging.WARNING and not line.startswith(
            ("DifferentInitialWeights:", "InitialWeightsDiscarded:")
        ):
            self.lines.append(line)


def alone(net, **options):
    return DpwaPyTorchAdapter(net, "w1", cluster(1, DEFAULT), **options)


def join_late(trained, late):
    config = cluster(settings=DEFAULT + "fetch_probability: 0\n")
    with DpwaPyTorchAdapter(trained, "w1", config) as first:
        for _ in range(FAR_AHEAD):
            first.step(0)
        with DpwaPyTorchAdapter(late, "w2", config) as second:
            second.update_send()


def train(net, optimizer, step=0, scale=1.0):
    """Makes a step on a batch that depends only on its number."""
    inputs = torch.arange(6.0).add(step).sin().view(2, 3).to(next(net.parameters()).dtype)
    optimizer.zero_grad()
    (net(inputs).square().sum() * scale).backward()
    optimizer.step()
    return 0


class WorkingDirectory(unittest.TestCase):
    def test_a_worker_runs_in_a_deleted_working_directory(self):
        self.addCleanup(os.chdir, os.getcwd())
        with tempfile.TemporaryDirectory() as folder:
            os.chdir(folder)
        for arguments in (), ("w1", cluster(1, DEFAULT)):
            with DpwaPyTorchAdapter(nn.Linear(1, 1), *arguments) as worker:
                worker.step()
                self.assertEqual(0, worker.final_merge().merged)


class Averaging(unittest.TestCase):
    def exchange(self, settings, **options):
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
        self.assertEqual(
            ("averaged", "w2", 0.3), (result.outcome, result.peer, result.factor), result
        )
        for name, tensor in mine.state_dict().items():
            self.assertTrue(torch.equal(tensor, expected[name]), name)
        self.assertEqual(memory, [p.data_ptr() for p in mine.parameters()])

    def test_workers_exchange_over_shared_memory(self):
        self.exchange("transport: shared_memory\n")

    def test_workers_exchange_over_tcp(self):
        self.exchange("transport: tcp\n")

    def test_workers_exchange_with_encryption(self):
        os.environ["DPWA_TEST_KEY"] = os.urandom(32).hex()
        self.exchange("transport: tcp\ncluster_key: {environment: DPWA_TEST_KEY}\n")

    def test_workers_exchange_float64_tensors(self):
        self.exchange("", dtype=torch.float64)

    def test_tensors_in_another_memory_format_are_averaged(self):
        self.exchange("", memory_format=torch.channels_last)

    def test_numpy_and_pytorch_workers_exchange(self):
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
            self.assertEqual("averaged", w1.update_wait(0).outcome)
        numpy.testing.assert_allclose(weight, 1.3, rtol=1e-6)

    def test_a_step_reads_the_loss_once(self):
        loss = mock.Mock(spec=["detach"], **{"detach.return_value": torch.tensor(0.5)})
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
            worker.step(loss)
        loss.detach.assert_called_once()

    def test_the_final_merge_gives_all_workers_the_same_model(self):
        config = cluster(settings=DEFAULT + "bootstrap: none\n")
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
            self.assertEqual((1, []), worker.final_merge())

        together(*(lambda w=w, n=n: work(w, n) for w, n in zip(workers, nets)))
        for a, b in zip(nets[0].parameters(), nets[1].parameters()):
            self.assertTrue(torch.equal(a, b))
        self.assertEqual(20, workers[0].status()["step"])
        for worker in workers:
            worker.close()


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


class Optimizers(unittest.TestCase):
    """The optimizer's state is repaired after a NaN, but never sent, created, converted or moved."""

    def twins(self, create):
        nets = [filled(nn.Linear(3, 2), 0.5) for _ in range(2)]
        return nets[0], create(nets[0].parameters()), nets[1], create(nets[1].parameters())

    def test_the_adapter_does_not_alter_training_and_restores_the_last_weights_after_a_nan(self):
        for name, create in OPTIMIZERS.items():
            net, optimizer, twin, twins = self.twins(create)
            with self.subTest(name), Warnings() as lines, alone(net, optimizer=optimizer) as worker:
                for step in range(3):
                    worker.step(train(net, optimizer, step) + train(twin, twins, step))
                self.assertEqual([], lines)
                self.assertTrue(torch.equal(twin.weight, net.weight))
                worker.step(train(net, optimizer, scale=torch.nan))
                self.assertTrue(torch.equal(twin.weight, net.weight))
                for step in range(3):
                    self.assertFalse(worker.step(train(net, optimizer, step)).model_was_replaced)
                self.assertFalse(torch.equal(twin.weight, net.weight))

    def test_a_model_that_is_converted_later_trains_as_without_an_adapter(self):
        for before, after in (
            (torch.float32, torch.bfloat16),
            (torch.float32, torch.float64),
            (torch.bfloat16, torch.float32),
        ):
            net, optimizer, twin, twins = self.twins(torch.optim.AdamW)
            with self.subTest(after), alone(net.to(before), optimizer=optimizer) as worker:
                net.to(after), twin.to(after)
                for step in range(5):
                    worker.step(train(net, optimizer, step) + train(twin, twins, step))
                worker.final_merge()
                self.assertTrue(torch.equal(twin.weight, net.weight))
                torch.testing.assert_close(
                    optimizer.state_dict()["state"], twins.state_dict()["state"], rtol=0, atol=0
                )

    def test_no_state_is_created_for_new_frozen_or_unused_parameters(self):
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
            self.assertEqual({}, optimizer.state)
            worker.step(train(net["used"], optimizer))
            self.assertEqual(set(net["used"].parameters()), set(optimizer.state))
            self.assertEqual(3 * 8, worker.status()["elements"])

    def test_cleared_optimizer_state_stays_empty_and_loaded_state_is_repaired(self):
        net, optimizer, _, _ = self.twins(torch.optim.Adam)
        with alone(net, optimizer=optimizer) as worker:
            worker.step(train(net, optimizer))
            saved = copy.deepcopy(optimizer.state_dict())
            worker.step(train(net, optimizer))
            optimizer.state.clear()
            worker.step(0)
            self.assertEqual({}, optimizer.state)
            optimizer.load_state_dict(copy.deepcopy(saved))
            worker.step(0)
            self.assertTrue(worker.step(train(net, optimizer, scale=torch.nan)).model_was_replaced)
        self.assertEqual(
            {0},
            {
                x
                for state in optimizer.state.values()
                for value in state.values()
                for x in value.flatten().tolist()
            },
        )

    def test_a_late_worker_keeps_its_state_and_a_nan_resets_a_step_count_that_is_an_int(self):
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
                self.assertTrue(torch.equal(peer.weight, net.weight))
                self.assertIs(1, optimizer.state[net.weight]["step"])
                step(filled(net, torch.nan), optimizer)
                self.assertTrue(late.update_wait(0).model_was_replaced)
        self.assertIs(0, optimizer.state[net.weight]["step"])

    def warnings(self, net, optimizer):
        with Warnings() as lines, alone(net, optimizer=optimizer) as worker:
            for _ in range(3):
                worker.step(train(net, optimizer))
        return lines

    def test_unknown_state_gets_one_warning_and_only_when_it_has_a_nan(self):
        class Unknown(torch.optim.SGD):
            def step(self):
                super().step()
                self.state[net.weight]["velocity"] = net.weight.grad.clone()

        net, optimizer, _, _ = self.twins(lambda parameters: Unknown(parameters, 0.01))
        with Warnings() as lines, alone(net, optimizer=optimizer) as worker:
            for _ in range(3):
                worker.step(train(net, optimizer))
            self.assertEqual([], lines)
            for _ in range(2):
                worker.step(train(net, optimizer, scale=torch.nan))
        (line,) = (line for line in lines if line.startswith("UnknownOptimizer: "))
        self.assertRegex(line, "Unknown, .*model_was_replaced")

    def test_a_copy_of_the_weights_in_the_state_gets_one_warning(self):
        net, optimizer, _, _ = self.twins(lambda parameters: torch.optim.SGD(parameters, 0.001))
        optimizer.state[net.weight]["anchor"] = 0.9 * net.weight.detach()
        (line,) = self.warnings(net, optimizer)
        self.assertRegex(line, "^OptimizerKeepsWeights: .*'anchor' of SGD.*undoes the averaging")

    def test_an_optimizer_with_master_weights_gets_one_warning(self):
        net = nn.Linear(3, 2)
        for tensors, names in (
            ([torch.zeros(2, 3), torch.zeros(2)], "weight, bias"),
            ([torch.zeros(8)], "weight, bias"),
            ([net.weight, torch.zeros(2)], "bias"),
        ):
            (line,) = self.warnings(net, torch.optim.Adam(tensors))
            self.assertRegex(line, "^OptimizerTrainsCopies: ")
            self.assertEqual(names, ", ".join(re.findall(r"\b(?:weight|bias)\b", line)))

    def test_other_tensors_and_views_are_not_mistaken_for_master_weights(self):
        net = nn.Linear(3, 2)
        for tensors in (
            [*net.parameters(), torch.zeros(2)],
            [net.weight],
            [p.detach().float() for p in net.parameters()],
        ):
            self.assertEqual([], self.warnings(net, torch.optim.Adam(tensors)))

    def test_of_several_optimizers_only_the_one_with_a_nan_is_reset(self):
        nets = [nn.Linear(3, 2), nn.Linear(3, 2)]
        optimizers = [torch.optim.Adam(net.parameters()) for net in nets]
        with alone(nets, optimizer=optimizers) as worker:
            worker.update_send()
            self.assertEqual(2 * 8, worker.status()["elements"])
            worker.step(
                train(nets[0], optimizers[0]) + train(nets[1], optimizers[1], scale=torch.nan)
            )
        self.assertEqual(
            [1, 0],
            [optimizer.state[net.weight]["step"] for net, optimizer in zip(nets, optimizers)],
        )

    def test_a_repair_does_not_zero_a_copy_of_the_weights(self):
        net, optimizer, _, _ = self.twins(Subclass)
        with Warnings(), alone(net, optimizer=optimizer) as worker:
            worker.step(train(net, optimizer))
            state = optimizer.state[net.weight]
            state["slow_weights"] = torch.ones(2, 3)
            worker.step(train(net, optimizer, scale=torch.nan))
        self.assertEqual(
            (0, 6), (state["exp_avg"].sum().item(), state["slow_weights"].sum().item())
        )


class Selection(unittest.TestCase):
    def elements(self, net, **options):
        with DpwaPyTorchAdapter(net, "w1", cluster(1), **options) as worker:
            worker.update_send()
            return worker.status()["elements"]

    def test_selection_handles_tied_frozen_filtered_and_counter_tensors(self):
        net = nn.ModuleDict(
            {
                "a": nn.Linear(4, 4, bias=False),
                "b": nn.Linear(4, 4, bias=False),
                "norm": nn.BatchNorm1d(3),
            }
        )
        self.assertEqual(16 + 16 + 4 * 3, self.elements(net))
        self.assertEqual(16, self.elements(net, include=["a.*"]))
        self.assertEqual(4 * 3, self.elements(net, exclude=["a.*", "b.*"]))
        self.assertEqual(16 + 4 * 3, self.elements(net, exclude="a.*"))
        net["a"].weight.requires_grad = False
        self.assertEqual(16 + 4 * 3, self.elements(net))
        self.assertEqual(32 + 4 * 3, self.elements(net, include_frozen=True))
        net["a"].weight = net["b"].weight
        self.assertEqual(16 + 4 * 3, self.elements(net))

    def test_wrapped_and_compiled_models_have_the_names_of_the_model(self):
        compiled = nn.Module()  # like the result of torch.compile, which needs PyTorch 2
        compiled._orig_mod = nn.DataParallel(nn.Linear(2, 2))
        self.assertEqual(4, self.elements(compiled, include=["weight"]))
        self.assertEqual(4, self.elements([compiled, nn.Linear(2, 2)], include=["0.weight"]))

    def test_unsupported_tensors_are_rejected(self):
        net = nn.Linear(2, 2)
        net.phase = nn.Parameter(torch.zeros(2, dtype=torch.complex64))
        with self.assertRaisesRegex(ValueError, "'phase' has elements of type complex64"):
            self.elements(net)
        self.assertEqual(6, self.elements(net, exclude=["phase"]))
        with self.assertRaisesRegex(
            dpwa.ConfigurationError, "'head.*' matches no tensor of the model. It has: weight, bias"
        ):
            self.elements(nn.Linear(2, 2), exclude=["head.*"])
        overlapping = nn.Module()
        memory = torch.zeros(6)
        overlapping.a = nn.Parameter(memory[:4])
        overlapping.b = nn.Parameter(memory[2:])
        with self.assertRaisesRegex(ValueError, "'a' and 'b' overlap"):
            self.elements(overlapping)


class Pair:
    """Two workers with the default method. The first one starts the exchanges."""

    def __init__(self, mine, theirs, adapter=DpwaPyTorchAdapter, **options):
        # On a busy machine, w1 takes many steps while it waits for an exchange. That must not make
        # the weights of w2 stale.
        config = cluster(settings=DEFAULT + "bootstrap: none\n")
        self.w1 = adapter(mine, "w1", config, **options)
        self.w2 = adapter(theirs, "w2", config + "fetch_probability: 0\n", **options)

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.w1.close()
        self.w2.close()

    def average(self, meanwhile=lambda: None):
        """Returns when both have averaged.

        The second worker's step ends after the exchange and after `meanwhile`.
        """
        before = self._exchanges()
        self.w2.update_send()
        self.w1.update_send()
        while (result := self.w1.update_wait(0)).outcome != "averaged":
            assert result.outcome in ("in_progress", "skipped", "no_peer"), result
            if result.outcome != "in_progress":  # the exchange before had not quite ended
                self.w1.update_send()
        while self._exchanges() == before:
            pass
        meanwhile()
        self.w2.update_wait(0)

    def _exchanges(self):
        return self.w2.status()["peers"][0]["exchanges"]

    def merge(self):
        merged = together(
            lambda: self.w1.final_merge().merged, lambda: self.w2.final_merge().merged
        )
        assert merged == [1, 1], merged


def filled(net, value):
    with torch.no_grad():
        for parameter in net.parameters():
            parameter.fill_(value)
    return net


def with_buffers(value, **buffers):
    net = filled(nn.Linear(2, 2), value)
    for name, buffer in buffers.items():
        net.register_buffer(name, buffer)
    return net


class Buffers(unittest.TestCase):
    """Of a model's buffers, only running means and variances are averaged."""

    def test_masks_memory_banks_and_queues_are_not_averaged(self):
        own = ("mask", "bank", "queue", "running_means")
        mine, theirs = (
            with_buffers(v, **{name: torch.full((2,), v) for name in ("running_mean", *own)})
            for v in (1.0, 3.0)
        )
        with self.assertLogs("dpwa") as logs, Pair(mine, theirs) as pair:
            pair.average()
            pair.merge()
        self.assertEqual((2, 2), (mine.weight[0, 0], mine.running_mean[0]))
        for name in own:
            self.assertEqual((1, 3), (mine.get_buffer(name)[0], theirs.get_buffer(name)[0]), name)
        self.assertEqual([], [line for line in logs.output if "These buffers" in line])

    def test_a_buffer_is_averaged_if_an_include_pattern_names_it(self):
        mine, theirs = (
            with_buffers(v, codes=torch.full((2,), v), mask=torch.full((2,), v)) for v in (1.0, 3.0)
        )
        with Warnings() as lines, Pair(mine, theirs, include=["*", "codes"]) as pair:
            pair.average()
        self.assertEqual((2, 1), (mine.codes[0], mine.mask[0]))
        self.assertEqual([], [line for line in lines if line.startswith("OwnBuffers")])

    def test_a_buffer_that_is_not_averaged_is_named_once_it_changes(self):
        mine, theirs = (with_buffers(1.0, alpha=torch.ones(2), bank=torch.ones(2)) for _ in "12")
        with Warnings() as lines, Pair(mine, theirs) as pair:
            pair.average()
            self.assertEqual([], lines)
            mine.bank.fill_(2)
            pair.merge()
        (line,) = lines
        self.assertRegex(line, r"^OwnBuffers: .* values: bank\. .*`include`")

    def test_every_kind_of_normalization_has_statistics_that_are_averaged(self):
        own = nn.Module()
        own.register_buffer("running_mean", torch.zeros(2))
        own.running_var = nn.Parameter(torch.ones(2), requires_grad=False)
        for net in (
            nn.BatchNorm1d(2, affine=False),
            nn.SyncBatchNorm(2, affine=False),
            nn.InstanceNorm2d(2, track_running_stats=True),
            own,
        ):
            with (
                self.subTest(type(net).__name__),
                DpwaPyTorchAdapter(net, "w1", cluster(1)) as worker,
            ):
                worker.update_send()
                self.assertEqual(4, worker.status()["elements"])

    def test_a_late_worker_copies_the_statistics_and_keeps_its_own_buffers(self):
        late, trained = (
            with_buffers(v, running_mean=torch.full((2,), v), bank=torch.full((2,), v))
            for v in (1.0, 3.0)
        )
        join_late(trained, late)
        self.assertEqual((3, 3, 1), (late.weight[0, 0], late.running_mean[0], late.bank[0]))

    def test_infinities_and_nan_of_buffers_do_not_keep_a_model_from_being_averaged(self):
        mine, theirs = (
            with_buffers(
                v, mask=torch.full((4, 4), -torch.inf).triu(1), unset=torch.full((2,), torch.nan)
            )
            for v in (1.0, 3.0)
        )
        with Pair(mine, theirs) as pair:
            pair.average()
            pair.merge()
        self.assertEqual((2, 2), (mine.weight[0, 0], theirs.weight[0, 0]))
        self.assertEqual(-torch.inf, mine.mask[0, 1])

    def test_infinite_elements_of_a_parameter_are_preserved_and_the_rest_are_averaged(self):
        def masked(value):
            net = nn.Module()
            net.bias = nn.Parameter(torch.tensor([value, -torch.inf, value, torch.inf]))
            return net

        mine = masked(1.0)
        theirs = masked(3.0)
        with Pair(mine, theirs) as pair:
            pair.average()
            self.assertEqual([2, -torch.inf, 2, torch.inf], mine.bias.tolist())
            pair.merge()
        self.assertEqual(mine.bias.tolist(), theirs.bias.tolist())


class ChangedModels(unittest.TestCase):
    """A model that changes after its adapter was made never ends the training, and a warning names
    once what is not averaged.
    """

    def setUp(self):
        self.mine, self.theirs = (
            filled(nn.ModuleDict({"body": nn.Linear(2, 2), "head": nn.Linear(2, 2)}), v)
            for v in (1.0, 3.0)
        )

    def change(self, change, expected, **options):
        """Averages before and after the change, and expects one warning with a text, or none."""
        with Warnings() as lines, Pair(self.mine, self.theirs, **options) as pair:
            pair.average()
            change(self.mine)
            pair.average()
            pair.merge()
        self.assertEqual(self.mine["body"].weight.tolist(), self.theirs["body"].weight.tolist())
        self.assertEqual(1 if expected else 0, len(lines), lines)
        self.assertIn(expected, "".join(lines))

    def test_an_added_layer_is_reported(self):
        self.change(
            lambda net: net.update({"extra": nn.Linear(2, 2)}),
            "extra.weight (new), extra.bias (new)",
        )

    def test_an_excluded_new_layer_is_not_reported(self):
        self.change(lambda net: net.update({"hidden": nn.Linear(2, 2)}), "", exclude=["h*"])

    def test_a_removed_layer_is_reported(self):
        self.change(lambda net: net.pop("head"), "head.weight (removed), head.bias (removed)")

    def test_a_resized_layer_is_reported(self):
        self.change(
            lambda net: net.update({"head": nn.Linear(2, 5)}),
            "head.weight (shape changed), head.bias (shape changed)",
        )

    def test_a_replaced_layer_is_averaged(self):
        self.change(lambda net: net.update({"head": nn.Linear(2, 2)}), "")
        self.assertEqual(self.mine["head"].weight.tolist(), self.theirs["head"].weight.tolist())

    def test_tying_weights_causes_no_warning(self):
        self.change(lambda net: setattr(net["head"], "weight", net["body"].weight), "")

    def test_changing_the_dtype_causes_no_warning(self):
        self.change(lambda net: net.bfloat16(), "")
        self.assertEqual(torch.bfloat16, self.mine["head"].weight.dtype)

    def test_unfrozen_layers_are_reported(self):
        for net in (self.mine, self.theirs):
            net["head"].requires_grad_(False)
        self.change(
            lambda net: net.requires_grad_(True), "head.weight, head.bias. Pass include_frozen=True"
        )

    def test_frozen_parameters_that_change_get_one_warning(self):
        head = self.mine["head"].requires_grad_(False)
        changes = {
            "data": lambda: head.weight.data.add_(1),
            "load": lambda: head.load_state_dict({"weight": head.weight + 1}, False),
        }
        for (name, change), first in itertools.product(changes.items(), (1, 37)):
            with self.subTest(name, first=first), Warnings() as lines, alone(self.mine) as worker:
                for step in range(40):
                    if step >= first:
                        change()
                    worker.step(0)
                self.assertEqual(1 if first == 1 else 0, len(lines))
                worker.final_merge()
                self.assertEqual(1, len(lines))
                self.assertRegex(
                    lines[0], r"^FrozenParametersChange: .*: head.weight\. .* include_frozen=True"
                )

    def test_loading_or_converting_frozen_parameters_is_not_a_change(self):
        self.mine["head"].requires_grad_(False)
        with Warnings() as lines, alone(self.mine) as worker:
            filled(self.mine, 0.1)
            worker.step(0)
            self.mine.load_state_dict(filled(self.theirs, 0.3).state_dict())
            worker.step(0)
            self.mine.bfloat16()
            worker.final_merge()
        self.assertEqual([], lines)

    @unittest.skipUnless(torch.__version__ >= (2, 6), "this PyTorch has no FSDP 2")
    def test_sharded_parameters_are_rejected_or_reported(self):
        from torch.distributed.fsdp import fully_shard

        torch.distributed.init_process_group(
            "gloo", init_method=f"tcp://127.0.0.1:{free_ports(1)[0]}", rank=0, world_size=1
        )
        try:
            mesh = torch.distributed.device_mesh.init_device_mesh("cpu", (1,))
            sharded = fully_shard(nn.Linear(2, 2), mesh=mesh)
            with self.assertRaisesRegex(
                ValueError, "'weight' is sharded .* each worker needs the whole model"
            ):
                DpwaPyTorchAdapter(sharded, "w1", cluster(1))
            self.change(
                lambda net: fully_shard(net["head"], mesh=mesh),
                "are sharded and cannot be averaged: head.weight, head.bias",
            )
        finally:
            torch.distributed.destroy_process_group()


def elements(tensor, start, end):
    """Returns a range of float32 elements."""
    return Range(tensor, 4 * start, 4 * (end - start))


def host(worker, tensor):
    """Returns the float32 memory that the engine gets for a tensor."""
    memory = worker.core._handle.memory[tensor]
    return torch.frombuffer(
        (ctypes.c_char * memory.bytes).from_address(memory.data), dtype=torch.float32
    )


class Ranges(unittest.TestCase):
    """The tests ask for ranges as the engine does.

    Tensors of another type or order are staged like those on a device.
    """

    def test_only_the_requested_ranges_are_copied(self):
        values = torch.arange(24.0).view(2, 3, 4)
        forms = {
            "type": lambda: values.double(),
            "order": lambda: values.permute(2, 0, 1).contiguous().permute(1, 2, 0),
            "gaps": lambda: values.repeat_interleave(2, dim=2)[:, :, ::2],
        }
        net = nn.ParameterList([nn.Parameter(values.clone())])
        with alone(net) as worker:
            for (name, form), (start, end) in itertools.product(
                forms.items(), itertools.combinations(range(25), 2)
            ):
                with self.subTest(name, start=start, end=end):
                    net[0].data = form()
                    written = (start + end) // 2
                    worker.core._load([elements(0, 0, 24)])
                    host(worker, 0).fill_(-2)
                    worker.core._load([elements(0, start, end)])
                    self.assertEqual(
                        [i if start <= i < end else -2 for i in range(24)], host(worker, 0).tolist()
                    )
                    host(worker, 0).fill_(-1)
                    worker.core._staging.store([elements(0, written, end)])
                    self.assertEqual(
                        [-1 if written <= i < end else i for i in range(24)],
                        net[0].flatten().tolist(),
                    )

    def test_ranges_larger_than_a_pack_arrive_whole(self):
        net = nn.ParameterList(
            [
                nn.Parameter(torch.arange(15.0).view(3, 5).t()),
                nn.Parameter(torch.arange(6.0).view(2, 3).t()),
            ]
        )
        with alone(net) as worker, mock.patch("dpwa._adapters.staging.PACK_BYTES", 16):
            ranges = [elements(0, 0, 15), elements(1, 0, 6)]
            expected = [(2 * tensor).tolist() for tensor in net]
            worker.core._load(ranges)
            for index in range(2):
                host(worker, index).mul_(2)
            worker.core._staging.store(ranges)
            self.assertEqual(expected, [tensor.tolist() for tensor in net])

    def test_a_tensor_has_staging_memory_only_from_its_first_range_until_close(self):
        net = nn.Linear(3, 4)
        worker = alone(net)
        net.double()
        worker.core._load([elements(0, 0, 1), elements(0, 3, 5)])
        worker.core._staging.store([elements(0, 3, 5)])
        self.assertEqual({0}, set(worker.core._staging._hosts))

        expected = [net.bias[0].item(), 7, 7, net.bias[3].item()]
        worker.core._load([elements(1, 1, 3)])
        host(worker, 1).fill_(7)
        worker.core._staging.store([elements(1, 1, 3)])
        numpy.testing.assert_allclose(net.bias.tolist(), expected, rtol=1e-6)
        memory = {
            index: weakref.ref(tensor) for index, tensor in worker.core._staging._hosts.items()
        }
        worker.close()
        self.assertEqual({0: None, 1: None}, {index: tensor() for index, tensor in memory.items()})

    def test_partial_loads_of_a_large_model_free_the_earlier_copies_and_whole_loads_keep_theirs(
        self,
    ):
        net = nn.Linear(3, 4)
        with alone(net) as worker, mock.patch("dpwa._adapters.staging.KEPT_BYTES", 16):
            net.double()
            whole = [elements(0, 0, 5), elements(0, 5, 12), elements(1, 0, 4)]
            worker.core._load(whole)
            copies = [weakref.ref(tensor) for tensor in worker.core._staging._hosts.values()]
            worker.core._load(whole)
            self.assertEqual([False, False], [copy() is None for copy in copies])

            worker.core._load([elements(0, 2, 4)])
            self.assertEqual([True, True], [copy() is None for copy in copies])
            self.assertEqual(
                [0, 0, *net.weight.flatten()[2:4].tolist(), *[0] * 8], host(worker, 0).tolist()
            )

    def test_a_step_does_not_walk_the_model(self):
        with alone(nn.Sequential(nn.Linear(2, 2), nn.Linear(2, 2).requires_grad_(False))) as worker:
            for _ in range(256):
                worker.step(0)
            with mock.patch.object(
                nn.Module, "named_modules", autospec=True, side_effect=nn.Module.named_modules
            ) as walk:
                for _ in range(127):
                    worker.step(0)
                walk.assert_not_called()
                worker.step(0)
                walk.assert_called()

    def test_a_change_of_a_tensor_is_noticed_by_its_next_range(self):
        def load():
            worker.core._load([elements(0, 0, 4)])
            return worker.core._handle.memory[0].data

        net = nn.Sequential(nn.Sequential(nn.Linear(2, 2)))
        changes = {
            "memory": lambda: setattr(net[0][0].weight, "data", torch.ones(2, 2)),
            "parameter": lambda: setattr(net[0][0], "weight", nn.Parameter(torch.ones(2, 2))),
            "outer module": lambda: net.add_module("0", nn.Sequential(nn.Linear(2, 2))),
        }
        with Warnings() as lines, alone(net) as worker:
            for name, change in changes.items():
                before = load()
                change()
                self.assertEqual(net[0][0].weight.data_ptr(), load(), name)
                self.assertNotEqual(before, load(), name)
            before = load()
            net[0][0].weight.data = torch.ones(4, 1)
            self.assertEqual(before, load())
            self.assertIn("0.0.weight (shape changed)", lines[0])
            net[0][0].weight.data = torch.ones(2, 2)
            self.assertEqual(net[0][0].weight.data_ptr(), load())


class Callbacks(unittest.TestCase):
    """Python handles signals inside the engine's callback too."""

    def setUp(self):
        self.mine = filled(nn.Linear(2, 2), 1)
        self.theirs = filled(nn.Linear(2, 2), 11)
        config = cluster()
        self.worker = DpwaPyTorchAdapter(self.mine, "w1", config)
        self.peer = DpwaPyTorchAdapter(self.theirs, "w2", config)
        self.addCleanup(self.worker.close)
        self.addCleanup(self.peer.close)
        self.mine.double()
        self.peer.update_send(1)
        self.worker.update_send(1)

    def during_store(self, action):
        """Ends the step, with an action in the middle of the first store."""
        actions = [action]
        store = self.worker.core._staging.store

        def disturbed(ranges):
            store(ranges[:1])
            while actions:
                actions.pop()()
            store(ranges)

        with mock.patch.object(self.worker.core._staging, "store", disturbed):
            return self.worker.update_wait(1)

    def assert_averaged(self):
        self.assertEqual(
            [4] * 6, [round(x, 5) for p in self.mine.parameters() for x in p.flatten().tolist()]
        )

    @unittest.skipUnless(sys.platform == "linux", "needs the C library")
    def test_a_signal_that_arrives_while_the_engine_works_is_raised_after_the_copy(self):
        # The C library's raise leaves the signal pending. Like the engine, map then calls back
        # without any Python code in between.
        callback = self.worker.core._handle.staging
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
        filled(self.mine, 5)
        with self.assertRaises(KeyboardInterrupt):
            callback.call(list, map(operator.methodcaller("__call__"), calls))
        self.assertEqual((1, [5] * 4), (callback.request.answer, host(self.worker, 0).tolist()))

    def test_ctrl_c_during_a_store_is_raised_after_the_whole_model_is_averaged(self):
        with self.assertRaises(KeyboardInterrupt):
            self.during_store(lambda: signal.raise_signal(signal.SIGINT))
        self.assert_averaged()
        self.worker.step(1)

    def test_a_signal_handler_may_save_close_and_exit(self):
        before = self.worker.state_dict()
        saved = []

        def handler():
            saved.append(self.worker.state_dict())
            with self.assertRaisesRegex(RuntimeError, "In a signal handler, only set a flag"):
                self.worker.final_merge()
            self.worker.close()
            sys.exit()

        with self.assertRaises(SystemExit):
            self.during_store(handler)
        self.assert_averaged()
        self.assertEqual([before], saved)
        with self.assertRaisesRegex(RuntimeError, "closed"):
            self.worker.update_send()

    def test_a_copy_error_raises_the_original_exception_and_the_worker_continues(self):
        with (
            mock.patch.object(torch.Tensor, "copy_", side_effect=MemoryError("no room")),
            self.assertRaisesRegex(MemoryError, "no room"),
        ):
            self.worker.update_wait(1)
        self.assertEqual(1, self.mine.weight[0, 0])
        self.peer.update_send(1)
        self.worker.update_send(1)
        self.assertEqual("averaged", self.worker.update_wait(1).outcome)
        self.assert_averaged()

    def test_an_unreferenced_worker_is_freed_without_the_garbage_collector(self):
        gc.disable()
        self.addCleanup(gc.enable)
        worker = alone(nn.Linear(2, 2))
        worker.step(0)
        references = weakref.ref(worker), weakref.ref(worker.core._handle.staging._generator)
        del worker
        self.assertEqual([None, None], [reference() for reference in references])


class WrongUse(unittest.TestCase):
    def test_a_peer_with_a_different_model_is_rejected(self):
        config = cluster()
        with (
            DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config) as w1,
            DpwaPyTorchAdapter(nn.Linear(2, 3), "w2", config) as w2,
        ):
            w2.update_send()
            w1.update_send()
            result = w1.update_wait(0)
        self.assertEqual("rejected", result.outcome)
        self.assertIn("weight", result.reason)

    def test_a_closed_worker_and_wrong_types_raise_errors(self):
        worker = DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1))
        with self.assertRaises(ValueError):
            worker.update_send("high")
        worker.close()
        worker.close()
        with self.assertRaisesRegex(RuntimeError, "closed"):
            worker.update_send()
        with self.assertRaises(TypeError):
            DpwaPyTorchAdapter("net", "w1", cluster(1))
        with self.assertRaises(TypeError):
            DpwaNumpyAdapter([1.0, 2.0], "w1", cluster(1))

    def test_invalid_configurations_raise_errors(self):
        net = nn.Linear(2, 2)
        with self.assertRaisesRegex(dpwa.ConfigurationError, "did you mean 'fetch_probability'"):
            DpwaPyTorchAdapter(net, "w1", cluster(1, "fetch_probabilty: 1\n"))
        with self.assertRaisesRegex(dpwa.ConfigurationError, "w9"):
            DpwaPyTorchAdapter(net, "w9", cluster(1))
        with self.assertRaisesRegex(dpwa.ConfigurationError, "missing.yaml"):
            DpwaPyTorchAdapter(net, "w1", "missing.yaml")
        with socket.create_server(("127.0.0.1", 0)) as taken, self.assertRaises(OSError):
            DpwaPyTorchAdapter(
                net, "w1", cluster(settings="timeout_ms: 100\n", ports=[taken.getsockname()[1]])
            )
        with self.assertLogs("dpwa", "WARNING") as logs, DpwaPyTorchAdapter(net) as alone:
            self.assertEqual((0, 1), (alone.rank, alone.world_size))
        self.assertEqual("TrainsAlone", logs.records[0].event_name)

    def test_a_loop_without_update_wait_gets_a_warning(self):
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
            with self.assertLogs("dpwa", "WARNING") as logs:
                for _ in range(20):
                    worker.update_send()
            self.assertRegex(line_of(logs.records[0]), "^UpdateWaitMissing: 20 .*update_wait")


class Processes(unittest.TestCase):
    def test_a_forked_child_gets_an_error_and_the_parent_continues(self):
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
            child = os.fork()
            if child == 0:
                errors = []
                for use in (
                    worker.update_send,
                    worker.status,
                    lambda: DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)),
                ):
                    try:
                        use()
                    except RuntimeError as error:
                        errors.append("forked" in str(error))
                os._exit(0 if errors == [True] * 3 else 1)
            self.assertEqual(0, os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
            worker.step(0)

    def test_a_worker_can_be_created_again_while_a_forked_child_lives(self):
        config = cluster(1)
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config):
            child = os.fork()
            if child == 0:
                signal.pause()
        try:
            with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config) as worker:
                worker.step(0)
        finally:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)

    def test_a_forked_child_keeps_neither_the_port_nor_the_connections_of_a_killed_worker(self):
        code = """if True:
            import os, sys, numpy
            from dpwa.adapters.numpy import DpwaNumpyAdapter
            worker = DpwaNumpyAdapter(numpy.ones(2, numpy.float32), "w1", sys.argv[1])
            worker.update_send()
            sys.stdin.readline()
            if os.fork() == 0:
                print("forked", flush=True)
                sys.stdin.read()
                os._exit(0)
            os.wait()"""
        ports = free_ports(2)
        command = [
            sys.executable,
            "-c",
            code,
            cluster(settings=DEFAULT + "bootstrap: none\n", ports=ports),
        ]
        with (
            socket.create_server(("127.0.0.1", ports[1])) as peer,
            subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
            ) as worker,
        ):
            peer.settimeout(60)
            with peer.accept()[0] as connection:
                worker.stdin.write(b"fork\n")
                worker.stdout.readline()
                worker.kill()
                worker.wait()
                socket.create_server(("127.0.0.1", ports[0])).close()
                connection.settimeout(60)
                while connection.recv(4096):
                    pass

    def test_a_logging_handler_may_use_the_worker(self):
        config = cluster(2)
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config) as worker:

            class Handler(logging.Handler):
                def emit(self, record):
                    worker.status()

            handler = Handler()
            logging.getLogger("dpwa").addHandler(handler)
            try:
                worker.step(0)
                self.assertEqual((0, ["w2"]), worker.final_merge(wait=0))
            finally:
                logging.getLogger("dpwa").removeHandler(handler)

    def test_the_sampler_works_with_data_loader_processes(self):
        data = torch.utils.data.TensorDataset(torch.arange(20.0))
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
            batches = torch.utils.data.DataLoader(data, batch_size=4, shuffle=True, num_workers=2)
            for _ in range(2):
                seen = []
                for (batch,) in batches:
                    seen += batch.tolist()
                    worker.step(0)
                self.assertEqual(list(range(20)), sorted(seen))

    def test_ctrl_c_ends_the_wait_for_a_host_name(self):
        interrupt = logging.Handler()
        interrupt.emit = lambda _: signal.raise_signal(signal.SIGINT)
        with self.assertLogs("dpwa", "WARNING") as logs, self.assertRaises(KeyboardInterrupt):
            logging.getLogger("dpwa").addHandler(interrupt)  # assertLogs removes it at its end
            DpwaPyTorchAdapter(
                nn.Linear(2, 2), "w1", cluster(1).replace("127.0.0.1", "nobody.invalid")
            )
        self.assertEqual("WaitingForOwnName", logs.records[0].event_name)

    def test_ctrl_c_ends_a_wait(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            config = cluster(
                settings="timeout_ms: 3600000\n", ports=[*free_ports(1), silent.getsockname()[1]]
            )
            worker = DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config)
            connections = []

            def interrupt():
                connections.append(silent.accept()[0])
                os.kill(os.getpid(), signal.SIGINT)

            threading.Thread(target=interrupt).start()
            with self.assertRaises(KeyboardInterrupt):
                worker.update_send()  # asks the peer for its model first
            connections[0].close()
            worker.close()

    @unittest.skipUnless(os.geteuid() == 0, "only root may make process namespaces")
    def test_the_scripts_sigterm_handler_runs_in_a_containers_first_process(self):
        code = f"""if True:
            import os, signal, torch, dpwa.adapters.pytorch as p
            signal.signal(signal.SIGTERM, lambda *_: os._exit(7 if os.getpid() == 1 else 1))
            worker = p.DpwaPyTorchAdapter(torch.nn.Linear(2, 2), "w1", {cluster(1)!r})
            os.kill(1, signal.SIGTERM)
            while True:
                worker.step(0)
            """
        container = [
            "unshare",
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
            sys.executable,
            "-c",
            code,
        ]
        self.assertEqual(7, subprocess.run(container, check=False).returncode)

    def test_a_program_that_does_not_close_its_worker_ends(self):
        code = f"import torch, dpwa.adapters.pytorch as p; w = p.DpwaPyTorchAdapter(torch.nn.Linear(2, 2), 'w1', {cluster(1)!r}); w.step(0)"
        self.assertEqual(0, subprocess.run([sys.executable, "-c", code], check=False).returncode)

    def test_a_loss_that_requires_grad_causes_no_warning(self):
        net = nn.Linear(2, 2)
        with warnings.catch_warnings(), DpwaPyTorchAdapter(net, "w1", cluster(1)) as worker:
            warnings.simplefilter("error")
            worker.step(net(torch.ones(2)).sum())


class Checkpoints(unittest.TestCase):
    def test_a_worker_resumes_from_its_state_dict(self):
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as saved:
            for _ in range(3):
                saved.step(0)
            state = saved.state_dict()
            clock = saved.status()["clock"]
            self.assertEqual(3, clock)
            saved.step(0)
            saved.load_state_dict(state)  # a roll-back
            self.assertEqual(4, saved.status()["clock"])
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as resumed:
            resumed.load_state_dict(state)
            self.assertEqual(clock, resumed.status()["clock"])
            self.assertEqual(state, resumed.state_dict())
        with (
            DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as other,
            self.assertRaises(ValueError),
        ):
            other.load_state_dict({"worker": state["worker"][:-1]})

    def test_saving_does_not_touch_the_model(self):
        with alone(nn.Linear(2, 2)) as worker:
            worker.step(0)
            with mock.patch.object(worker.core, "_load") as load:
                worker.state_dict()
            load.assert_not_called()

    def test_a_late_worker_copies_a_model(self):
        nets = convolutional(1), convolutional(2)
        join_late(*nets)
        self.assertTrue(torch.equal(nets[0][0].weight, nets[1][0].weight))


class Loading(unittest.TestCase):
    """Weights that the program loads are no step."""

    def setUp(self):
        self.net = nn.Sequential(
            nn.Linear(2, 2), nn.Linear(2, 2).requires_grad_(False), nn.BatchNorm1d(2, affine=False)
        )
        self.worker = alone(self.net)
        self.addCleanup(self.worker.close)

    def loads(self, action):
        """Returns how often an action tells the engine of a load."""
        with mock.patch.object(WorkerCore, "weights_loaded") as told:
            action()
        return told.call_count

    def test_a_pending_peer_update_is_not_added_to_loaded_weights(self):
        mine = filled(nn.Linear(2, 2), 1)
        theirs = filled(nn.Linear(2, 2), 3)
        with Pair(mine, theirs) as pair:
            pair.average(
                meanwhile=lambda: theirs.load_state_dict(filled(nn.Linear(2, 2), 50).state_dict())
            )
        self.assertEqual((2, 50), (mine.weight[0, 0], theirs.weight[0, 0]))

    def test_the_initial_weights_are_those_of_the_last_load_before_the_training(self):
        for loaded, warnings in (1, 0), (2, 1):
            mine = filled(nn.Linear(2, 2), 1)
            theirs = filled(nn.Linear(2, 2), 3)
            with self.assertLogs("dpwa", "DEBUG") as logs, Pair(mine, theirs) as pair:
                theirs.load_state_dict(filled(nn.Linear(2, 2), loaded).state_dict())
                filled(mine, 1.5)  # with step(), the first batch comes before the first call
                pair.w1.update_wait(0)
                pair.average()
            lines = map(line_of, logs.records)
            self.assertEqual(
                warnings,
                sum(line.startswith("DifferentInitialWeights:") and "w2" in line for line in lines),
            )

    def test_weights_loaded_protects_weights_that_were_overwritten_in_place(self):
        def load():
            theirs[:] = 50
            pair.w2.weights_loaded()

        mine = numpy.full(2, 1.0)
        theirs = numpy.full(2, 3.0)
        with Pair(mine, theirs, DpwaNumpyAdapter) as pair:
            pair.average(meanwhile=load)
        self.assertEqual((2, 50), (mine[0], theirs[0]))

    def test_loading_the_model_a_submodule_or_a_wrapper_is_reported_once(self):
        for module in self.net, self.net[0], nn.ModuleList([self.net]):
            self.assertEqual(1, self.loads(lambda: module.load_state_dict(module.state_dict())))

    def test_a_load_without_trainable_parameters_is_ignored(self):
        self.assertEqual(
            0, self.loads(lambda: self.net[1:].load_state_dict(self.net[1:].state_dict()))
        )
        self.assertEqual(0, self.loads(lambda: self.net.load_state_dict({}, strict=False)))

    def test_loading_a_scripted_model_is_detected(self):
        net = torch.jit.trace(nn.Linear(2, 2), torch.ones(2))
        with alone(net):
            self.assertEqual(1, self.loads(lambda: net.load_state_dict(net.state_dict())))

    def test_copies_of_the_model_are_not_watched_and_do_not_need_the_package(self):
        file = io.BytesIO()
        torch.save(self.net, file)
        self.assertNotIn(b"dpwa.adapters", file.getvalue())
        self.assertNotIn(b"dpwa._adapters", file.getvalue())
        for other in (
            copy.deepcopy(self.net),
            torch.load(io.BytesIO(file.getvalue()), weights_only=False),
        ):
            self.assertEqual(0, self.loads(lambda: other.load_state_dict(self.net.state_dict())))

    def test_a_forked_child_may_load(self):
        child = os.fork()
        if child == 0:
            try:
                self.net.load_state_dict(self.net.state_dict())
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(0, os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))

    def test_the_hooks_end_with_the_worker_and_do_not_keep_it_alive(self):
        self.worker.close()
        forgotten = weakref.ref(alone(self.net))
        gc.collect()
        self.assertIsNone(forgotten())
        self.assertFalse(
            any(
                module._load_state_dict_pre_hooks or module._load_state_dict_post_hooks
                for module in self.net.modules()
            )
        )


class Messages(unittest.TestCase):
    EVERY_LEVEL = ["debug", "info", "warning"]

    def printed(self, setup, **variables):
        """Returns the lines on standard error after a message of each level."""
        code = f"""if True:
            import logging
            from dpwa._native.log import LOGGER
            {setup}
            for level in {self.EVERY_LEVEL}:
                getattr(LOGGER, level)("%s!", level)
            """
        command = [sys.executable, "-c", code]
        environment = {**os.environ, **variables}
        run = subprocess.run(command, env=environment, check=True, capture_output=True, text=True)
        return run.stderr.splitlines()

    def test_messages_are_shown_by_default_and_are_ordinary_records_if_logging_is_configured(self):
        self.assertEqual(["dpwa: info!", "dpwa: warning: warning!"], self.printed(""))
        records = ["DEBUG:dpwa:debug!", "INFO:dpwa:info!", "WARNING:dpwa:warning!"]
        self.assertEqual(records[1:], self.printed("logging.basicConfig()"))
        self.assertEqual(records, self.printed("logging.basicConfig(level='DEBUG')"))
        quiet = "logging.getLogger('dpwa').setLevel('WARNING')"
        self.assertEqual(["dpwa: warning: warning!"], self.printed(quiet))

    def test_a_launcher_gets_every_message_unless_the_script_has_a_handler_for_dpwa(self):
        self.assertEqual(
            ["dpwa: debug: debug!", "dpwa: info!", "dpwa: warning: warning!"],
            self.printed("logging.basicConfig(level='ERROR')", DPWA_LOGS="dpwa-logs/"),
        )
        handler = "logging.getLogger('dpwa').addHandler(logging.StreamHandler())"
        self.assertEqual(["info!", "warning!"], self.printed(handler, DPWA_LOGS="dpwa-logs/"))

    def test_the_messages_of_the_engine_have_the_name_of_their_event(self):
        with self.assertLogs("dpwa", "DEBUG") as logs, Pair(nn.Linear(2, 2), nn.Linear(2, 2)):
            pass
        self.assertIn("Listening", [record.event_name for record in logs.records])


if __name__ == "__main__":
    unittest.main()
