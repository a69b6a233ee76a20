"""Workers that are process groups, with gloo and a process for each rank.

islands.py is their program.
"""

import dataclasses
import json
import math
import os
import pickle
import re
import signal
import subprocess
import sys
import time
import unittest
from pathlib import Path

import devices
import islands
import markers
import torch
import torch.distributed as dist
from islands import BATCH, EPOCHS, SAMPLES, Island
from teams import TIMEOUT, InFolder, Team, needs
from test_adapters import free_ports
from torch import nn
from torch.utils.data import DataLoader, DistributedSampler

import dpwa

needs_fsdp2 = unittest.skipUnless(torch.__version__ >= (2, 6), "this PyTorch has no FSDP2")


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


class IslandCase(InFolder):
    def run_ranks(self, function, *workers):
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
        team = Team(self, self.folder, self.configure(len(workers)), len(ranks))
        for number, arguments in enumerate(ranks):
            team.start(number, _in_rank, *arguments)
        results = [team.result(number) for number in range(len(ranks))]
        for process in team.processes.values():
            process.join(TIMEOUT)
        return results

    def train(self, *workers, **common):
        """Returns the reports of all ranks."""
        for file in self.folder.glob("met-*"):
            file.unlink()
        self.run_ranks(
            islands.train,
            *(
                (one.ranks, dataclasses.replace(one, workers=len(workers), **common))
                for one in workers
            ),
        )
        return self.reports()

    def reports(self):
        return [pickle.loads(file.read_bytes()) for file in sorted(self.folder.glob("report-*"))]

    def output(self):
        return "".join(file.read_text() for file in sorted(self.folder.glob("output*")))

    def assert_one_model(self, reports, ranks, saved="final.pt"):
        """All data were read, all ranks have the same model, and one of them has saved it."""
        self.assertEqual(ranks, len(reports), self.output())
        self.assert_read(SAMPLES, EPOCHS)
        for report in reports:
            summary = report["summary"]
            self.assertEqual(
                ("completed", EPOCHS * SAMPLES, 0),
                (summary.outcome, summary.samples_read, summary.samples_unread),
                summary,
            )
            self.assertEqual(
                (reports[0]["weights"], reports[0].get("average")),
                (report["weights"], report.get("average")),
            )
        self.assertEqual([True] + [False] * (ranks - 1), [report["is_main"] for report in reports])
        self.assertEqual(
            len(summary.workers),
            len({report["random"] for report in reports}),
            "the ranks of an island were seeded alike",
        )
        self.assertEqual(
            [saved], [path.name for path in (self.folder / "out").glob("*" + Path(saved).suffix)]
        )
        self.assertCountEqual(
            reports[0]["weights"],
            [one.tolist() for one in _tensors_in(self.folder / "out" / saved)],
        )
        self.assertNotRegex(self.output(), "(?i)different order|different parameters|not averaged")

    def assert_resumed(self, reports):
        """All ranks resume at the samples that the saved model contains, which depend on the
        exchanges that had finished.

        They include the 10 steps of the two ranks that saved. The progress at that time is an upper
        bound, because it also extrapolates the peer's work.
        """
        resumed = reports[0]["first_progress"]
        self.assertGreaterEqual(resumed + 1e-6, 10 * 2 * BATCH / (EPOCHS * SAMPLES))
        self.assertLessEqual(resumed - 1e-6, float((self.folder / "saved").read_text()))
        for report in reports:
            self.assertAlmostEqual(resumed, report["first_progress"], places=5)


def _tensors_in(path):
    if path.suffix == ".safetensors":
        from safetensors.torch import load_file

        return load_file(path).values()
    if path.is_dir():
        from torch.distributed.checkpoint.format_utils import dcp_to_torch_save

        dcp_to_torch_save(path, path := path.parent.with_name("gathered"))
    saved = torch.load(path, weights_only=False)
    return saved["state_dict"].values() if isinstance(saved, dict) else saved


