"""A replacement is a resume: whatever its source, the user gets what an undisturbed run gives.

tests/python.sh runs a sample.
"""

import base64
import contextlib
import copy
import hashlib
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import types
import zipfile
from pathlib import Path

import markers
import replaced
import torch
from replaced import BEST, EVERY, LOST_AT, RATE, STEPS, TURN
from teams import TIMEOUT, InFolder, Team, needs
from test_adapters import free_ports
from test_main_process import callback, until
from test_scripts import heard
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._data.hashes import fields_of

pytestmark = markers.versions

# The source and who is lost; the ranks that start, those that are lost, and their replacements. If
# all are lost, there is no peer.
ROWS = {
    ("peer", "main"): ([0, 1], [0], [0]),
    ("peer", "other"): ([0, 1], [1], [1]),
    ("relay", "main"): ([0], [0], [1]),
    ("relay", "other"): ([0, 1], [1], [1]),
    ("relay", "all"): ([0, 1], [0, 1], [0, 1]),
    ("checkpoint", "main"): ([0, 1], [0], [0]),
    ("checkpoint", "other"): ([0, 1], [1], [1]),
    ("checkpoint", "all"): ([0, 1], [0, 1], [0, 1]),
}


class Replacing(InFolder):
    def relay(self, folder, keeps=True, every=1):
        """Starts a relay.

        Returns a team with the configuration that ``dpwa run --join`` would write.
        """
        command = [sys.executable, "-m", "dpwa"]
        port, *ports = free_ports(3)
        token = subprocess.run(
            [*command, "token", "--workers", "2", f"127.0.0.1:{port}"],
            capture_output=True,
            text=True,
        ).stdout.strip()
        key = base64.urlsafe_b64decode(token[6:30])[:16]
        (folder / "key").touch(0o600)
        (folder / "key").write_text(key.hex())
        (folder / "dpwa.yaml").write_text(
            json.dumps(
                dict(
                    cluster=f"training-{hashlib.sha256(key).hexdigest()[:12]}",
                    cluster_key={"file": "key"},
                    outage_timeout_ms=0,
                    discovery={"gossip": 2, "seeds": [f"127.0.0.1:{port}"]},
                    policies={"stall_detection": "off", "outlier_filter": "off"},
                    workers=[
                        dict(name=f"w{rank + 1}", host="127.0.0.1", port=own)
                        for rank, own in enumerate(ports)
                    ],
                )
            )
        )
        self.log = folder / "relay.log"
        with self.log.open("w") as log:
            options = ["--keep", "kept", "--save-every", str(every)] if keeps else []
            relay = subprocess.Popen([*command, "relay", token, *options], cwd=folder, stdout=log)
        self.addCleanup(relay.wait)
        self.addCleanup(relay.terminate)
        until(lambda: "listens" in self.log.read_text())
        return Team(self, folder, folder / "dpwa.yaml", 2)

    def await_workers(self, team, condition):
        until(lambda: condition() or not all(one.is_alive() for one in team.processes.values()))
        for rank, process in team.processes.items():
            if not process.is_alive():
                self.fail(
                    (
                        process.exitcode,
                        team.result(rank),
                        [path.read_text() for path in self.folder.rglob("output?")],
                    )
                )

    def lose(self, team, ranks, kept=0):
        until(
            lambda: (
                max(map(int, re.findall(r"Saved .*\((\d+) steps", self.log.read_text())), default=0)
                >= kept
            )
        )
        for rank in ranks:
            until(lambda: f"w{rank + 1} connected" in self.log.read_text())
            team.processes[rank].kill()
        until(lambda: all(f"w{rank + 1} disconnected" in self.log.read_text() for rank in ranks))


