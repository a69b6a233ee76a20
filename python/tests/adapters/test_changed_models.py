"""A model that changes after its adapter was made never ends the training, and a warning names
once what is not averaged.
"""

import re

import pytest
import torch
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import Pair, alone, filled
from tests.support.clusters import cluster, free_ports
from tests.support.logs import Warnings
from tests.support.skips import needs_fsdp2

pytestmark = pytest.mark.usefixtures("device")


def body_and_head(value):
    return filled(nn.ModuleDict({"body": nn.Linear(2, 2), "head": nn.Linear(2, 2)}), value)


@pytest.fixture
def mine(device):
    return body_and_head(1.0)


@pytest.fixture
def theirs(device):
    return body_and_head(3.0)


CHANGES_OF_A_LAYER = {
    "data": lambda layer: layer.weight.data.add_(1),
    "load": lambda layer: layer.load_state_dict({"weight": layer.weight + 1}, False),
}


@pytest.fixture
def check_change(mine, theirs):
    def check_change(change, expected, **options):
        """Averages before and after the change, and expects one warning with a text, or none."""
        with Warnings() as lines, Pair(mine, theirs, **options) as pair:
            pair.average()
            change(mine)
            pair.average()
            pair.merge()
        assert theirs["body"].weight.tolist() == mine["body"].weight.tolist()
        assert len(lines) == (1 if expected else 0), lines
        assert expected in "".join(lines)

    return check_change


def test_an_added_layer_is_reported(check_change):
    check_change(
        lambda net: net.update({"extra": nn.Linear(2, 2)}), "extra.weight (new), extra.bias (new)"
    )


def test_an_excluded_new_layer_is_not_reported(check_change):
    check_change(lambda net: net.update({"hidden": nn.Linear(2, 2)}), "", exclude=["h*"])


def test_a_removed_layer_is_reported(check_change):
    check_change(lambda net: net.pop("head"), "head.weight (removed), head.bias (removed)")


def test_a_resized_layer_is_reported(check_change):
    check_change(
        lambda net: net.update({"head": nn.Linear(2, 5)}),
        "head.weight (shape changed), head.bias (shape changed)",
    )


def test_a_replaced_layer_is_averaged(check_change, theirs, mine):
    check_change(lambda net: net.update({"head": nn.Linear(2, 2)}), "")
    assert theirs["head"].weight.tolist() == mine["head"].weight.tolist()


def test_tying_weights_causes_no_warning(check_change):
    check_change(lambda net: setattr(net["head"], "weight", net["body"].weight), "")


def test_changing_the_dtype_causes_no_warning(check_change, mine):
    check_change(lambda net: net.bfloat16(), "")
    assert mine["head"].weight.dtype == torch.bfloat16


def test_unfrozen_layers_are_reported(mine, theirs, check_change):
    for net in (mine, theirs):
        net["head"].requires_grad_(False)
    check_change(
        lambda net: net.requires_grad_(True), "head.weight, head.bias. Pass include_frozen=True"
    )


@pytest.mark.parametrize("change", CHANGES_OF_A_LAYER.values(), ids=list(CHANGES_OF_A_LAYER))
@pytest.mark.parametrize("first", [1, 37])
def test_frozen_parameters_that_change_get_one_warning(mine, change, first):
    head = mine["head"].requires_grad_(False)
    with Warnings() as lines, alone(mine) as worker:
        for step in range(40):
            if step >= first:
                change(head)
            worker.step(0)
        assert len(lines) == (1 if first == 1 else 0)
        worker.final_merge()
        assert len(lines) == 1
        assert re.search(
            r"^FrozenParametersChange: .*: head.weight\. .* include_frozen=True", lines[0]
        )


def test_loading_or_converting_frozen_parameters_is_not_a_change(mine, theirs):
    mine["head"].requires_grad_(False)
    with Warnings() as lines, alone(mine) as worker:
        filled(mine, 0.1)
        worker.step(0)
        mine.load_state_dict(filled(theirs, 0.3).state_dict())
        worker.step(0)
        mine.bfloat16()
        worker.final_merge()
    assert lines == []


@needs_fsdp2
def test_sharded_parameters_are_rejected_or_reported(check_change):
    from torch.distributed.fsdp import fully_shard

    torch.distributed.init_process_group(
        "gloo", init_method=f"tcp://127.0.0.1:{free_ports(1)[0]}", rank=0, world_size=1
    )
    try:
        mesh = torch.distributed.device_mesh.init_device_mesh("cpu", (1,))
        sharded = fully_shard(nn.Linear(2, 2), mesh=mesh)
        with pytest.raises(
            ValueError, match=r"'weight' is sharded .* each worker needs the whole model"
        ):
            DpwaPyTorchAdapter(sharded, "w1", cluster(1))
        check_change(
            lambda net: fully_shard(net["head"], mesh=mesh),
            "are sharded and cannot be averaged: head.weight, head.bias",
        )
    finally:
        torch.distributed.destroy_process_group()
