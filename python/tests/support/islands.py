"""Workers that are process groups. Their usual program is ``programs/island_rank.py``."""

import dataclasses
import os
import pickle
import re
from pathlib import Path

import pytest
import torch

from tests.support.clusters import free_ports
from tests.support.programs import island_rank
from tests.support.programs.island_rank import BATCH, EPOCHS, SAMPLES
from tests.support.teams import Team
from tests.support.workspace import Workspace


def _in_rank(me, function, argument, name, rank, ranks, port):
    """Sets the variables that dpwa run and torchrun would."""
    os.environ["DPWA_NAME"] = name
    if ranks:
        os.environ.update(
            RANK=str(rank),
            LOCAL_RANK=str(rank),
            WORLD_SIZE=str(ranks),
            LOCAL_WORLD_SIZE=str(ranks),
            GROUP_RANK="0",
            MASTER_ADDR="127.0.0.1",
            MASTER_PORT=str(port),
            TORCHELASTIC_RUN_ID=name,
        )
    return function(argument)


class Islands(Workspace):
    """Starts workers that are process groups, with gloo and a process for each rank."""

    def run_ranks(self, function, *workers, may_die=False):
        """Returns the result of a function in each rank.

        A worker is its number of ranks, and the function's argument.
        """
        ranks = [
            (function, argument, f"w{number + 1}", rank, size, port)
            for number, ((size, argument), port) in enumerate(
                zip(workers, free_ports(len(workers)))
            )
            for rank in range(max(1, size))
        ]
        team = Team(self.exit_stack, self.folder, self.configure(len(workers)), len(ranks))
        for number, arguments in enumerate(ranks):
            team.start(number, _in_rank, *arguments)
        return team.results(may_die=range(len(ranks)) if may_die else ())

    def train(self, *workers, **common):
        """Returns the reports of all ranks."""
        for file in self.folder.glob("met-*"):
            file.unlink()
        self.run_ranks(
            island_rank.train,
            *(
                (one.ranks, dataclasses.replace(one, workers=len(workers), **common))
                for one in workers
            ),
            may_die="save_at" in common,  # all ranks exit after the checkpoint
        )
        return self.reports()

    def reports(self):
        return [pickle.loads(file.read_bytes()) for file in sorted(self.folder.glob("report-*"))]

    def output(self):
        return "".join(file.read_text() for file in sorted(self.folder.glob("output*")))

    def assert_one_model(self, reports, ranks, saved="final.pt"):
        """All data were read, all ranks have the same model, and one of them has saved it."""
        assert len(reports) == ranks, self.output()
        self.assert_read(SAMPLES, EPOCHS)
        for report in reports:
            summary = report["summary"]
            assert summary.outcome == "completed", summary
            assert summary.samples_read == EPOCHS * SAMPLES, summary
            assert summary.samples_unread == 0, summary
            assert report["weights"] == reports[0]["weights"]
            assert report.get("average") == reports[0].get("average")
        assert [report["is_main"] for report in reports] == [True] + [False] * (ranks - 1)
        assert len({report["random"] for report in reports}) == len(summary.workers), (
            "the ranks of an island were seeded alike"
        )
        written = [path.name for path in (self.folder / "out").glob("*" + Path(saved).suffix)]
        assert written == [saved]
        expected = reports[0]["weights"]
        tensors = [one.tolist() for one in tensors_in(self.folder / "out" / saved)]
        assert len(tensors) == len(expected)
        assert all(tensors.count(one) == expected.count(one) for one in expected)  # in any order
        assert not re.search("(?i)different order|different parameters|not averaged", self.output())

    def assert_resumed(self, reports):
        """All ranks resume at the samples that the saved model contains, which depend on the
        exchanges that had finished.

        They include the 10 steps of the two ranks that saved. The progress at that time is an upper
        bound, because it also extrapolates the peer's work.
        """
        resumed = reports[0]["first_progress"]
        assert resumed + 1e-6 >= 10 * 2 * BATCH / (EPOCHS * SAMPLES)
        assert resumed - 1e-6 <= float((self.folder / "saved").read_text())
        for report in reports:
            assert report["first_progress"] == pytest.approx(resumed, abs=5e-6)


def tensors_in(path):
    if path.suffix == ".safetensors":
        from safetensors.torch import load_file

        return load_file(path).values()
    if path.is_dir():
        from torch.distributed.checkpoint.format_utils import dcp_to_torch_save

        dcp_to_torch_save(path, path := path.parent.with_name("gathered"))
    saved = torch.load(path, weights_only=False)
    return saved["state_dict"].values() if isinstance(saved, dict) else saved