@needs("transformers", "accelerate", "lightning")
class Table(Replacing):
    oracles = {}

    def play(self, framework, source, first, lost, replacements):
        """Returns the results of the workers that reach the end, by rank, and the names of the
        files.
        """

        def start(rank, machine, resumes):
            (folder / machine).mkdir()
            (folder / machine / "out").symlink_to(bucket)
            team.start(rank, replaced.train, framework, machine, resumes, len(first) == 1)

        bucket = (folder := self.folder / source) / "bucket"
        bucket.mkdir(parents=True)
        (folder / "turns").touch()
        team = self.relay(folder, keeps=source == "relay")
        for rank in first:
            start(rank, f"first-{rank}", resumes=False)
        self.await_workers(team, lambda: replaced.turns(folder) >= LOST_AT)
        self.lose(team, lost, kept=3 * EVERY * (source == "relay"))
        for rank in lost:
            (folder / f"first-{rank}" / "out").unlink()
        if lost == first:
            bucket = bucket.rename(folder / "mounted-elsewhere")
        (folder / "replaced").touch()
        for rank in replacements:
            start(rank, f"new-{rank}", resumes=source == "checkpoint")
        results = {rank: team.result(rank) for rank in sorted({*first} - {*lost} | {*replacements})}
        for process in team.processes.values():
            process.join(TIMEOUT)
        return results, {str(path.relative_to(bucket)) for path in bucket.rglob("[!.]*")}

    def check(self, framework, source, lost):
        if framework not in self.oracles:
            self.oracles[framework] = self.play(framework, "undisturbed", [0, 1], [], [])
        undisturbed, expected_files = self.oracles[framework]
        results, files = self.play(framework, source, *ROWS[source, lost])
        oracle = undisturbed[0]
        main = results[min(results)]

        # Lightning itself begins a new version of its log when it resumes.
        self.assertEqual(
            expected_files,
            {name for name in files if source != "checkpoint" or "version_1" not in name},
        )
        self.assertEqual((oracle["best"], True), (main["best"], str(BEST) in oracle["best"]))
        self.assertEqual(
            [[*range(EVERY, STEPS + 1, EVERY)]] * 2,
            [[step for step, _ in one["rates"]] for one in (oracle, main)],
        )
        for (_, expected), (_, rate) in zip(oracle["rates"][:-1], main["rates"]):
            # The steps of w2 may be on their way.
            self.assertAlmostEqual(expected, rate, delta=RATE / TURN)
        self.assertLess(main["average"], main["limit"] + 0.001)
        # The anchor lacks a residual.
        self.assertLess(
            max(results[rank]["start"] for rank in ROWS[source, lost][2]), 0.9 * oracle["start"]
        )
        self.assertEqual(
            [main["summary"]] * len(results), [one["summary"] for one in results.values()]
        )
        self.assertEqual(oracle["summary"][:2], main["summary"][:2])


# The gate runs these rows. It tests the Trainer with a relay in test_rollback.py.
GATE_ROWS = [
    ("lightning", "peer", "main"),
    ("loop", "checkpoint", "all"),
]


def add_test_of_row(framework, source, lost):
    def test(self):
        self.check(framework, source, lost)

    if (framework, source, lost) not in GATE_ROWS:
        test = markers.slow(test)
    setattr(Table, f"test_{framework}_from_{source}_after_{lost}", test)


for framework, (source, lost) in itertools.product(("trainer", "lightning", "loop"), ROWS):
    add_test_of_row(framework, source, lost)


@needs()
class Experiments(Replacing):
    def test_a_newcomer_is_refused_by_name_unless_only_its_machine_or_its_data_differ(self):
        team = self.relay(self.folder)
        team.start(0, enter, {"stays": True})
        self.await_workers(team, (self.folder / "trained").exists)
        for change, verdict in [
            (
                {"seed": 2},
                "refused.*its frozen weights \\(base.weight.*--run NAME.*--continue-anyway",
            ),
            ({"lr": 0.02}, "refused.*its learning rate \\(0.02 instead of 0.01"),
            ({"weight_decay": 0.1, "batch": 4}, "refused.*its weight decay"),
            ({"lr": 0.02, "batch": 16}, "^PeerHasOtherSettings.*its learning rate"),
            ({"seed": 2, "resumes": True}, "refused.*its frozen weights"),
            ({"batch": 4, "dtype": torch.bfloat16, "folder": "/mnt/b"}, "^$"),
            ({"levels": 127}, "^$"),
            ({"levels": 7}, "^$"),
            ({"folder": "/mnt/b"}, "^$"),
            ({"shift": 1}, "^DividesOtherData.*chat template.*PYTHONHASHSEED"),
        ]:
            with self.subTest(str(change)):
                team.start(1, enter, change)
                error, warnings = team.result(1)
                team.processes[1].join(TIMEOUT)
                self.assertRegex(
                    error
                    or "".join(
                        re.findall(
                            "(?:ContinuesOtherExperiment|PeerHasOtherSettings|DividesOtherData).*",
                            warnings,
                        )
                    ),
                    verdict,
                )
        self.assertTrue(team.processes[0].is_alive())

    def test_a_checkpoint_alone_tells_that_the_data_have_changed(self):
        team = self.team(2)
        team.start(0, enter, {"stays": True})
        self.await_workers(team, (self.folder / "trained").exists)
        until(lambda: zipfile.is_zipfile(self.folder / "trained"))
        team.processes[0].kill()
        team.start(1, enter, {"scale": 2, "resumes": True})
        error, warnings = team.result(1)
        self.assertIsNone(error)
        self.assertRegex(warnings, "DividesOtherData.*an earlier worker")

    def test_samples_with_other_numbers_of_tokens_have_the_same_fields_and_so_are_compared(self):
        for kind in (dict, types.SimpleNamespace):
            short = fields_of(kind(input_ids=[1, 2]))
            long = fields_of(kind(input_ids=[1, 2, 3]))
            self.assertEqual(short.keys(), long.keys())
            self.assertNotEqual(short, long)


