"""Islands with DDP and FSDP2 in a plain loop."""

import dataclasses
import json
import math
import subprocess
import sys
from pathlib import Path

import pytest
import torch
import torch.distributed as dist
from torch import nn

import dpwa
from tests.support import devices
from tests.support.programs import island_rank
from tests.support.programs.island_rank import EPOCHS, SAMPLES, Island
from tests.support.skips import needs_fsdp2, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT
from tests.support.workspace import METHOD

pytestmark = [needs_pytorch_2_6, needs_fsdp2]

also_with_sparse_gossip = pytest.mark.parametrize(
    "method", [METHOD, pytest.param("sparse", marks=[pytest.mark.gpu, pytest.mark.slow])]
)


@also_with_sparse_gossip
@pytest.mark.gpu
def test_ddp_and_fsdp2_islands_train_one_model(islands, tmp_path):
    reports = islands.train(Island(2, is_sharded=True), Island(2), evaluates=True)

    islands.assert_one_model(reports, 4)
    assert reports[2]["last_loss"] == pytest.approx(reports[0]["last_loss"], abs=5e-7)
    assert [report["is_main_worker"] for report in reports] == [True, True, False, False]
    assert [report["path"] for report in reports] == ["out/final.pt", "out/final.pt", None, None]
    assert reports[1]["state"] == reports[0]["state"]
    assert reports[3]["state"] == reports[2]["state"]
    settings = [(report["factor"], report["is_asynchronous"]) for report in reports]
    assert settings == [(1, devices.DEVICE == "cuda")] * 4
    # The workers take their first batches in lockstep, and no two ranks read the same sample in
    # them.
    first = [word for file in tmp_path.glob("samples*") for word in file.read_text().split()[:40]]
    assert len(set(first)) == 160


def test_an_island_is_weighted_by_its_number_of_ranks(islands):
    reports = islands.train(Island(2), Island(0), Island(1, is_sharded=True), together=20)

    islands.assert_one_model(reports, 4)
    factors = [report["factor"] for report in reports]
    assert factors == pytest.approx([1.5, 1.5, 0.75, 0.75], abs=5e-7)
    assert [report["path"] for report in reports] == ["out/final.pt", None, None, None]


@also_with_sparse_gossip
def test_a_nan_in_one_shard_is_replaced(islands):
    reports = islands.train(Island(1), Island(2, is_sharded=True, nan_at=5), together=20)

    islands.assert_one_model(reports, 3)
    assert reports[0]["last_loss"] < reports[0]["initial_loss"] / 2
    assert all(math.isfinite(report["early_loss"]) for report in reports)


@pytest.mark.slow
def test_islands_of_different_sizes_resume_from_a_sharded_checkpoint(islands):
    islands.train(Island(2), Island(2), is_sharded=True, save_at=10)
    reports = islands.train(Island(1), Island(2), is_sharded=True, resumes=True)

    islands.assert_resumed(reports)
    islands.assert_one_model(reports, 3)


def test_an_island_alone_reads_each_sample_once_in_each_epoch(islands):
    reports = islands.train(Island(2))

    islands.assert_one_model(reports, 2)
    # As with DistributedSampler, one sample fills up the last batch of each epoch.
    assert reports[0]["steps"] == EPOCHS * 61
    assert islands.samples().total() == EPOCHS * (SAMPLES + 1)


@pytest.mark.wheel
@pytest.mark.slow
def test_dpwa_run_restarts_an_island_whose_rank_has_died(islands, tmp_path, exit_stack):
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
        island_rank.__file__,
        json.dumps(dataclasses.asdict(island)),
    ]
    with open(tmp_path / "output", "w") as output:
        run = subprocess.Popen(command, cwd=tmp_path, stdout=output, stderr=subprocess.STDOUT)
    exit_stack.callback(run.terminate)
    assert run.wait(2 * TIMEOUT) == 0, islands.output()

    reports = islands.reports()
    islands.assert_one_model(reports, 4)
    for restarted in reports[:2]:
        assert restarted["first_progress"] > 0.25
        assert restarted["first_loss"] < restarted["initial_loss"] / 2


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
                [
                    torch.equal(island_rank.whole(one).sign(), signs.cpu())
                    for one in net.parameters()
                ]
            )
            Path(f"met-{turn}-{own}{dist.get_rank()}-{has_arrived}").touch()
            island_rank.wait_for(f"met-{turn}-*", 4)
            if not list(Path().glob(f"met-{turn}-*-False")):
                break
        return has_arrived, training.worker.core._async_staging.is_active


@pytest.mark.gpu
@pytest.mark.slow
@pytest.mark.parametrize("method", ["sparse"])
@pytest.mark.gpu_gate
def test_each_update_reaches_its_element_in_every_replica_and_shard(islands):
    assert (
        islands.run_ranks(_train_one_tensor, (2, 0), (2, 1))
        == [(True, devices.DEVICE == "cuda")] * 4
    )
