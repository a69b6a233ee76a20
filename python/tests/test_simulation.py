"""dpwa.simulate, and what the methods do with stragglers, slow links and outages.

All of it runs in virtual time.
"""

import math
import random
import signal

import numpy
import pytest
import torch
from torch import nn

import dpwa
from tests.support.devices import DEVICE
from tests.support.quadratic import quadratic, square

METHODS = ["auto", "ad-psgd", "sparse", "gosgd", "dpwa", "all-reduce", "alone"]


def classifier(worker, dtype=torch.float32):
    net = nn.Sequential(nn.Linear(4, 16), nn.BatchNorm1d(16), nn.Dropout(0.1), nn.Linear(16, 2)).to(
        DEVICE, dtype
    )
    net[0].weight = nn.Parameter(net[0].weight.detach().t().contiguous().t())
    optimizer = torch.optim.AdamW(net.parameters())

    def step():
        optimizer.param_groups[0]["lr"] = 0.02 * (1 - worker.progress)
        optimizer.zero_grad()
        (loss := loss_of(net, torch.randn(16, 4))).backward()
        optimizer.step()
        return loss

    return net, step


def loss_of(net, inputs=None):
    inputs = torch.arange(400.0).view(100, 4).sin() if inputs is None else inputs
    return nn.functional.cross_entropy(
        net(inputs.to(net[0].bias)).float(), (inputs.sum(1) > 0).long().to(DEVICE)
    )


def unfreezing(net):
    net.weight.requires_grad_(False)
    return net, lambda: net.weight.requires_grad_().sum()


class TestCurves:
    def test_every_method_starts_from_the_same_weights_and_ends_with_one_model(self):
        curves = dpwa.simulate(quadratic, METHODS, duration=10, points=10, evaluate=square)

        assert list(curves) == METHODS
        for name, curve in curves.items():
            assert curve.time == list(range(11))
            assert curve.steps[0] == 0
            assert curve.evaluation[0] == 1
            assert curve.consensus_distance[0] == 0
            assert curve.merged.consensus_distance == 0
            assert curve.merged.evaluation == square(curve.model)
            if name != "alone":
                # Sparse gossip adds up the noise that it has published, and the merge averages only
                # the rest.
                bound = 0.85 if name in ("sparse", "auto") else 0.7
                assert curve.merged.evaluation < bound * curves["alone"].merged.evaluation, name

    def test_the_same_seed_gives_the_same_curves_and_the_script_keeps_its_random_numbers(self):
        def run(seed):
            curves = dpwa.simulate(
                classifier,
                ["sparse", "ad-psgd"],
                duration=4,
                bandwidth=0.1,
                outages=[(1, 1, 2)],
                seed=seed,
                evaluate=loss_of,
            )
            return curves, [curve.model[0].weight.tolist() for curve in curves.values()]

        def states():
            return (
                random.getstate(),
                numpy.random.get_state()[1].tolist(),
                torch.get_rng_state().tolist(),
            )

        before = states()
        first = run(1)
        assert states() == before
        torch.manual_seed(99)
        assert run(1) == first
        assert run(2) != first

    def test_an_evaluation_that_draws_random_numbers_does_not_change_the_training(self):
        few, many = (
            dpwa.simulate(
                quadratic,
                ["sparse"],
                duration=2,
                points=points,
                evaluate=lambda _: numpy.random.rand(),
            )["sparse"]
            for points in (1, 5)
        )

        assert many.model.tolist() == few.model.tolist()

    @pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16])
    def test_modules_of_any_dtype_learn_and_average_their_statistics(self, dtype):
        nets = []

        def create(worker):
            nets.append(classifier(worker, dtype))
            return nets[-1]

        curves = dpwa.simulate(create, ["sparse"], workers=2, duration=10, evaluate=loss_of)
        curve = curves["sparse"]

        assert curve.merged.evaluation < curve.evaluation[0] / 2
        first, second = (
            [net[1].running_var.tolist(), net[0].weight.tolist(), net.training] for net, _ in nets
        )
        assert first == second

    def test_frozen_weights_are_equal_in_all_workers(self):
        nets = []
        dpwa.simulate(
            lambda _: (
                nets.append(nn.Sequential(nn.Linear(2, 2).requires_grad_(False), nn.Linear(2, 2)))
                or nets[-1],
                float,
            ),
            ["sparse", "alone"],
            duration=1,
            outages=[(1, 0, 0.5)],
        )

        assert [net[0].weight.tolist() for net in nets] == [nets[0][0].weight.tolist()] * 6


