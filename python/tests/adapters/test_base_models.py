"""A worker with another base model is refused, but not one with another dtype or quantization."""

import pytest
import torch
from torch import nn

import dpwa
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.clusters import DEFAULT, cluster
from tests.support.skips import needs_bitsandbytes

FAR_AHEAD = 200


def model(seed, convert=lambda base: base):
    """Has no frozen matrix but the one that is converted, so only that can tell bases apart."""
    torch.manual_seed(seed)
    base = nn.Linear(128, 128, bias=False).requires_grad_(False)
    nn.init.normal_(base.weight)
    return nn.ModuleDict({"base": convert(base), "head": nn.Linear(128, 1)})


def in_4_bits(kind):
    def convert(base):
        from bitsandbytes.nn import Linear4bit

        layer = Linear4bit(128, 128, bias=False, quant_type=kind)
        layer.load_state_dict(base.state_dict())
        return layer.to("cpu")

    return convert


def in_8_bits(base):
    from bitsandbytes.nn import Linear8bitLt

    layer = Linear8bitLt(128, 128, bias=False, has_fp16_weights=False)
    layer.load_state_dict(base.state_dict())
    return layer.to("cpu")


def is_admitted(first, second):
    config = cluster(settings=DEFAULT)
    with DpwaPyTorchAdapter(first, "w1", config) as running:
        for _ in range(FAR_AHEAD):
            running.step(0)
        with DpwaPyTorchAdapter(second, "w2", config) as late:
            try:
                late.update_send()
            except dpwa.ConfigurationError as error:
                return str(error)
    return True


def assert_only_other_base_is_refused(first, second):
    assert is_admitted(model(1, first), model(1, second)) is True
    assert "its frozen weights (base.weight)" in is_admitted(model(1, first), model(2, second))


@pytest.mark.parametrize("dtype", ["float32", "bfloat16", "float8_e4m3fn"])
def test_the_adapter_compares_the_base_in_any_dtype(dtype):
    if not hasattr(torch, dtype):
        pytest.skip(f"needs {dtype}")
    assert_only_other_base_is_refused(
        lambda base: base, lambda base: base.to(getattr(torch, dtype))
    )


@pytest.mark.parametrize("tuned", [range(215, 225), range(1, 225, 7)], ids=["top", "queries"])
def test_a_base_of_which_only_some_layers_are_fine_tuned_is_refused(tuned):
    def deep(changed):
        torch.manual_seed(0)
        base = nn.Sequential(*(nn.Linear(16, 16) for _ in range(225))).requires_grad_(False)
        for index in changed:
            base[index].weight.mul_(1.1)
        return nn.ModuleDict({"base": base, "head": nn.Linear(16, 1)})

    assert "its frozen weights" in is_admitted(deep([]), deep(tuned))


@pytest.mark.qlora
@needs_bitsandbytes
@pytest.mark.parametrize(
    "first",
    [in_4_bits("nf4"), in_4_bits("fp4"), in_8_bits, lambda base: base.bfloat16()],
    ids=["nf4", "fp4", "int8", "bfloat16"],
)
def test_the_base_of_qlora_is_compared_by_its_dequantized_values(first):
    assert_only_other_base_is_refused(first, in_4_bits("nf4"))