@needs()
@needs_fsdp2
class Loop(IslandCase):
    @markers.gpu
    def test_ddp_and_fsdp2_islands_train_one_model(self):
        reports = self.train(Island(2, is_sharded=True), Island(2), evaluates=True)

        self.assert_one_model(reports, 4)
        self.assertAlmostEqual(reports[0]["last_loss"], reports[2]["last_loss"], places=6)
        self.assertEqual(
            [True, True, False, False], [report["is_main_worker"] for report in reports]
        )
        self.assertEqual(
            ["out/final.pt", "out/final.pt", None, None], [report["path"] for report in reports]
        )
        self.assertEqual(
            (reports[0]["state"], reports[2]["state"]), (reports[1]["state"], reports[3]["state"])
        )
        self.assertEqual(
            [(1, devices.DEVICE == "cuda")] * 4,
            [(report["factor"], report["is_asynchronous"]) for report in reports],
        )
        # The workers take their first batches in lockstep, and no two ranks read the same sample in
        # them.
        first = [
            word for file in self.folder.glob("samples*") for word in file.read_text().split()[:40]
        ]
        self.assertEqual(160, len(set(first)))

    def test_an_island_is_weighted_by_its_number_of_ranks(self):
        reports = self.train(Island(2), Island(0), Island(1, is_sharded=True), together=20)

        self.assert_one_model(reports, 4)
        self.assertEqual([1.5, 1.5, 0.75, 0.75], [round(report["factor"], 6) for report in reports])
        self.assertEqual(["out/final.pt", None, None, None], [report["path"] for report in reports])

    def test_a_nan_in_one_shard_is_replaced(self):
        reports = self.train(Island(1), Island(2, is_sharded=True, nan_at=5), together=20)

        self.assert_one_model(reports, 3)
        self.assertLess(reports[0]["last_loss"], reports[0]["initial_loss"] / 2)
        self.assertTrue(all(math.isfinite(report["early_loss"]) for report in reports))

    @markers.slow
    def test_islands_of_different_sizes_resume_from_a_sharded_checkpoint(self):
        self.train(Island(2), Island(2), is_sharded=True, save_at=10)
        reports = self.train(Island(1), Island(2), is_sharded=True, resumes=True)

        self.assert_resumed(reports)
        self.assert_one_model(reports, 3)

    def test_an_island_alone_reads_each_sample_once_in_each_epoch(self):
        reports = self.train(Island(2))

        self.assert_one_model(reports, 2)
        # As with DistributedSampler, one sample fills up the last batch of each epoch.
        self.assertEqual(
            (EPOCHS * 61, EPOCHS * (SAMPLES + 1)), (reports[0]["steps"], self.samples().total())
        )

    @markers.wheel
    @markers.slow
    def test_dpwa_run_restarts_an_island_whose_rank_has_died(self):
        island = Island(2, is_sharded=True, kill_at=15)
        torchrun = [
            sys.executable,
            "-m",
            "torch.distributed.run",
            "--standalone",
            "--local-addr",
            "127.0.0.1",
            "--nproc-per-node",
            "2",
        ]
        command = [
            sys.executable,
            "-m",
            "dpwa",
            "run",
            "--workers",
            "2",
            "--restart",
            "on-failure",
            "--",
            *torchrun,
            islands.__file__,
            json.dumps(dataclasses.asdict(island)),
        ]
        with open(self.folder / "output", "w") as output:
            run = subprocess.Popen(
                command, cwd=self.folder, stdout=output, stderr=subprocess.STDOUT
            )
        self.addCleanup(run.terminate)
        self.assertEqual(0, run.wait(2 * TIMEOUT), self.output())

        reports = self.reports()
        self.assert_one_model(reports, 4)
        for restarted in reports[:2]:
            self.assertGreater(restarted["first_progress"], 0.25)
            self.assertLess(restarted["first_loss"], restarted["initial_loss"] / 2)


