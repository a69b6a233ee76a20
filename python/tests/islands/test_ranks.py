"""The ranks of an island act as one worker: in their signals, their data and their errors."""

import os
import re
import signal
import time
from pathlib import Path

import pytest
import torch
import torch.distributed as dist
from torch import nn
from torch.utils.data import DataLoader, DistributedSampler

import dpwa
from tests.support.programs import island_rank
from tests.support.skips import needs_fsdp2, needs_pytorch_2_6

pytestmark = needs_pytorch_2_6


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

    def train(row):
        for weight in net.parameters():
            nn.init.zeros_(weight)
        for _ in range(6):
            optimizer.zero_grad()
            net(row).backward()
            optimizer.step()

    training = dpwa.Training(net, optimizer, 10)
    note(lambda: train(data[dist.get_rank()]))
    training.close()
    optimizer = torch.optim.SGD(net.parameters(), 0.001)
    training = dpwa.Training(net, optimizer, 10)
    train(data[1])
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
            island_rank.wait_for("left")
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


def _unfreeze_a_sharded_layer(_):
    from torch.distributed.fsdp import fully_shard

    dist.init_process_group("gloo")
    net = nn.Sequential(nn.Linear(4, 4).requires_grad_(False), nn.Linear(4, 2))
    fully_shard(net, mesh=dist.device_mesh.init_device_mesh("cpu", (dist.get_world_size(),)))
    optimizer = torch.optim.SGD(net.parameters(), 0.001)
    training = dpwa.Training(net, optimizer, 1000)
    try:
        for step in range(16):
            if step == 10:
                net[0].weight.detach().add_(1)
            net(torch.ones(4)).sum().backward()
            optimizer.step()
    except dpwa.ConfigurationError as error:
        return str(error)
    finally:
        training.close()


def _find_rank(variables):
    del os.environ["DPWA_NAME"], os.environ["DPWA_CONFIG"]
    os.environ.update(variables)
    return dpwa.init(island=True)[:2], dpwa.is_main_process(), os.environ["WORLD_SIZE"]


def test_sigterm_in_one_rank_takes_out_its_island_only(islands):
    first, second, survivor = islands.run_ranks(_train_until_terminated, (2, True), (1, False))

    assert [first, second, survivor[0]] == [("left", 3), ("left", 3), "completed"]


@needs_fsdp2
def test_ranks_with_their_own_seeds_read_other_samples_of_a_stream_and_can_stop_in_inference_mode(
    islands,
):
    batches = islands.run_ranks(_read_a_random_stream_and_stop_in_validation, (2, None), (2, None))

    assert len({sample for batch in batches for sample in batch}) == 16


@pytest.mark.slow
@needs_fsdp2
def test_a_parameter_that_is_not_averaged_ends_all_ranks_and_the_whole_weights_are_kept(islands):
    first, second, *_ = islands.run_ranks(_unfreeze_a_sharded_layer, (2, None), (2, None))

    weights = torch.load(re.search(r"torch.load\('(.*)'\)", first)[1])
    assert (weights["0.weight"].shape, weights["1.weight"].shape) == ((4, 4), (2, 4))
    assert "not averaged" in second


def test_under_slurm_a_node_is_a_worker(islands):
    job = dict(
        SLURM_JOB_ID="7",
        SLURM_STEP_ID="0",
        SLURM_STEP_NODELIST="node[1-2]",
        SLURM_STEP_TASKS_PER_NODE="1(x2)",
        SLURM_NTASKS="2",
        SLURM_STEP_NUM_TASKS="2",
        SLURM_LOCALID="0",
    )
    ranks = islands.run_ranks(
        _find_rank, *((3, dict(job, SLURM_PROCID=node, SLURM_NODEID=node)) for node in "01")
    )

    assert ranks == [((0, 2), True, "3"), *[((0, 2), False, "3")] * 2, *[((1, 2), False, "3")] * 3]


def test_errors_are_raised_in_every_rank(islands):
    expected = [
        "2 ranks were launched as one worker .* but they have no process group",
        "OwnSampler shards the data",
        "w9",
        "ranks of this island have different parameters",
        "rank 0 is trying to stop the run, but rank 1 is trying to take a step",
        "has left the ranks .* out of sync",
    ]
    for errors in islands.run_ranks(_make_mistakes, (2, None)):
        assert re.search(re.compile(".*\n.*".join(expected), re.DOTALL), "\n".join(errors))
