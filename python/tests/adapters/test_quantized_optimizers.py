"""The optimizers of bitsandbytes and torchao.

Those of bitsandbytes need the package: bash tests/python.sh --qlora.
"""

import copy

import pytest
import torch
from torch import nn

import dpwa
from dpwa._native import abi
from dpwa._schedules.factor import StepRates
from tests.support.adapters import alone, train
from tests.support.logs import Warnings
from tests.support.skips import needs_bitsandbytes, needs_pytorch_2_6

pytestmark = pytest.mark.qlora


def create_net():
    """Both packages quantize the state of the weight, but not that of the smaller bias."""
    return nn.Linear(3, 2048)


def settings_during_ramp(optimizer):
    """Returns the kind of an optimizer, and its settings in 100 steps during which all factors
    change.
    """
    seen = []
    rates = StepRates([optimizer], is_scaled=True)
    optimizer.register_step_pre_hook(lambda *_: seen.append(dict(optimizer.param_groups[0])))
    for phase in torch.linspace(0, 1, 100).tolist():
        rates.scale(
            abi.Scale(
                learning_rate=1 + phase,
                weight_decay=1 + phase,
                workers=16,
                beta1_phase=phase,
                beta2_power=2,
            )
        )
        optimizer.step()
    return rates.kind, seen


def train_until_nan(net, optimizer):
    with Warnings() as lines, alone(net, optimizer=optimizer) as worker:
        for step in range(3):
            worker.step(train(net, optimizer, step))
        assert lines == []
        assert worker.step(train(net, optimizer, scale=torch.nan)).model_was_replaced
    assert [line.partition(":")[0] for line in lines] == ["ModelNotFinite"]


class QuantizedMoment(torch.Tensor):
    """Imitates torchao's OptimState8bit, which implements hardly any operator."""

    def __new__(cls, shape):
        moment = torch.Tensor._make_wrapper_subclass(cls, shape)
        moment.codes = torch.ones(shape, dtype=torch.uint8)
        moment.scale = torch.zeros(1)
        moment.qmap = torch.linspace(-1, 1, 256)
        return moment

    @classmethod
    def __torch_dispatch__(cls, operator, types, args=(), kwargs=None):
        raise NotImplementedError(operator)


class TorchaoAdam(torch.optim.Optimizer):
    """Imitates the settings and the state of torchao 0.19, which conda-forge does not have."""

    __module__ = "torchao.optim.adam"

    def __init__(self, parameters, is_adamw=True):
        super().__init__(parameters, {"lr": 0.001, "betas": (0.9, 0.999), "weight_decay": 0.1})
        self.param_groups[0]["lr"] = torch.tensor(0.001)
        self.is_adamw = is_adamw

    @torch.no_grad()
    def step(self):
        for weight in self.param_groups[0]["params"]:
            if weight.grad is not None:
                moment = self.state[weight].setdefault("exp_avg", QuantizedMoment(weight.shape))
                moment.scale += weight.grad.abs().max()
                weight -= 0.001 * weight.grad


@needs_pytorch_2_6
class TestTorchao:
    def test_a_nan_resets_the_moments_but_not_their_table(self):
        net = create_net()
        optimizer = TorchaoAdam(net.parameters())
        train_until_nan(net, optimizer)
        moment = optimizer.state[net.weight]["exp_avg"]
        assert (moment.codes.max(), moment.scale, moment.qmap[0]) == (0, 0, -1)

    @pytest.mark.parametrize(("is_adamw", "decay"), [(True, 0.2), (False, 0.1)])
    def test_it_is_scaled_as_adam_with_few_floats_for_which_it_would_compile_again(
        self, is_adamw, decay
    ):
        kind, seen = settings_during_ramp(TorchaoAdam(create_net().parameters(), is_adamw))
        assert kind == abi.ADAM
        torch.testing.assert_close(seen[-1]["lr"], torch.tensor(0.002))
        assert float(seen[-1]["weight_decay"]) == pytest.approx(decay, abs=5e-8)
        assert {torch.is_tensor(group["weight_decay"]) for group in seen} == {is_adamw}
        assert {group["betas"] for group in seen} == {
            (beta1, 0.999**2) for beta1 in (0.9, 0.8, 0.7, 0.6, 0.5)
        }

    def test_a_replacement_takes_a_lowered_learning_rate_as_a_tensor(self):
        net = create_net()
        lowered = TorchaoAdam(net.parameters())
        with dpwa.Training(net, lowered, 10) as training:
            lowered.param_groups[0]["lr"].fill_(0.0001)
            state = training.core.schedules.changed_state()
        new = TorchaoAdam(net.parameters())
        with dpwa.Training(net, new, 10) as training:
            training.core.schedules.copy(state)
        torch.testing.assert_close(new.param_groups[0]["lr"], torch.tensor(0.0001))

    def test_offloading_is_refused_before_the_first_step(self):
        class CPUOffloadOptimizer(torch.optim.Optimizer):
            def __init__(self):
                pass  # like the real one, it does not initialize its base class

        with pytest.raises(TypeError, match=r"CPUOffloadOptimizer.*AdamW8bit"):
            dpwa.Training(create_net(), CPUOffloadOptimizer(), 10)


