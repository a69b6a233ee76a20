"""Only the saver runs the rest of an unchanged script.

StandbyTests.cs tests the rules, and this module the processes.
"""

import logging
import signal
import sys
from pathlib import Path

import pytest
import torch
import torch.distributed as dist

import dpwa
from tests.support.final_model import fit_and_stand_by, new_net, stand_by, weights_of
from tests.support.programs import island_rank
from tests.support.skips import needs, needs_fsdp2, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT
from tests.support.workspace import SPARSE_WITH_SAVER

pytestmark = needs_pytorch_2_6


def end_with(me, fate):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    net = new_net()
    try:
        training = fit_and_stand_by(me, net)
    finally:
        Path(f"returned{me.rank}").touch()
    if fate == "fails":
        sys.exit(1)
    if fate == "is preempted":
        signal.raise_signal(signal.SIGTERM)
    return training.is_main, training.finish().has_final_model


def terminate_standby(me):
    def on_message(record):
        if getattr(record, "event_name", "") == "StandsBy":
            signal.raise_signal(signal.SIGTERM)

    logging.basicConfig(level=logging.DEBUG, force=True)
    logging.getLogger("dpwa").addFilter(on_message)
    end_with(me, "ends")


def leave(me):
    net = new_net()
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    training = dpwa.Training(net, optimizer, 100)
    for _ in range(5):
        optimizer.step()
        me.barrier.wait(TIMEOUT)
    training.core.merge(leaving=True)
    stand_by(training.core)
    return training.summary.outcome


def train_twice(me):
    net = new_net()
    training = fit_and_stand_by(me, net)
    saved = training.finish().save("model.pt", lambda path: torch.save(weights_of(net), path))
    torch.save((training.is_main, saved, weights_of(net).tolist()), f"between{me.rank}")
    training.close()
    fit_and_stand_by(me, net)
    return "returned"


def take_over_as_island(_):
    from torch.distributed.fsdp import fully_shard

    info = dpwa.init()
    net = new_net().cpu()
    if info.rank == 1:
        dist.init_process_group("gloo")
        fully_shard(net, mesh=dist.device_mesh.init_device_mesh("cpu", (2,)))
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    training = dpwa.Training(net, optimizer, 20)
    while not training.done:
        if training.steps_taken < 5:
            Path(f"met-{training.steps_taken}-{info.rank}").touch()
            island_rank.wait_for(f"met-{training.steps_taken}-*", 2)
        net(torch.randn(64)).sum().backward()
        optimizer.step()
    if info.rank == 0:
        return training.close()  # without releasing the island, as after a preemption
    stand_by(training.core, keeps_model=True)
    return training.is_main, training.is_main_worker, island_rank.whole(net.weight).tolist()


def assert_ended(islands, team, codes, returned):
    assert [process.exitcode for process in team.processes.values()] == codes, islands.output()
    assert sorted(int(file.name[-1]) for file in islands.folder.glob("returned*")) == returned


@pytest.fixture
def method():
    return SPARSE_WITH_SAVER


def test_nobody_repeats_a_script_that_fails_and_its_model_is_kept(islands, tmp_path):
    team = islands.team(2)
    team.run(end_with, "fails", may_die=[0, 1])

    assert_ended(islands, team, [1, 0], returned=[0])
    assert (tmp_path / "dpwa-w1.final.safetensors").exists()


def test_the_next_worker_takes_over_from_a_saver_that_exits_in_its_sigterm_handler(islands):
    team = islands.team(3)

    results = team.run_each(end_with, "is preempted", "ends", "ends", may_die=[0, 2])
    assert results == [None, (True, True), None]
    assert_ended(islands, team, [0, 0, 0], returned=[0, 1])


def test_sigterm_ends_a_worker_that_stands_by_without_the_scripts_handler(islands):
    team = islands.team(2)
    team.run(terminate_standby, may_die=[1])

    assert_ended(islands, team, [0, -signal.SIGTERM], returned=[0])


def test_one_worker_goes_on_if_all_leave(islands):
    team = islands.team(2)

    assert team.run(leave, may_die=[0, 1]) in (["incomplete", None], [None, "incomplete"])
    assert_ended(islands, team, [0, 0], returned=[])


def test_all_workers_follow_into_a_second_training_with_the_savers_weights(islands, tmp_path):
    assert islands.team(3).run(train_twice, may_die=[1, 2]) == ["returned", None, None]

    saved = torch.load(tmp_path / "model.pt").tolist()
    assert [torch.load(tmp_path / f"between{rank}") for rank in range(3)] == [
        (True, "model.pt", saved),
        *[(False, None, saved)] * 2,
    ]


@needs_fsdp2
@needs("safetensors")
def test_a_sharded_island_takes_over_and_keeps_whole_tensors(islands, tmp_path):
    from safetensors.torch import load_file

    _, *ranks = islands.run_ranks(take_over_as_island, (0, None), (2, None))

    kept = load_file(tmp_path / "dpwa-w2.final.safetensors")["weight"].tolist()
    assert ranks == [(True, True, kept), (False, True, kept)]
