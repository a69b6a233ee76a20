"""What a worker gets from the run when it joins late, or after the others have been lost."""

import contextlib
import copy
import itertools
import os
import re
import shutil
import types
from pathlib import Path
from typing import NamedTuple

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.logs import returns_warnings
from tests.support.programs import replaced
from tests.support.programs.replaced import RATE, STEPS
from tests.support.scripts import callback
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.waiting import until

pytestmark = pytest.mark.versions


def join(outages, program, *arguments):
    """Starts w2 once w1 has trained a while, and returns the result of w2."""
    team = outages.team(2)
    team.start(0, program, *arguments)
    outages.await_workers(team, (outages.folder / "trained").exists)
    team.start(1, program, *arguments)
    return team.result(1)


def assert_stale_copies_are_named(outages, framework):
    _, warnings = join(outages, with_callback_copies, framework)
    assert re.findall(r"Copies\.(\w+) is a copy of the weights.*ema=", warnings) == [
        "module",
        "by_name",
        "library",
    ]


@needs("transformers", "accelerate")
class TestFromTheRelay:
    @pytest.mark.slow
    def test_records_that_are_newer_than_the_weights_neither_stop_the_run_early_nor_count_as_an_earlier_run(
        self, outages, tmp_path
    ):
        team = outages.relay(tmp_path, every=3600)
        team.start(0, improve, 100)
        outages.await_workers(team, (tmp_path / "trained").exists)
        outages.lose(team, [0])
        team.start(1, improve)
        assert team.result(1).outcome == "completed"
        assert set(os.listdir(tmp_path / "out")) == {
            f"checkpoint-{step}" for step in range(10, STEPS + 1, 10)
        }

    @pytest.mark.slow
    def test_a_rerun_gets_the_final_weights_and_leaves_frozen_copies_and_the_last_checkpoint_alone(
        self, outages, tmp_path
    ):
        team = outages.relay(tmp_path)
        last = tmp_path / f"out/checkpoint-{STEPS}/optimizer.pt"
        team.run_one(0, improve)
        written = last.stat().st_mtime_ns
        outages.lose(team, [0])
        rerun = team.run_one(0, improve)
        assert rerun.outcome == "completed"
        assert rerun.error < 0.1
        assert last.stat().st_mtime_ns == written
        assert rerun.are_copies_untouched


class TestJoiners:
    """w1 trains a while and waits. Then w2 joins, takes two steps and reports."""

    @needs_pytorch_2_6
    def test_a_declared_average_and_the_step_size_are_handed_over_and_no_other_copy_is_written(
        self, outages
    ):
        declared, others, step_size = join(outages, with_copies)
        assert declared < 0.1
        assert min(others) > 0.9
        assert step_size == 7.0

    @needs("transformers", "accelerate")
    def test_a_callback_of_the_trainer_is_told_which_of_its_copies_are_stale(self, outages):
        assert_stale_copies_are_named(outages, "trainer")

    @needs("lightning")
    def test_a_callback_of_lightning_is_told_which_of_its_copies_are_stale(self, outages):
        assert_stale_copies_are_named(outages, "lightning")

    @needs("transformers", "accelerate")
    def test_a_trainer_whose_checkpoint_has_vanished_takes_the_model_of_the_run(self, outages):
        assert join(outages, with_vanished_checkpoint, "trainer") < 0.1

    @needs("transformers", "accelerate")
    def test_a_trainer_whose_checkpoint_vanishes_while_it_loads_takes_the_model_of_the_run(
        self, outages, tmp_path
    ):
        assert join(outages, with_rotation_during_load) < 0.1
        assert "continues from the run's model instead" in (tmp_path / "output1").read_text()

    @needs("lightning")
    def test_a_lightning_trainer_whose_checkpoint_has_vanished_takes_the_model_of_the_run(
        self, outages
    ):
        assert join(outages, with_vanished_checkpoint, "lightning") < 0.1

    @needs("transformers", "accelerate", "lightning")
    def test_a_wrong_path_does_not_start_the_run_from_the_beginning(self, outages):
        for error in outages.team(2).run_each(with_wrong_path, "trainer", "lightning"):
            assert re.search("checkpoint-10 does not exist.*Check the path", error)

    @needs("transformers", "accelerate")
    def test_a_start_hook_that_initializes_the_weights_does_not_erase_those_of_the_run(
        self, outages
    ):
        seen = join(outages, with_start_hook, "reset_parameters")
        assert seen["start"] < 0.1
        assert seen["step"] >= 40
        assert seen["error"] < 0.1
        assert (seen["log"][:4], seen["patience"]) == ([10, 20, 30, 40], 3)

    @needs("transformers", "accelerate")
    def test_a_start_hook_that_selects_the_trained_weights_runs_before_the_worker_joins(
        self, outages
    ):
        seen = join(outages, with_start_hook, "freeze")
        assert seen["start"] > 0.9
        assert seen["error"] < 0.1

    @needs("lightning")
    def test_the_state_of_a_lightning_callback_keeps_its_types(self, outages):
        assert join(outages, with_callback_state) == repr(STATE)


