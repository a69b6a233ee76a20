"""Only the saver runs the rest of an unchanged script.

StandbyTests.cs tests the rules, and this module the processes.
"""

import logging
import signal
import sys
from pathlib import Path

import islands
import torch
import torch.distributed as dist
from teams import TIMEOUT, needs
from test_end import fit, new_net, weights_of
from test_islands import IslandCase, needs_fsdp2

import dpwa
from dpwa._process.identity import current_training


def stand_by(training, keeps_model=False):
    from dpwa._integrations import (
        standby,  # it needs a newer PyTorch than the oldest that discovers these tests
    )

    standby.stand_by(training)
    if keeps_model:
        training.finish()


def train(me, net):
    fit(me, net, 0.01, steps=20)
    training = current_training()
    stand_by(training)
    stand_by(training, keeps_model=True)
    return training


def end_with(me, fate):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    net = new_net()
    try:
        training = train(me, net)
    finally:
        Path(f"returned{me.rank}").touch()
    if fate == "fails":
        sys.exit(1)
    if fate == "is preempted":
        signal.raise_signal(signal.SIGTERM)
    return training.is_main, training.finish().has_final_model


def terminate_standby(me, _):
    def on_message(record):
        if getattr(record, "event_name", "") == "StandsBy":
            signal.raise_signal(signal.SIGTERM)

    logging.basicConfig(level=logging.DEBUG, force=True)
    logging.getLogger("dpwa").addFilter(on_message)
    end_with(me, "ends")


def leave(me, _):
    net = new_net()
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    training = dpwa.Training(net, optimizer, 100)
    for _ in range(5):
        optimizer.step()
        me.barrier.wait(TIMEOUT)
    training.core.merge(leaving=True)
    stand_by(training.core)
    return training.summary.outcome


def train_twice(me, _):
    net = new_net()
    training = train(me, net)
    saved = training.finish().save("model.pt", lambda path: torch.save(weights_of(net), path))
    torch.save((training.is_main, saved, weights_of(net).tolist()), f"between{me.rank}")
    training.close()
    train(me, net)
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
            islands.wait_for(f"met-{training.steps_taken}-*", 2)
        net(torch.randn(64)).sum().backward()
        optimizer.step()
    if info.rank == 0:
        return training.close()  # without releasing the island, as after a preemption
    stand_by(training.core, keeps_model=True)
    return training.is_main, training.is_main_worker, islands.whole(net.weight).tolist()


@needs()
class Standby(IslandCase):
    method = "sparse\nfinal_model: saver"

    def assert_ended(self, team, codes, returned):
        self.assertEqual(
            codes, [process.exitcode for process in team.processes.values()], self.output()
        )
        self.assertEqual(
            returned, sorted(int(file.name[-1]) for file in self.folder.glob("returned*"))
        )

    def test_nobody_repeats_a_script_that_fails_and_its_model_is_kept(self):
        team = self.team(2)
        team.run(end_with, "fails", "fails")

        self.assert_ended(team, [1, 0], returned=[0])
        self.assertTrue((self.folder / "dpwa-w1.final.safetensors").exists())

    def test_the_next_worker_takes_over_from_a_saver_that_exits_in_its_sigterm_handler(self):
        team = self.team(3)

        self.assertEqual(
            [None, (True, True), None], team.run(end_with, "is preempted", "ends", "ends")
        )
        self.assert_ended(team, [0, 0, 0], returned=[0, 1])

    def test_sigterm_ends_a_worker_that_stands_by_without_the_scripts_handler(self):
        team = self.team(2)
        team.run(terminate_standby, 0, 0)

        self.assert_ended(team, [0, -signal.SIGTERM], returned=[0])

    def test_one_worker_goes_on_if_all_leave(self):
        team = self.team(2)

        self.assertCountEqual(["incomplete", None], team.run(leave, 0, 0))
        self.assert_ended(team, [0, 0], returned=[])

    def test_all_workers_follow_into_a_second_training_with_the_savers_weights(self):
        self.assertEqual(["returned", None, None], self.team(3).run(train_twice, 0, 0, 0))

        saved = torch.load(self.folder / "model.pt").tolist()
        self.assertEqual(
            [(True, "model.pt", saved), *[(False, None, saved)] * 2],
            [torch.load(self.folder / f"between{rank}") for rank in range(3)],
        )

    @needs_fsdp2
    @needs("safetensors")
    def test_a_sharded_island_takes_over_and_keeps_whole_tensors(self):
        from safetensors.torch import load_file

        _, *ranks = self.run_ranks(take_over_as_island, (0, None), (2, None))

        kept = load_file(self.folder / "dpwa-w2.final.safetensors")["weight"].tolist()
        self.assertEqual([(True, True, kept), (False, True, kept)], ranks)