def bitsandbytes_optimizer(name, net, **options):
    """Returns the real optimizer.

    Only its kernel, which needs a GPU, is replaced by one that changes all state except the tables.
    """
    import bitsandbytes

    def update_step(group, weight, *_):
        state = optimizer.state[weight]
        state["step"] += 1
        for key in state.keys() - {"step", "qmap1", "qmap2"}:
            state[key] += weight.grad.abs().max() if state[key].is_floating_point() else 1
        weight -= group["lr"] * weight.grad

    optimizer = getattr(bitsandbytes.optim, name)(
        net.parameters(), lr=0.001, weight_decay=0.1, **options
    )
    optimizer.update_step = update_step
    return optimizer


@needs_bitsandbytes
class TestBitsandbytes:
    @pytest.mark.parametrize(
        ("name", "options"),
        [
            ("AdamW8bit", {}),
            ("AdamW32bit", {}),
            ("PagedAdamW8bit", {}),
            ("Lion8bit", {}),
            ("AdEMAMix8bit", {}),
            ("RMSprop8bit", {}),
            ("LAMB", {}),
            ("Adam8bit", {"block_wise": False, "percentile_clipping": 5}),
        ],
    )
    def test_a_nan_resets_the_state_to_that_of_a_new_optimizer(self, name, options):
        net = create_net()
        optimizer = bitsandbytes_optimizer(name, net, **options)
        train_until_nan(net, optimizer)
        new = bitsandbytes_optimizer(name, net, **options)
        for index, weight in enumerate(net.parameters()):
            new.init_state(new.param_groups[0], weight, 0, index)
            torch.testing.assert_close(optimizer.state[weight], new.state[weight], rtol=0, atol=0)

    @pytest.mark.parametrize(
        ("name", "options", "expected"),
        [
            ("PagedAdamW8bit", {}, (abi.ADAM, 0.2)),
            ("Adam32bit", {}, (abi.ADAM, 0.2)),
            ("Lion8bit", {}, (abi.ADAPTIVE, 0.2)),
            ("AdEMAMix8bit", {}, (abi.ADAPTIVE, 0.2)),
            ("RMSprop8bit", {}, (abi.ADAPTIVE, 0.1)),
            ("SGD8bit", {"momentum": 0.9}, (abi.SGD, 0.1)),
            ("LARS", {"momentum": 0.9}, (abi.SGD, 0.1)),
        ],
    )
    def test_each_algorithm_is_scaled_as_its_kind(self, name, options, expected):
        kind, seen = settings_during_ramp(bitsandbytes_optimizer(name, create_net(), **options))
        assert (kind, seen[-1]["weight_decay"]) == expected

    def test_a_checkpoint_resumes_the_run_unless_it_is_loaded_too_late(self):
        net = create_net()
        optimizer = bitsandbytes_optimizer("AdamW8bit", net)
        with dpwa.Training(net, optimizer, 10):
            for step in range(3):
                train(net, optimizer, step)
            saved = copy.deepcopy(optimizer.state_dict())

        optimizer = bitsandbytes_optimizer("AdamW8bit", net)
        with dpwa.Training(net, optimizer, 10) as training:
            optimizer.load_state_dict(saved)
            train(net, optimizer)
            assert training.clock == 4

        optimizer = bitsandbytes_optimizer("AdamW8bit", net)
        with dpwa.Training(net, optimizer, 10) as training:
            training.begin()
            optimizer.load_state_dict(saved)
            with pytest.raises(RuntimeError, match="already started"):
                train(net, optimizer)

    @pytest.mark.parametrize("storage", [torch.uint8, torch.bfloat16])
    def test_packed_weights_are_not_averaged(self, storage):
        from bitsandbytes.nn import Linear4bit

        net = Linear4bit(64, 64, quant_type="nf4", quant_storage=storage).to("cpu")
        with alone(net, include_frozen=True) as worker:
            worker.step(0)
            assert worker.status()["elements"] == net.bias.numel()