STATE = {"best": torch.tensor(0.5), 3: (1, [None, float("inf")]), "name": "a"}


class Reported(Exception):
    pass


class Plain(nn.Linear):
    def __init__(self, me):
        super().__init__(8, 8)
        self.steps = 0
        self.has_joined = me.rank > 0

    def forward(self, labels):
        self.steps += 1
        if self.has_joined and self.steps > 2:
            raise Reported
        if self.steps > 48:
            Path("trained").touch()
            until(lambda: False)
        return {
            "loss": sum((one - 1).square().sum() for one in self.parameters()) / 2,
            "logits": labels,
        }


def arguments_for(folder, **options):
    from transformers import TrainingArguments

    return TrainingArguments(
        folder,
        use_cpu=True,
        report_to="none",
        optim="sgd",
        learning_rate=RATE,
        max_grad_norm=0,
        **options,
    )


class Improved(NamedTuple):
    outcome: str
    error: float
    are_copies_untouched: bool


def improve(me, lost_at=None):
    """Its metric improves in every step. It waits at step 20 until the relay has a copy."""
    from transformers import EarlyStoppingCallback, Trainer

    from dpwa.transformers import prepare_trainer

    def began(_, state, __):
        until(lambda: state.global_step < 20 or "Saved the" in Path("relay.log").read_text())
        if state.global_step == lost_at:
            Path("trained").touch()
            until(lambda: False)

    dpwa.init()
    net = Plain(me)
    net.steps = -STEPS * 3
    initial = net.weight.tolist()
    reference = copy.deepcopy(net)
    net.frozen = copy.deepcopy(net).requires_grad_(False)
    args = arguments_for(
        "out",
        max_steps=STEPS,
        eval_strategy="steps",
        eval_steps=10,
        save_steps=10,
        metric_for_best_model="score",
    )
    trainer = Trainer(
        net,
        args,
        train_dataset=replaced.DATA,
        eval_dataset=replaced.DATA[:8],
        callbacks=[callback(on_step_begin=began), EarlyStoppingCallback(3)],
        compute_metrics=lambda _: {"score": int(trainer.state.global_step)},
    )
    prepare_trainer(trainer).train()
    return Improved(
        trainer.dpwa.summary.outcome,
        replaced.error_of(net),
        initial == reference.weight.tolist() == net.frozen.weight.tolist(),
    )


def with_copies(me):
    net = Plain(me)
    nn.init.zeros_(net.bias)
    average = copy.deepcopy(net)
    reference = copy.deepcopy(net)
    shadow = {name: one.clone() for name, one in net.state_dict().items()}
    declared = copy.deepcopy(net)
    optimizer = torch.optim.SGD([{"params": net.parameters(), "d": 1.0 if me.rank else 7.0}], RATE)
    for batch in itertools.islice(
        dpwa.join(net, optimizer, DataLoader(replaced.DATA, 8), epochs=9, ema=declared),
        2 if me.rank else None,
    ):
        optimizer.zero_grad()
        net(**batch)["loss"].backward()
        optimizer.step()
        for name, weight in net.state_dict().items():
            declared.state_dict()[name].lerp_(weight, 0.2)
            average.state_dict()[name].lerp_(weight, 0.001)
            shadow[name] = 0.999 * shadow[name] + 0.001 * weight
    errors = [
        float((one - 1).abs().mean())
        for one in (*average.state_dict().values(), *shadow.values(), reference.weight)
    ]
    return replaced.error_of(declared), errors, optimizer.param_groups[0]["d"]