@needs("transformers", "accelerate")
class FromTheRelay(Replacing):
    @markers.slow
    def test_records_that_are_newer_than_the_weights_neither_stop_the_run_early_nor_count_as_an_earlier_run(
        self,
    ):
        team = self.relay(self.folder, every=3600)
        team.start(0, improve, 100)
        self.await_workers(team, (self.folder / "trained").exists)
        self.lose(team, [0])
        team.start(1, improve, None)
        self.assertEqual("completed", team.result(1)[0])
        self.assertEqual(
            {f"checkpoint-{step}" for step in range(10, STEPS + 1, 10)},
            set(os.listdir(self.folder / "out")),
        )

    @markers.slow
    def test_a_rerun_gets_the_final_weights_and_leaves_frozen_copies_and_the_last_checkpoint_alone(
        self,
    ):
        team = self.relay(self.folder)
        last = self.folder / f"out/checkpoint-{STEPS}/optimizer.pt"
        team.run(improve, None)
        written = last.stat().st_mtime_ns
        self.lose(team, [0])
        ((outcome, error, are_copies_untouched),) = team.run(improve, None)
        self.assertEqual(
            ("completed", True, written), (outcome, error < 0.1, last.stat().st_mtime_ns)
        )
        self.assertTrue(are_copies_untouched)


