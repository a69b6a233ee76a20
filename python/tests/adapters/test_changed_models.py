"""A program may change its model after the adapter was made, unless values then change that are not
averaged.
"""

import os
import re

import pytest
import torch
from torch import nn
from torch.nn.utils import prune

from dpwa import ConfigurationError
from dpwa._adapters.core import SCAN_EVERY
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.adapters import Pair, alone, filled
from tests.support.clusters import DEFAULT, cluster, free_ports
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

HARMLESS_CHANGES = {
    "an unused layer": lambda net: net.update({"extra": nn.Linear(2, 2)}),
    "a removed layer": lambda net: net.pop("head"),
    "tied weights": lambda net: setattr(net["head"], "weight", net["body"].weight),
    "another dtype": lambda net: net.bfloat16(),
}


def with_absent_peer(net, **options):
    return DpwaPyTorchAdapter(net, "w1", cluster(2, DEFAULT + "bootstrap: none\n"), **options)


@pytest.fixture
def check_change(mine, theirs):
    def check_change(change):
        """Averages before and after the change, and expects no warning."""
        with Warnings() as lines, Pair(mine, theirs) as pair:
            pair.average()
            change(mine)
            pair.average()
            pair.merge()
        assert theirs["body"].weight.tolist() == mine["body"].weight.tolist()
        assert lines == []

    return check_change


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("change", HARMLESS_CHANGES.values(), ids=list(HARMLESS_CHANGES))
def test_the_rest_is_averaged_after_a_harmless_change(check_change, change):
    check_change(change)


def test_a_replaced_layer_is_averaged(check_change, theirs, mine):
    check_change(lambda net: net.update({"head": nn.Linear(2, 2)}))
    assert theirs["head"].weight.tolist() == mine["head"].weight.tolist()


@pytest.mark.parametrize(("name", "size"), [("extra", 2), ("head", 5)], ids=["added", "resized"])
def test_a_later_layer_that_is_trained_ends_the_training(mine, name, size):
    with with_absent_peer(mine) as worker:
        mine[name] = nn.Linear(2, size)
        worker.step(0)
        CHANGES_OF_A_LAYER["data"](mine[name])
        with pytest.raises(ConfigurationError, match=rf"{name}.weight\. Finish building.*exclude"):
            worker.step(0)
    assert os.listdir() == []


@pytest.mark.parametrize("change", CHANGES_OF_A_LAYER.values(), ids=list(CHANGES_OF_A_LAYER))
@pytest.mark.parametrize("first", [20, 37])
def test_frozen_parameters_that_change_end_the_training_and_the_weights_are_kept(
    mine, theirs, change, first
):
    def train(worker):
        for step in range(40):
            if step >= first:
                change(mine["head"])
            worker.step(0)
        worker.final_merge(wait=0)

    mine["head"].requires_grad_(False)
    pattern = r"head.weight\. .*include_frozen=True"
    with (
        with_absent_peer(mine) as worker,
        pytest.raises(ConfigurationError, match=pattern) as error,
    ):
        train(worker)

    path = re.search(r"torch.load\('(.*)'\)", str(error.value))[1]
    theirs.load_state_dict(torch.load(path), strict=False)
    assert theirs["head"].weight.tolist() == mine["head"].weight.tolist()
    assert theirs["body"].weight.tolist() == mine["body"].weight.tolist()


def test_a_layer_that_is_unfrozen_late_is_found_at_the_next_scan(mine):
    mine["head"].requires_grad_(False)
    with with_absent_peer(mine) as worker:
        for _ in range(3 * SCAN_EVERY - 10):
            worker.step(0)
        CHANGES_OF_A_LAYER["data"](mine["head"].requires_grad_(True))
        with pytest.raises(ConfigurationError, match="include_frozen"):
            [worker.step(0) for _ in range(10)]


@pytest.mark.parametrize(
    "connect",
    [alone, lambda net: with_absent_peer(net, exclude=["head.*"])],
    ids=["alone", "excluded"],
)
def test_a_worker_may_change_what_it_need_not_share(mine, connect):
    head = mine["head"].requires_grad_(False)
    with connect(mine) as worker:
        for _ in range(5):
            CHANGES_OF_A_LAYER["data"](head)
            worker.step(0)
    assert head.weight[0, 0] == 6


def test_a_frozen_embedding_may_shorten_its_rows(mine):
    mine["words"] = nn.Embedding.from_pretrained(torch.full((4, 4), 5.0), max_norm=1)
    with with_absent_peer(mine) as worker:
        for row in range(4):
            worker.step(0)
            mine["words"](torch.tensor(row))
    assert mine["words"].weight.max() < 1


def test_a_pruned_layer_is_still_averaged_under_its_old_name(mine, theirs):
    with Pair(mine, theirs) as pair:
        prune.identity(mine["head"], "weight")
        pair.average()
        pair.average()
        pair.merge()
    assert mine["head"].weight_orig.tolist() == theirs["head"].weight.tolist()


def test_loading_converting_or_rounding_frozen_parameters_is_not_a_change(mine, theirs):
    mine["head"].requires_grad_(False)
    with with_absent_peer(mine) as worker:
        filled(mine, 0.1)
        worker.step(0)
        mine.load_state_dict(filled(theirs, 0.3).state_dict())
        worker.step(0)
        mine.bfloat16().float()
        worker.step(0)
        mine.bfloat16()
        assert worker.final_merge(wait=0).merged == 0


@needs_fsdp2
def test_sharded_parameters_are_rejected(mine):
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
        with with_absent_peer(mine) as worker:
            fully_shard(mine["head"], mesh=mesh)
            worker.step(0)
            mine["head"].weight.detach().add_(1)
            with pytest.raises(ConfigurationError, match=r"not averaged.*head\.weight"):
                worker.step(0)
    finally:
        torch.distributed.destroy_process_group()
