"""The checkpoints of earlier releases, in tests/compatibility, still resume."""

import contextlib
import os
import shutil

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.paths import REPOSITORY
from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6

COLLECTION = REPOSITORY / "tests" / "compatibility"
BEFORE_SCHEMA = COLLECTION / "protocol-28"
RELEASES = sorted(path for path in COLLECTION.iterdir() if path.is_dir() and path != BEFORE_SCHEMA)
CHECKPOINT = "checkpoint.pt"

# The committed files depend on these numbers.
STEPS = 20
SAVED_AT = 8


class Script:
    """A training loop that saves its checkpoint in the usual way."""

    def __init__(self):
        torch.manual_seed(0)
        self.net = nn.Linear(2, 1)
        self.optimizer = torch.optim.AdamW(self.net.parameters(), lr=0.1)
        self.scheduler = torch.optim.lr_scheduler.StepLR(self.optimizer, step_size=5, gamma=0.5)
        self.loader = DataLoader(torch.ones(STEPS, 2))
        self.parts = {"net": self.net, "optimizer": self.optimizer, "scheduler": self.scheduler}

    def load(self, path):
        saved = torch.load(path, weights_only=True)
        for name, part in self.parts.items():
            part.load_state_dict(saved[name])

    def train(self, checkpoint=None):
        """Trains to the end of the run, and returns the number of steps that this took."""
        steps = 0
        loader = dpwa.join(
            self.net,
            self.optimizer,
            self.loader,
            epochs=1,
            scheduler=self.scheduler,
            scheduler_interval="step",
        )
        with contextlib.closing(loader.training):
            for batch in loader:
                self.optimizer.zero_grad()
                self.net(batch).square().sum().backward()
                self.optimizer.step()
                self.scheduler.step()
                steps += 1
                if checkpoint and steps == SAVED_AT:
                    states = {name: part.state_dict() for name, part in self.parts.items()}
                    torch.save(states, checkpoint)
        return steps


def assert_resumes(checkpoint):
    whole = Script()
    whole.train()
    resumed = Script()
    resumed.load(checkpoint)

    assert resumed.train() == STEPS - SAVED_AT
    torch.testing.assert_close(resumed.net.state_dict(), whole.net.state_dict())


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)
def test_the_checkpoint_of_each_release_is_resumed(release):
    assert_resumes(release / CHECKPOINT)


def test_the_checkpoint_of_this_version_is_resumed(tmp_path):
    Script().train(tmp_path / CHECKPOINT)
    assert_resumes(tmp_path / CHECKPOINT)

    if release := os.environ.get("DPWA_ADD_RELEASE"):
        added = COLLECTION / release / CHECKPOINT
        assert not added.exists(), "The files of a release are never replaced."
        shutil.copy(tmp_path / CHECKPOINT, added)


def test_a_checkpoint_from_before_the_schema_says_that_only_its_weights_can_be_used():
    script = Script()
    script.load(BEFORE_SCHEMA / CHECKPOINT)
    with pytest.raises(ValueError, match="load only the model"):
        script.train()