class TestMachines:
    @pytest.mark.parametrize("method", ["sparse", "ad-psgd"])
    def test_workers_on_gpus_take_another_path_to_about_the_same_loss(self, method):
        on_cpus, on_gpus = (
            dpwa.simulate(classifier, [method], duration=10, evaluate=loss_of, gpu=gpu)[method]
            for gpu in (False, True)
        )
        assert on_gpus.merged.evaluation != on_cpus.merged.evaluation
        assert on_gpus.merged.evaluation < on_gpus.evaluation[0] / 3

    def test_a_straggler_slows_only_an_all_reduce_down(self):
        curves = dpwa.simulate(
            quadratic, ["sparse", "all-reduce", "alone"], duration=20, speeds=[0.25], latency=0
        )

        numpy.testing.assert_allclose(
            [curve.steps[-1] for curve in curves.values()], [650, 200, 200], rtol=0.03
        )

    def test_the_bandwidth_limits_the_bytes_and_not_the_steps(self):
        curve, unlimited = (
            dpwa.simulate(quadratic, ["gosgd"], duration=30, bandwidth=bandwidth)["gosgd"]
            for bandwidth in (0.2, None)
        )

        assert 0 < curve.bytes_sent[-1] <= 4 * 30 * 25_000 < unlimited.bytes_sent[-1]
        assert curve.steps[-1] > 1180

    @pytest.mark.parametrize("method", ["sparse", "ad-psgd", "all-reduce"])
    def test_a_worker_takes_no_step_in_its_outage_and_returns_with_the_model_of_its_peers(
        self, method
    ):
        steps = []

        def create(worker):
            weights, step = quadratic(worker)
            return (
                weights,
                lambda: (
                    steps.append((worker.rank, 60 * worker.progress, square(weights))) or step()
                ),
            )

        dpwa.simulate(create, [method], workers=3, outages=[(0, 0, 30), (1, 40, None)])

        _, joined, loss = next(step for step in steps if step[0] == 0)
        assert 30 < joined < 32, (method, joined, loss)
        assert loss < 0.1, (method, joined, loss)
        assert max(time for rank, time, _ in steps if rank == 1) == pytest.approx(40, abs=0.2)

    def test_a_worker_that_wakes_up_does_not_set_the_model_back(self):
        def create(_):
            weights = numpy.zeros(100, numpy.float32)
            return weights, lambda: numpy.add(weights, 0.01, out=weights)[0]

        # Alone, a worker gets to 3. Averaging with the sleeper would leave half of that, and an
        # all-reduce waits for it.
        curves = dpwa.simulate(
            create, ["ad-psgd", "sparse", "all-reduce"], workers=2, duration=30, pauses=[(1, 1, 28)]
        )
        numpy.testing.assert_allclose(
            [curve.model[0] for curve in curves.values()], [3, 3, 0.3], rtol=0.1
        )

    def test_the_configuration_applies_to_the_gossip_methods(self):
        usual, rare = (
            dpwa.simulate(quadratic, ["ad-psgd"], duration=10, config=config)["ad-psgd"]
            for config in (None, "exchange_every: 10")
        )

        assert rare.bytes_sent[-1] < usual.bytes_sent[-1] / 4


class TestMistakes:
    @pytest.mark.parametrize(
        ("error", "text", "options"),
        [
            (ValueError, "Unknown method 'ddp'", dict(methods=["sparse", "ddp"])),
            (ValueError, "Two methods", dict(methods=["sparse", "sparse"])),
            (ValueError, "must be positive", dict(duration=math.nan)),
            (ValueError, "number of workers", dict(workers=0)),
            (ValueError, "speeds", dict(speeds=[1] * 5)),
            (ValueError, "All workers are down", dict(workers=1, outages=[(0, 1, 2)])),
            (
                ValueError,
                "All workers are down",
                dict(workers=2, outages=[(0, 0, 30), (1, 30, None)]),
            ),
            (dpwa.ConfigurationError, "no_such_key", dict(config="no_such_key: 1")),
            (TypeError, "must return a model", dict(create_worker=lambda _: nn.Linear(1, 1))),
            (
                ValueError,
                "share their weights",
                dict(create_worker=lambda _, net=nn.Linear(1, 1): (net, float)),  # noqa: B008
            ),
            (
                ValueError,
                "'weight' is trained",
                dict(create_worker=lambda _: unfreezing(nn.Linear(1, 1))),
            ),
            (TypeError, "list in rank order", dict(speeds={1: 0.5})),
            (
                ValueError,
                "differs",
                dict(create_worker=lambda worker: (nn.Linear(1, 1 + worker.rank), float)),
            ),
        ],
    )
    def test_invalid_arguments_are_rejected(self, error, text, options):
        with pytest.raises(error, match=text):
            dpwa.simulate(**{"create_worker": quadratic, "methods": ["sparse"], **options})

    @pytest.mark.parametrize(
        ("error", "fail"),
        [
            (ZeroDivisionError, lambda: 1 / 0),
            (KeyboardInterrupt, lambda: signal.raise_signal(signal.SIGINT)),
        ],
    )
    def test_an_exception_or_an_interrupt_in_a_step_ends_the_simulation_at_once(
        self, exit_stack, error, fail
    ):
        exit_stack.callback(
            signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler)
        )
        steps = []
        with pytest.raises(error):
            dpwa.simulate(lambda _: (numpy.zeros(3), lambda: steps.append(1) or fail()), ["sparse"])
        assert steps == [1]