def train_in(framework, net, attributes=None, checkpoint=None):
    """Trains until a joiner reports, with a callback that has some attributes."""
    import lightning as L
    from transformers import TrainerCallback

    from dpwa.lightning import DpwaStrategy

    class Copies(TrainerCallback if framework == "trainer" else L.Callback):
        pass

    copies = Copies()
    vars(copies).update(attributes or {})
    with contextlib.suppress(Reported):
        if framework == "trainer":
            plain_trainer(net, copies).train(checkpoint)
        else:
            trainer = L.Trainer(
                strategy=DpwaStrategy(), accelerator="cpu", max_epochs=1, callbacks=[copies]
            )
            trainer.fit(lightning_module(net), DataLoader(replaced.DATA, 8), ckpt_path=checkpoint)


def plain_trainer(net, *callbacks):
    from transformers import Trainer

    from dpwa.transformers import prepare_trainer

    args = arguments_for("out", save_steps=2)
    return prepare_trainer(Trainer(net, args, train_dataset=replaced.DATA, callbacks=[*callbacks]))


def lightning_module(net):
    import lightning as L

    class Module(L.LightningModule):
        def training_step(self, batch):
            return net(**batch)

        def configure_optimizers(self):
            return torch.optim.SGD(net.parameters(), RATE)

    module = Module()
    module.net = net
    return module


@returns_warnings
def with_callback_copies(me, framework):
    dpwa.init()
    net = Plain(me)
    train_in(
        framework,
        net,
        dict(
            module=copy.deepcopy(net),
            by_name=copy.deepcopy(net.state_dict()),
            library=types.SimpleNamespace(
                shadow_params=[one.detach().clone() for one in net.parameters()]
            ),
            model=net,
            views=net.state_dict(),
            teacher=nn.Linear(8, 8),
            zeros=torch.zeros(8),
        ),
    )


def with_vanished_checkpoint(me, framework):
    dpwa.init()
    net = Plain(me)
    train_in(framework, net, checkpoint="out/checkpoint-1" if me.rank else None)
    return replaced.error_of(net)


def with_rotation_during_load(me):
    dpwa.init()
    net = Plain(me)
    trainer = plain_trainer(net)
    # The Trainer calls it between the weights and the optimizer's state.
    create_optimizer = trainer.create_optimizer

    def rotate(*arguments):
        shutil.rmtree("out/checkpoint-2", ignore_errors=True)
        return create_optimizer(*arguments)

    trainer.create_optimizer = rotate
    with contextlib.suppress(Reported):
        trainer.train("out/checkpoint-2" if me.rank else None)
    return replaced.error_of(net)


def with_wrong_path(me, framework):
    dpwa.init()
    try:
        train_in(framework, Plain(me), checkpoint="typo/checkpoint-10")
    except dpwa.ConfigurationError as error:
        return str(error)


def with_start_hook(me, action):
    from transformers import EarlyStoppingCallback, Trainer

    from dpwa.transformers import prepare_trainer

    def began(_, state, __):
        seen.update(start=replaced.error_of(net), step=state.global_step)
        if action == "freeze":
            net.bias.requires_grad_(False)
        else:
            net.reset_parameters()

    dpwa.init()
    net = Plain(me)
    seen = {}
    stopping = EarlyStoppingCallback(9)
    stopping.early_stopping_patience_counter = 0 if me.rank else 3
    args = arguments_for(
        f"out{me.rank}", logging_steps=10, eval_strategy="epoch", metric_for_best_model="loss"
    )
    trainer = Trainer(
        net,
        args,
        train_dataset=replaced.DATA,
        eval_dataset=replaced.DATA,
        callbacks=[callback(on_train_begin=began), stopping],
    )
    try:
        prepare_trainer(trainer).train()
    except Reported:
        log = [int(entry["step"]) for entry in trainer.state.log_history]
        return seen | dict(
            error=replaced.error_of(net), log=log, patience=stopping.early_stopping_patience_counter
        )


def with_callback_state(me):
    import lightning as L

    from dpwa.lightning import DpwaStrategy

    class Stateful(L.Callback):
        def state_dict(self):
            return state

        def load_state_dict(self, saved):
            state.update(saved)

    state = {"best": None, 3: (0, []), "name": "a"} if me.rank else STATE
    module = lightning_module(Plain(me))
    trainer = L.Trainer(
        strategy=DpwaStrategy(), accelerator="cpu", max_epochs=1, callbacks=[Stateful()]
    )
    try:
        trainer.fit(module, DataLoader(replaced.DATA, 8))
    except Reported:
        return repr(state)
