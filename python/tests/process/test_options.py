"""The order of precedence of options: arguments, command line, environment, file."""

import json
import sys

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._process.options import with_environment
from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.clusters import cluster
from tests.support.paths import PROGRAMS
from tests.support.programs.lr_factors import factor_of_a_step
from tests.support.skips import needs_pytorch_2_6

pytestmark = pytest.mark.versions


def averaged_names(**options):
    net = nn.Sequential(nn.Linear(1, 1), nn.Linear(1, 1, bias=False).requires_grad_(False))
    with DpwaPyTorchAdapter(net, **options) as worker:
        return set(worker.core.exchanged)


@needs_pytorch_2_6
def test_the_environment_overrides_the_file_but_not_an_argument(monkeypatch):
    config = cluster(2, "lr_factor: 0.5\n")
    assert factor_of_a_step(config_file=config) == 0.5
    monkeypatch.setenv("DPWA_SCALE_LR", "0")
    assert factor_of_a_step(config_file=config) == 1
    assert factor_of_a_step(config_file=config, scale_lr=True) == 0.5


@needs_pytorch_2_6
@pytest.mark.slow
def test_the_command_line_overrides_the_environment_and_a_file_but_not_an_argument(
    workspace, tmp_path
):
    (tmp_path / "own.yaml").write_text(cluster(2, "lr_factor: 0.5\n"))
    program = [sys.executable, PROGRAMS / "lr_factors.py"]
    run = workspace.dpwa_run(
        "--workers", "1", "--lr-factor", "0.25", "--", *program, DPWA_SCALE_LR="0"
    )
    assert json.dumps({"default": 0.25, "scale_lr=False": 1.0}) in run.stdout


def test_the_adapter_selects_tensors_by_variables_unless_it_has_arguments(monkeypatch):
    monkeypatch.setenv("DPWA_EXCLUDE", "*.bias")
    monkeypatch.setenv("DPWA_INCLUDE_FROZEN", "1")
    assert averaged_names() == {"0.weight", "1.weight"}
    assert averaged_names(exclude=[], include_frozen=False) == {"0.weight", "0.bias"}


@needs_pytorch_2_6
def test_join_divides_the_data_by_variables_unless_it_has_arguments(monkeypatch):
    def batches_per_epoch(**options):
        net = nn.Linear(1, 1)
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        data = DataLoader(range(12))
        loader = dpwa.join(net, optimizer, data, 1, name="w1", config_file=cluster(2), **options)
        loader.training.close()
        return len(loader)

    monkeypatch.setenv("DPWA_DIVIDE_DATA", "0")
    assert batches_per_epoch() == 12
    assert batches_per_epoch(divide_data=True) == 6
    monkeypatch.delenv("DPWA_DIVIDE_DATA")
    monkeypatch.setenv("DPWA_DDP_RANKS", "4")
    assert batches_per_epoch() == 3
    assert batches_per_epoch(ddp_ranks=3) == 4


@needs_pytorch_2_6
def test_an_integration_divides_the_accumulation_by_a_variable_unless_it_has_an_argument(
    monkeypatch,
):
    from dpwa._integrations.session import Session

    def split(**options):
        session = Session(name="w1", config_file=cluster(2), **options)
        return session.split(4, session.divide(DataLoader(range(64)), seed=0), resumed=None)

    monkeypatch.setenv("DPWA_DIVIDE_ACCUMULATION", "0")
    assert split() == 1
    assert split(divide_accumulation=True) == 2


@needs_pytorch_2_6
def test_none_keeps_the_default_of_an_integration(exit_stack):
    from dpwa._data import Feed
    from dpwa._integrations.session import Session

    net = nn.Linear(1, 1)
    net.bias.requires_grad_(False)
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    session = Session(include_frozen=None)
    training = session.create_training(net, optimizer, 1, Feed(), include_frozen=True)
    exit_stack.callback(training.close)
    assert "bias" in training.worker.core.exchanged


def test_an_invalid_option_is_an_error(monkeypatch):
    monkeypatch.setenv("DPWA_SCALE_LR", "0")
    monkeypatch.setenv("DPWA_INCLUDE", "a.*, b")
    assert with_environment() == {"scale_lr": False, "include": ["a.*", "b"]}
    monkeypatch.setenv("DPWA_SCALE_LR", "no")
    with pytest.raises(dpwa.ConfigurationError, match="must be 0 or 1"):
        with_environment()


@pytest.mark.parametrize("text", ["-1", "0", "two"])
def test_the_number_of_ddp_ranks_must_be_positive(text, monkeypatch):
    monkeypatch.setenv("DPWA_DDP_RANKS", text)
    with pytest.raises(dpwa.ConfigurationError, match="must be a positive integer"):
        with_environment()
