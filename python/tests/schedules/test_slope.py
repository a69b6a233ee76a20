"""The learning rate that follows the slope of the loss, and the weights of workers' own data."""

import itertools
import logging
import math
import re
import statistics

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._native import abi
from dpwa._schedules.factor import StepRates
from dpwa._schedules.slope import SAMPLE_SIZE, SlopeProbe
from tests.support.devices import DEVICE, GPU
from tests.support.skips import needs_pytorch_2_6, needs_simulated_gpu
from tests.support.waiting import TIMEOUT


def slope_after(optimizer, move):
    """Returns the slope of the step that tests a change of the weights."""
    probe = SlopeProbe(optimizer)
    probe.measure()
    with torch.no_grad():
        move()
    for _ in range(abi.SLOPE_LAG + 1):
        probe.measure()
    return probe.take().value


def with_gradient(values, gradient=1.0):
    parameter = nn.Parameter(values)
    parameter.grad = torch.full_like(parameter, gradient)
    return parameter


class TestProbe:
    @pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16, torch.float64])
    def test_the_slope_is_the_gradient_times_the_displacement_in_any_dtype(self, dtype):
        first = with_gradient(torch.zeros(3, dtype=dtype), 2)
        second = with_gradient(torch.zeros(2, 2), -1)
        optimizer = torch.optim.Adam([{"params": [first]}, {"params": [second]}])
        slope = slope_after(optimizer, lambda: (first.sub_(1), second.add_(0.5)))
        assert slope == -8

    def test_a_large_model_is_sampled_and_each_weight_meets_its_own_gradient(self):
        weight = nn.Parameter(torch.zeros(128, 128, 8, 8).to(memory_format=torch.channels_last))
        weight.grad = torch.randn_like(weight).sign()
        slope = slope_after(torch.optim.Adam([weight]), lambda: weight.sub_(weight.grad))
        assert slope == -math.ceil(weight.numel() / 17)
        assert -slope <= SAMPLE_SIZE

    def test_frozen_weights_and_missing_or_sparse_gradients_add_nothing(self):
        weights = [with_gradient(torch.zeros(2)) for _ in range(4)]
        weights[1].requires_grad = False
        weights[2].grad = None
        weights[3].grad = weights[3].grad.to_sparse()
        slope = slope_after(torch.optim.Adam(weights), lambda: [one.sub_(1) for one in weights])
        assert slope == -2

    def test_there_is_no_slope_after_an_overflow_or_across_a_change_of_the_model(self):
        weight = with_gradient(torch.zeros(2))
        optimizer = torch.optim.Adam([weight])
        group = {"params": [with_gradient(torch.zeros(1))]}
        assert math.isnan(slope_after(optimizer, lambda: optimizer.add_param_group(group)))

        optimizer.found_inf = torch.ones(())  # as a GradScaler sets it for a fused optimizer
        assert math.isnan(slope_after(optimizer, lambda: weight.sub_(1)))

    def test_a_tensor_that_cannot_be_read_ends_the_measurement_and_not_the_training(self, caplog):
        optimizer = torch.optim.Adam([nn.Parameter(torch.zeros(1).expand(8))])
        probe = SlopeProbe(optimizer)
        with caplog.at_level(logging.WARNING, "dpwa"):
            probe.measure()
        assert caplog.records
        assert not probe.take().is_measured

    @pytest.mark.gpu_gate
    @needs_simulated_gpu
    def test_the_slope_comes_from_a_gpu_a_step_late_so_that_the_host_does_not_wait(self):
        weight = with_gradient(torch.zeros(2, device=DEVICE))
        probe = SlopeProbe(torch.optim.Adam([weight]))
        slopes = []
        for step in range(abi.SLOPE_LAG + 4):
            torch.cuda.synchronize()
            waits = GPU.counters()["waits"]
            GPU.work(0.02)
            weight.data.sub_(step)
            probe.measure()
            slopes.append(probe.take().value)
            assert GPU.counters()["waits"] == waits
        assert str(slopes[-4:]) == "[nan, nan, -2.0, -4.0]"
        GPU.assert_no_races()


@needs_pytorch_2_6
class TestSteps:
    @pytest.mark.parametrize("has_closure", [False, True])
    def test_a_rise_of_any_group_drops_the_boost_in_that_very_step(self, has_closure):
        weights = [with_gradient(torch.zeros(1)) for _ in range(2)]
        optimizer = torch.optim.AdamW([{"params": [one]} for one in weights], 1, weight_decay=1)
        rates = StepRates([optimizer], is_scaled=True, measures_slope=True)
        group = optimizer.param_groups[0]
        seen = []
        for second_rate in 1, 0.5, 0.6, 0.6:
            rates.scale(abi.Scale(learning_rate=6, weight_decay=0.1, boost=3, needs_slope=1))
            optimizer.param_groups[1]["lr"] = second_rate
            weights[0].data.zero_()
            optimizer.step(*[lambda: None] * has_closure)
            seen.append((round(-weights[0].item()), rates.take_slope().has_schedule_risen))
        assert seen[1:] == [(6, False), (2, True), (6, False)]
        assert (group["lr"], group["weight_decay"]) == (1, 1)

    def test_the_gradient_of_a_closure_is_read_when_that_has_run(self):
        weight = nn.Parameter(torch.zeros(1))
        optimizer = torch.optim.Adam([weight], 1)
        rates = StepRates([optimizer], is_scaled=True, measures_slope=True)
        rates.scale(abi.Scale(learning_rate=1, weight_decay=1, boost=1, needs_slope=1))
        for gradient in [1.0] * (abi.SLOPE_LAG + 1) + [-5.0]:
            optimizer.step(lambda value=gradient: setattr(weight, "grad", torch.tensor([value])))
        assert rates.take_slope().value == pytest.approx(5, abs=5e-5)

    @pytest.mark.slow
    def test_a_compiled_step_with_a_closure_keeps_the_rate_of_the_script(self):
        optimizer = torch.optim.Adam([with_gradient(torch.zeros(1))], torch.tensor(0.5))
        rates = StepRates([optimizer], is_scaled=True, measures_slope=True)
        rates.scale(abi.Scale(learning_rate=2, weight_decay=1, boost=1, needs_slope=1))
        step = torch.compile(optimizer.step, backend="eager")
        for _ in range(3):
            step(lambda: None)
        assert optimizer.param_groups[0]["lr"] == 0.5

    def test_several_optimizers_are_not_measured(self):
        optimizers = [torch.optim.Adam([nn.Parameter(torch.zeros(1))]) for _ in range(2)]
        rates = StepRates(optimizers, is_scaled=True, measures_slope=True)
        assert not rates.take_slope().is_measured