def improve(me, lost_at):
    """Its metric improves in every step. It waits at step 20 until the relay has a copy."""
    from transformers import EarlyStoppingCallback, Trainer, TrainingArguments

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
    args = TrainingArguments(
        "out",
        use_cpu=True,
        report_to="none",
        optim="sgd",
        learning_rate=RATE,
        max_grad_norm=0,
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
    return (
        trainer.dpwa.summary.outcome,
        replaced.error_of(net),
        initial == reference.weight.tolist() == net.frozen.weight.tolist(),
    )


@heard
def enter(me, change):
    class Augmented(list):
        def __getitem__(self, number):
            return dict(
                input=(torch.arange(64.0) * number).sin().to(dtype) * change.get("scale", 1),
                noise=os.urandom(4),
                label=(number + change.get("shift", 0)) % 4,
                path=f"{change.get('folder', 'data')}/{number}.png",
            )

    torch.manual_seed(change.get("seed", 1))
    dtype = change.get("dtype", torch.float32)
    net = nn.ModuleDict(
        dict(base=nn.Linear(64, 64).requires_grad_(False).to(dtype), head=nn.Linear(64, 4))
    )
    if levels := change.get("levels"):
        net.base.weight.copy_((net.base.weight * 8 * levels).round() / 8 / levels)
    optimizer = torch.optim.AdamW(
        net.head.parameters(), change.get("lr", 0.01), weight_decay=change.get("weight_decay", 0)
    )
    if change.get("resumes"):
        optimizer.load_state_dict(torch.load("trained"))
    loader = dpwa.join(
        net,
        optimizer,
        DataLoader(Augmented(range(800)), change.get("batch", 8), shuffle=True),
        epochs=1,
    )
    try:
        loader.training.begin()
    except dpwa.ConfigurationError as error:
        return f"refused: {error}"
    if change.get("stays"):
        for batch in itertools.islice(loader, 30):
            net.head(batch["input"]).sum().backward()
            optimizer.step()
        torch.save(optimizer.state_dict(), "trained")
        me.event.wait(TIMEOUT)
    return None


class Joiners(Replacing):
    """w1 trains a while and waits. Then w2 joins, takes two steps and reports."""

    def join(self, program, *arguments):
        team = self.team(2)
        team.start(0, program, *arguments)
        self.await_workers(team, (self.folder / "trained").exists)
        team.start(1, program, *arguments)
        return team.result(1)

    @needs()
    def test_a_declared_average_and_the_step_size_are_handed_over_and_no_other_copy_is_written(
        self,
    ):
        declared, others, step_size = self.join(with_copies)
        self.assertLess(declared, 0.1)
        self.assertGreater(min(others), 0.9)
        self.assertEqual(7.0, step_size)

    @needs("transformers", "accelerate")
    def test_a_callback_of_the_trainer_is_told_which_of_its_copies_are_stale(self):
        self.assert_stale_copies_are_named("trainer")

    @needs("lightning")
    def test_a_callback_of_lightning_is_told_which_of_its_copies_are_stale(self):
        self.assert_stale_copies_are_named("lightning")

    def assert_stale_copies_are_named(self, framework):
        _, warnings = self.join(with_callback_copies, framework)
        self.assertEqual(
            ["module", "by_name", "library"],
            re.findall(r"Copies\.(\w+) is a copy of the weights.*ema=", warnings),
        )

    @needs("transformers", "accelerate")
    def test_a_trainer_whose_checkpoint_has_vanished_takes_the_model_of_the_run(self):
        self.assertLess(self.join(with_vanished_checkpoint, "trainer"), 0.1)

    @needs("transformers", "accelerate")
    def test_a_trainer_whose_checkpoint_vanishes_while_it_loads_takes_the_model_of_the_run(self):
        self.assertLess(self.join(with_rotation_during_load), 0.1)
        self.assertIn(
            "continues from the run's model instead", (self.folder / "output1").read_text()
        )

    @needs("lightning")
    def test_a_lightning_trainer_whose_checkpoint_has_vanished_takes_the_model_of_the_run(self):
        self.assertLess(self.join(with_vanished_checkpoint, "lightning"), 0.1)

    @needs("transformers", "accelerate", "lightning")
    def test_a_wrong_path_does_not_start_the_run_from_the_beginning(self):
        for error in self.team(2).run(with_wrong_path, "trainer", "lightning"):
            self.assertRegex(error, "checkpoint-10 does not exist.*Check the path")

    @needs("transformers", "accelerate")
    def test_a_start_hook_that_initializes_the_weights_does_not_erase_those_of_the_run(self):
        seen = self.join(with_start_hook, "reset_parameters")
        self.assertEqual(
            (True, True, True), (seen["start"] < 0.1, seen["step"] >= 40, seen["error"] < 0.1)
        )
        self.assertEqual(([10, 20, 30, 40], 3), (seen["log"][:4], seen["patience"]))

    @needs("transformers", "accelerate")
    def test_a_start_hook_that_selects_the_trained_weights_runs_before_the_worker_joins(self):
        seen = self.join(with_start_hook, "freeze")
        self.assertEqual((True, True), (seen["start"] > 0.9, seen["error"] < 0.1))

    @needs("lightning")
    def test_the_state_of_a_lightning_callback_keeps_its_types(self):
        self.assertEqual(repr(STATE), self.join(with_callback_state))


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

    copies = type("Copies", (TrainerCallback if framework == "trainer" else L.Callback,), {})()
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
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    args = TrainingArguments(
        "out",
        use_cpu=True,
        report_to="none",
        optim="sgd",
        learning_rate=RATE,
        max_grad_norm=0,
        save_steps=2,
    )
    return prepare_trainer(Trainer(net, args, train_dataset=replaced.DATA, callbacks=[*callbacks]))


def lightning_module(net):
    import lightning as L

    module = type(
        "Module",
        (L.LightningModule,),
        dict(
            training_step=lambda _, batch: net(**batch),
            configure_optimizers=lambda _: torch.optim.SGD(net.parameters(), RATE),
        ),
    )()
    module.net = net
    return module


@heard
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
    from transformers import EarlyStoppingCallback, Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    def began(_, state, __):
        seen.update(start=replaced.error_of(net), step=state.global_step)
        net.bias.requires_grad_(False) if action == "freeze" else net.reset_parameters()

    dpwa.init()
    net = Plain(me)
    seen = {}
    stopping = EarlyStoppingCallback(9)
    stopping.early_stopping_patience_counter = 0 if me.rank else 3
    args = TrainingArguments(
        f"out{me.rank}",
        use_cpu=True,
        report_to="none",
        optim="sgd",
        learning_rate=RATE,
        max_grad_norm=0,
        logging_steps=10,
        eval_strategy="epoch",
        metric_for_best_model="loss",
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

    state = {"best": None, 3: (0, []), "name": "a"} if me.rank else STATE
    net = Plain(me)
    stateful = type(
        "Stateful",
        (L.Callback,),
        dict(state_dict=lambda _: state, load_state_dict=lambda _, saved: state.update(saved)),
    )
    module = lightning_module(net)
    try:
        L.Trainer(
            strategy=DpwaStrategy(), accelerator="cpu", max_epochs=1, callbacks=[stateful()]
        ).fit(module, DataLoader(replaced.DATA, 8))
    except Reported:
        return repr(state)
