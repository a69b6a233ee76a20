"""The order of precedence of options: arguments, command line, environment, file."""

import json
import os
import subprocess
import sys
from unittest import mock

import markers
import torch
from teams import TIMEOUT, InFolder, cluster, needs
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._process.options import with_environment
from dpwa.adapters.pytorch import DpwaPyTorchAdapter

pytestmark = markers.versions


def factor_of_a_step(**options):
    """Returns how far one step moves a weight, relative to the learning rate."""
    net = nn.Linear(1, 1, bias=False)
    before = net.weight.item()
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    training = dpwa.Training(net, optimizer, steps=9, name="w1", **options)
    net.weight.sum().backward()
    optimizer.step()
    training.close()
    return round((before - net.weight.item()) / 0.1, 3)


def averaged_names(**options):
    net = nn.Sequential(nn.Linear(1, 1), nn.Linear(1, 1, bias=False).requires_grad_(False))
    with DpwaPyTorchAdapter(net, **options) as worker:
        return set(worker.core.exchanged)


class Precedence(InFolder):
    @needs()
    def test_the_environment_overrides_the_file_but_not_an_argument(self):
        config = cluster(2, "lr_factor: 0.5\n")
        self.assertEqual(0.5, factor_of_a_step(config_file=config))
        with mock.patch.dict(os.environ, DPWA_SCALE_LR="0"):
            self.assertEqual(1, factor_of_a_step(config_file=config))
            self.assertEqual(0.5, factor_of_a_step(config_file=config, scale_lr=True))

    @needs()
    @markers.slow
    def test_the_command_line_overrides_the_environment_and_a_file_but_not_an_argument(self):
        (self.folder / "own.yaml").write_text(cluster(2, "lr_factor: 0.5\n"))
        launch = [sys.executable, "-m", "dpwa", "run", "--workers", "1", "--lr-factor", "0.25"]
        run = subprocess.run(
            [*launch, "--no-pin", "--", sys.executable, __file__],
            cwd=self.folder,
            env={**os.environ, "XDG_DATA_HOME": str(self.folder), "DPWA_SCALE_LR": "0"},
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        self.assertIn(json.dumps({"default": 0.25, "scale_lr=False": 1.0}), run.stdout + run.stderr)

    def test_the_adapter_selects_tensors_by_variables_unless_it_has_arguments(self):
        with mock.patch.dict(os.environ, DPWA_EXCLUDE="*.bias", DPWA_INCLUDE_FROZEN="1"):
            self.assertEqual({"0.weight", "1.weight"}, averaged_names())
            self.assertEqual(
                {"0.weight", "0.bias"}, averaged_names(exclude=[], include_frozen=False)
            )

    @needs()
    def test_join_divides_the_data_by_variables_unless_it_has_arguments(self):
        def batches_per_epoch(**options):
            net = nn.Linear(1, 1)
            optimizer = torch.optim.SGD(net.parameters(), 0.1)
            data = DataLoader(range(12))
            loader = dpwa.join(
                net, optimizer, data, 1, name="w1", config_file=cluster(2), **options
            )
            loader.training.close()
            return len(loader)

        with mock.patch.dict(os.environ, DPWA_DIVIDE_DATA="0"):
            self.assertEqual(12, batches_per_epoch())
            self.assertEqual(6, batches_per_epoch(divide_data=True))
        with mock.patch.dict(os.environ, DPWA_DDP_RANKS="4"):
            self.assertEqual(3, batches_per_epoch())
            self.assertEqual(4, batches_per_epoch(ddp_ranks=3))

    @needs()
    def test_an_integration_divides_the_accumulation_by_a_variable_unless_it_has_an_argument(self):
        from dpwa._integrations.session import Session

        def split(**options):
            session = Session(name="w1", config_file=cluster(2), **options)
            return session.split(4, session.divide(DataLoader(range(64)), seed=0), resumed=None)

        with mock.patch.dict(os.environ, DPWA_DIVIDE_ACCUMULATION="0"):
            self.assertEqual(1, split())
            self.assertEqual(2, split(divide_accumulation=True))

    @needs()
    def test_none_keeps_the_default_of_an_integration(self):
        from dpwa._data import Feed
        from dpwa._integrations.session import Session

        net = nn.Linear(1, 1)
        net.bias.requires_grad_(False)
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        session = Session(include_frozen=None)
        training = session.create_training(net, optimizer, 1, Feed(), include_frozen=True)
        self.addCleanup(training.close)
        self.assertIn("bias", training.worker.core.exchanged)

    def test_an_invalid_option_is_an_error(self):
        with mock.patch.dict(os.environ, DPWA_SCALE_LR="0", DPWA_INCLUDE="a.*, b"):
            self.assertEqual({"scale_lr": False, "include": ["a.*", "b"]}, with_environment())
        with (
            mock.patch.dict(os.environ, DPWA_SCALE_LR="no"),
            self.assertRaisesRegex(dpwa.ConfigurationError, "must be 0 or 1"),
        ):
            with_environment()

    def test_the_number_of_ddp_ranks_must_be_positive(self):
        for text in ("-1", "0", "two"):
            with (
                mock.patch.dict(os.environ, DPWA_DDP_RANKS=text),
                self.assertRaisesRegex(dpwa.ConfigurationError, "must be a positive integer"),
            ):
                with_environment()


if __name__ == "__main__":
    os.environ["DPWA_WORLD_SIZE"] = "2"  # as in the program's own file
    factors = {
        "default": factor_of_a_step(config_file="own.yaml"),
        "scale_lr=False": factor_of_a_step(config_file="own.yaml", scale_lr=False),
    }
    print(json.dumps(factors))