def _train_one_tensor(own):
    """Moves one of two tensors in the direction of random signs, until both islands have those
    signs in both tensors.
    """
    from torch.distributed.fsdp import fully_shard

    class Net(nn.Module):
        def __init__(self):
            super().__init__()
            self.tensors = nn.ParameterList(torch.zeros_like(signs) for _ in range(2))

        def forward(self, direction):
            return 0 * self.tensors[1 - own].sum() - (self.tensors[own] * direction).sum()

    dist.init_process_group("gloo")
    torch.manual_seed(0)
    signs = (2.0 * torch.randint(2, (7, 700)) - 1).to(devices.DEVICE)
    net = Net()
    mesh = dist.device_mesh.init_device_mesh(devices.DEVICE, (2,))
    model = fully_shard(net, mesh=mesh) if own else nn.parallel.DistributedDataParallel(net)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    with dpwa.Training(model, optimizer, math.inf) as training:
        for turn in range(200):
            for _ in range(10):
                optimizer.zero_grad()
                model(signs).backward()
                optimizer.step()
            has_arrived = all(
                [torch.equal(islands.whole(one).sign(), signs.cpu()) for one in net.parameters()]
            )
            Path(f"met-{turn}-{own}{dist.get_rank()}-{has_arrived}").touch()
            islands.wait_for(f"met-{turn}-*", 4)
            if not list(Path().glob(f"met-{turn}-*-False")):
                break
        return has_arrived, training.worker.core._async_staging.is_active


@markers.gpu
@markers.slow
@needs()
@needs_fsdp2
class Sparse(IslandCase):
    method = "sparse"

    test_ddp_and_fsdp2_islands_train_one_model = Loop.test_ddp_and_fsdp2_islands_train_one_model
    test_a_nan_in_one_shard_is_replaced = Loop.test_a_nan_in_one_shard_is_replaced

    @markers.gpu_gate
    def test_each_update_reaches_its_element_in_every_replica_and_shard(self):
        self.assertEqual(
            [(True, devices.DEVICE == "cuda")] * 4,
            self.run_ranks(_train_one_tensor, (2, 0), (2, 1)),
        )


@needs("transformers", "accelerate", "lightning")
@needs_fsdp2
class Frameworks(IslandCase):
    def test_training_with_accelerate_works(self):
        reports = self.train(Island(2), Island(0), framework="accelerate")

        self.assert_one_model(reports, 3)
        self.assertLess(min(report["last_rate"] for report in reports), 0.1)

    @markers.gpu
    @markers.slow
    def test_the_trainer_resumes_with_different_island_sizes(self):
        # accelerate has no FSDP for CPUs.
        common = dict(framework="trainer", is_sharded=devices.DEVICE == "cuda")
        self.train(Island(2), Island(2), save_at=10, **common)
        reports = self.train(
            Island(2), Island(1 if common["is_sharded"] else 0), resumes=True, **common
        )

        self.assert_resumed(reports)
        self.assert_one_model(reports, 3, "model.safetensors")

    def test_lightning_with_ddp_beside_an_ordinary_worker(self):
        self.assert_one_model(
            self.train(Island(2), Island(0), framework="lightning"), 3, "last.ckpt"
        )
        self.assertEqual([], list(self.folder.glob("prepared-*-1")))

    @markers.slow
    def test_lightning_resumes_from_a_sharded_checkpoint(self):
        self.train(Island(2), Island(2), framework="lightning", is_sharded=True, save_at=10)
        reports = self.train(
            Island(2), Island(1), framework="lightning", is_sharded=True, resumes=True
        )

        self.assert_resumed(reports)
        self.assert_one_model(reports, 3, "last.ckpt")


def _make_mistakes(_):
    """Returns the errors."""
    net = nn.Linear(1, 1)
    data = torch.arange(64.0)[:, None]
    errors = []
    optimizer = torch.optim.SGD(net.parameters(), 0.001)

    def note(function):
        try:
            function()
        except (RuntimeError, TypeError, ValueError) as error:
            errors.append(str(error))

    note(lambda: dpwa.Training(net, optimizer, 10))
    dist.init_process_group("gloo")
    note(
        lambda: dpwa.join(
            net,
            optimizer,
            DataLoader(data, sampler=type("OwnSampler", (DistributedSampler,), {})(data)),
            1,
        )
    )
    note(lambda: dpwa.Training(net, optimizer, 10, name="w9"))
    training = dpwa.Training(net, optimizer, 10)
    for _ in range(6):
        net(data[dist.get_rank()]).backward()
        optimizer.step()
    note(optimizer.step if dist.get_rank() else training.stop)
    note(optimizer.step)
    training.close()
    return errors


