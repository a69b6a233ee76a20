"""The checkpoints of earlier releases, in tests/compatibility, still resume."""

import contextlib
import os
import shutil
from pathlib import Path

import torch
from teams import InFolder, needs
from torch import nn
from torch.utils.data import DataLoader

import dpwa

COLLECTION = Path(__file__).resolve().parents[2] / "tests" / "compatibility"
BEFORE_SCHEMA = COLLECTION / "protocol-28"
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


@needs()
class OldCheckpoints(InFolder):
    def assert_resumes(self, checkpoint):
        whole = Script()
        whole.train()
        resumed = Script()
        resumed.load(checkpoint)

        self.assertEqual(STEPS - SAVED_AT, resumed.train())
        torch.testing.assert_close(resumed.net.state_dict(), whole.net.state_dict())

    def test_the_checkpoint_of_each_release_is_resumed(self):
        releases = [
            path for path in COLLECTION.iterdir() if path.is_dir() and path != BEFORE_SCHEMA
        ]
        self.assertTrue(releases)
        for release in releases:
            with self.subTest(release.name):
                self.assert_resumes(release / CHECKPOINT)

    def test_the_checkpoint_of_this_version_is_resumed(self):
        Script().train(self.folder / CHECKPOINT)
        self.assert_resumes(self.folder / CHECKPOINT)

        if release := os.environ.get("DPWA_ADD_RELEASE"):
            added = COLLECTION / release / CHECKPOINT
            self.assertFalse(added.exists(), "The files of a release are never replaced.")
            shutil.copy(self.folder / CHECKPOINT, added)

    def test_a_checkpoint_from_before_the_schema_says_that_only_its_weights_can_be_used(self):
        script = Script()
        script.load(BEFORE_SCHEMA / CHECKPOINT)
        with self.assertRaisesRegex(ValueError, "load only the model"):
            script.train()