def regress(rate, method, steps, config=None, repeats=1):
    """Returns the final loss of a noisy regression, and the median factor after the ramp."""
    factors = []

    def draw(samples, noise):
        inputs = torch.randn(samples, 64)
        return inputs, inputs[:, :16] + noise * torch.randn(samples, 16)

    def loss_of(net, inputs, targets):
        return (net(inputs) - targets).square().mean()

    def create_worker(worker):
        net = nn.Linear(64, 16)
        optimizer = torch.optim.AdamW(net.parameters())
        worker.scale_lr(optimizer)

        batches = (batch for _ in itertools.count() for batch in repeats * [draw(32, noise=0.3)])

        def step():
            optimizer.param_groups[0]["lr"] = rate * (1 - worker.progress)
            optimizer.zero_grad()
            loss_of(net, *next(batches)).backward()
            optimizer.step()
            if worker.progress > 0.2:
                factors.append(worker.lr_factor)

        return net, step

    curves = dpwa.simulate(
        create_worker,
        method,
        duration=steps,
        step_time=1,
        points=1,
        evaluate=lambda net: loss_of(net, *draw(4096, noise=0)),
        config=config,
    )
    return curves[method].merged.evaluation, statistics.median(factors)


@needs_pytorch_2_6
class TestLearning:
    def test_a_cautious_rate_learns_as_much_on_four_workers_as_in_one_process(self):
        alone, _ = regress(1e-3, "alone", steps=400)
        with_formula, _ = regress(1e-3, "sparse", steps=100, config="lr_factor: 2")
        with_slope, factor = regress(1e-3, "sparse", steps=100)
        assert with_slope < alone
        assert with_formula > alone
        assert factor > 4

    def test_a_very_high_rate_keeps_the_formula(self):
        _, factor = regress(0.05, "sparse", steps=100)
        assert factor == 2

    @pytest.mark.parametrize("repeats", [1, 4])
    def test_a_high_rate_keeps_the_formula_also_if_batches_are_repeated(self, repeats):
        _, factor = regress(0.01, "sparse", steps=200, repeats=repeats)
        assert factor == 2

    def test_a_small_site_counts_by_its_samples_in_the_simulator(self):
        def create_worker(worker):
            size, target = [(1900, 0), (100, 1)][worker.rank]
            net = nn.ParameterList([torch.full((64,), 0.25)])
            optimizer = torch.optim.SGD(net.parameters(), 0.02)
            worker.scale_lr(optimizer, own_data_size=size)

            def step():
                net[0].grad = net[0].detach() - target
                optimizer.step()

            return net, step

        curves = dpwa.simulate(create_worker, "ad-psgd", workers=2, duration=400, step_time=1)
        assert curves["ad-psgd"].model[0].mean().item() == pytest.approx(0.05, abs=0.02)


def descend(me, options):
    """Trains in lockstep on a loss that always falls. Returns the factors, and the summary."""
    net = nn.ParameterList([torch.zeros(64)])
    optimizer = options.pop("optimizer")(net.parameters(), 1e-3)
    loader = dpwa.join(net, optimizer, DataLoader(range(options.pop("size"))), **options)
    factors = []
    optimizer.register_step_pre_hook(lambda *_: factors.append(optimizer.param_groups[0]["lr"]))
    me.barrier.wait(TIMEOUT)
    for _ in loader:
        net[0].grad = torch.ones(64)
        optimizer.step()
        if len(factors) <= 60:
            me.barrier.wait(TIMEOUT)
    summary = loader.finish().summary
    return [round(1000 * factor, 3) for factor in factors], str(summary)


@needs_pytorch_2_6
class TestWorkers:
    @pytest.fixture
    def method(self):
        return "sparse"

    def test_a_loop_raises_the_factor_to_its_limit_and_the_summary_says_so(self, workspace):
        options = dict(optimizer=torch.optim.Adam, size=200, epochs=1)
        for factors, summary in workspace.team(2).run(descend, options):
            assert max(factors) == 2.5
            assert re.search(r"learning rate × [12]\.\d on average", summary)

    def test_own_data_are_weighted_also_if_the_length_is_in_steps(self, workspace):
        options = dict(optimizer=torch.optim.SGD, steps=80, divide_data=False)
        sites = dict(options, size=9900), dict(options, size=100)
        (large, _), (small, _) = workspace.team(2).run_each(descend, *sites)
        assert large[59] > 10 * small[59]
