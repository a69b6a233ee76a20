"""The folder of a test, with its configuration, its workers and their files."""

import collections
import os
import subprocess
import sys

import torch

from tests.support.clusters import cluster, free_ports
from tests.support.teams import Team
from tests.support.waiting import TIMEOUT

#: the method of the teams, unless a test chooses one
METHOD = os.environ.get("DPWA_TEST_METHOD", "auto")

#: a method, and a setting with which only the saver gets the final model
SPARSE_WITH_SAVER = "sparse\nfinal_model: saver"


class Workspace:
    """A test's folder, in which it starts workers and checks what they leave behind."""

    def __init__(self, folder, exit_stack, method=METHOD):
        self.folder = folder
        self.exit_stack = exit_stack
        self.method = method

    def configure(self, workers, settings=""):
        config = self.folder / "dpwa.yaml"
        # Sparse gossip keeps the default policies, because users with real models get those.
        policies = "" if self.method == "sparse" else "policies: {outlier_filter: false}\n"
        config.write_text(cluster(workers, f"method: {self.method}\n{policies}{settings}"))
        return config

    def dpwa_run(self, *arguments, **variables):
        """Runs ``dpwa run`` in the folder, and returns the ended process with all its output."""
        return subprocess.run(
            [sys.executable, "-m", "dpwa", "run", "--no-pin", *arguments],
            cwd=self.folder,
            env={**os.environ, "XDG_DATA_HOME": str(self.folder / "data"), **variables},
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=TIMEOUT,
        )

    def launch_python(self, *arguments, **variables):
        """Runs Python as two workers below ``dpwa run``."""
        return self.dpwa_run("--workers", "2", "--", sys.executable, *arguments, **variables)

    def team(self, workers, is_oracle=False, settings="", world_size=None):
        """Returns some or all workers of a run of Dpwa.

        An oracle is one plain process, or the ranks of a job of torchrun.
        """
        ddp = dict(
            WORLD_SIZE=workers,
            LOCAL_WORLD_SIZE=workers,
            MASTER_ADDR="127.0.0.1",
            MASTER_PORT=free_ports(1)[0],
            GLOO_SOCKET_IFNAME="lo",
            TORCHELASTIC_RUN_ID="test",
        )
        if not is_oracle:
            config = self.configure(world_size or workers, settings)
        elif workers > 1:
            config = ddp
        else:
            config = {}
        return Team(self.exit_stack, self.folder, config, workers)

    def run_with_handover(self, function, *arguments):
        """Runs two workers, of which w1 dies (see handover.py). Returns the result of w2."""
        _, successor = self.team(2).run(function, *arguments, may_die=[0])
        return successor

    def samples(self, rank="*"):
        """Returns how often the programs have trained on each sample."""
        return collections.Counter(
            int(word)
            for file in self.folder.glob(f"samples{rank}")
            for word in file.read_text().split()
        )

    def assert_read(self, count=960, epochs=2):
        samples = self.samples()
        assert [number for number in range(count) if samples[number] < epochs] == []

    def assert_complete(self, results, framework="loop", count=960):
        """The data were read, the schedule has ended, and all workers have the saved model."""
        self.assert_read(count)
        final_weights = results[0].weights
        self.assert_saved(final_weights, framework)
        for summary, weights, last_rate in results:
            assert summary.outcome == "completed", summary
            assert summary.samples_read == 2 * count, summary
            assert summary.samples_unread == 0, summary
            assert weights == final_weights
            assert last_rate < 0.05

    def assert_saved(self, weights, framework):
        """There is one output folder.

        Its final model and the framework's last checkpoint have these weights.
        """
        out = self.folder / "out"
        assert [path for path in self.folder.iterdir() if path.is_dir()] == [out]
        (final,) = (
            path for path in out.iterdir() if path.name in ("model.safetensors", "final.pt")
        )
        last = sorted(
            out.glob("checkpoint-*/model.safetensors"),
            key=lambda path: int(path.parent.name.partition("-")[2]),
        )[-1:]
        last += out.glob("last*.ckpt")
        assert (len(last) == 1) == (framework in ("trainer", "lightning")), last
        assert [weights_in(path) for path in (final, *last)] == [weights] * (1 + len(last))
        assert (out / "tokenizer.json").exists() == (final.name == "model.safetensors")


def weights_in(path):
    if path.suffix == ".safetensors":
        from safetensors.torch import load_file

        return load_file(path)["layer.weight"].tolist()
    state = torch.load(path, "cpu", weights_only=False)
    return (
        state["state_dict"]["net.layer.weight"] if "state_dict" in state else state["layer.weight"]
    ).tolist()