def _train_until_terminated(is_preempted):
    dist.init_process_group("gloo")
    signal.signal(signal.SIGTERM, lambda *_: None)
    net = nn.parallel.DistributedDataParallel(nn.Linear(1, 1))
    optimizer = torch.optim.SGD(net.parameters(), 0.001)
    training = dpwa.Training(net, optimizer, 20)
    while not training.done and not training.is_terminated:
        net(torch.ones(1)).backward()
        if is_preempted and training.steps_taken == 2 and dist.get_rank() == 1:
            signal.raise_signal(signal.SIGTERM)
        if is_preempted and training.steps_taken == 2 and dist.get_rank() == 0:
            # A worker that has heard of no peer ends the run instead.
            while not training.worker.status()["peers"][0]["isAlive"]:
                time.sleep(0.005)
        if not is_preempted and training.steps_taken == 2:
            islands.wait_for("left")
        optimizer.step()
    training.stop()
    outcome = training.finish().summary.outcome
    Path("left").touch()
    return outcome, training.steps_taken


def _read_a_random_stream_and_stop_in_validation(_):
    from torch.distributed.fsdp import fully_shard

    class Crops(torch.utils.data.IterableDataset):
        def __iter__(self):
            return iter(lambda: int(torch.randint(10**9, ())), None)

    dist.init_process_group("gloo")
    torch.manual_seed(1337 + dist.get_rank())
    net = fully_shard(
        nn.Linear(1, 2), mesh=dist.device_mesh.init_device_mesh("cpu", (dist.get_world_size(),))
    )
    loader = dpwa.join(
        net, torch.optim.SGD(net.parameters(), 0.001), DataLoader(Crops(), 4), steps=100
    )
    first = next(iter(loader)).tolist()
    with torch.inference_mode():
        loader.stop()
    return first


def _find_rank(variables):
    del os.environ["DPWA_NAME"], os.environ["DPWA_CONFIG"]
    os.environ.update(variables)
    return dpwa.init(island=True)[:2], dpwa.is_main_process(), os.environ["WORLD_SIZE"]


@needs()
class Ranks(IslandCase):
    def test_sigterm_in_one_rank_takes_out_its_island_only(self):
        first, second, survivor = self.run_ranks(_train_until_terminated, (2, True), (1, False))

        self.assertEqual([("left", 3), ("left", 3), "completed"], [first, second, survivor[0]])

    @needs_fsdp2
    def test_ranks_with_their_own_seeds_read_other_samples_of_a_stream_and_can_stop_in_inference_mode(
        self,
    ):
        batches = self.run_ranks(_read_a_random_stream_and_stop_in_validation, (2, None), (2, None))

        self.assertEqual(16, len({sample for batch in batches for sample in batch}))

    def test_under_slurm_a_node_is_a_worker(self):
        job = dict(
            SLURM_JOB_ID="7",
            SLURM_STEP_ID="0",
            SLURM_STEP_NODELIST="node[1-2]",
            SLURM_STEP_TASKS_PER_NODE="1(x2)",
            SLURM_NTASKS="2",
            SLURM_STEP_NUM_TASKS="2",
            SLURM_LOCALID="0",
        )
        ranks = self.run_ranks(
            _find_rank, *((3, dict(job, SLURM_PROCID=node, SLURM_NODEID=node)) for node in "01")
        )

        self.assertEqual(
            [((0, 2), True, "3"), *[((0, 2), False, "3")] * 2, *[((1, 2), False, "3")] * 3], ranks
        )

    def test_errors_are_raised_in_every_rank(self):
        expected = [
            "2 ranks were launched as one worker .* but they have no process group",
            "OwnSampler shards the data",
            "w9",
            "rank 0 is trying to stop the run, but rank 1 is trying to take a step",
            "has left the ranks .* out of sync",
        ]
        for errors in self.run_ranks(_make_mistakes, (2, None)):
            self.assertRegex("\n".join(errors), re.compile(".*\n.*".join(expected), re.DOTALL))
        self.assertEqual(1, self.output().count("ranks of this island have different parameters"))
