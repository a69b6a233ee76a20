"""What libraries such as Unsloth and TRL, trackers and notebooks do with a Trainer."""

import copy
import functools
import inspect
import json
import logging
import os
import re
import subprocess
import sys
import textwrap
import types
from pathlib import Path

import pytest

import dpwa
from tests.support.clusters import free_ports
from tests.support.logs import returns_warnings
from tests.support.scripts import callback
from tests.support.skips import needs
from tests.support.training import Net, Settings
from tests.support.waiting import TIMEOUT
from tests.support.workspace import weights_in

pytestmark = pytest.mark.versions

SAMPLES = 960


def create_trainer(me, kind=None, callbacks=(), settings=None, **options):
    from transformers import Trainer, TrainingArguments

    dpwa.init()
    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        report_to="none",
        optim="sgd",
        num_train_epochs=1,
        **options,
    )
    data = [{"number": number} for number in range(SAMPLES)]
    return (kind or Trainer)(
        Net(me, settings or Settings()), args, train_dataset=data, callbacks=[*callbacks]
    )


def prepare(trainer):
    from dpwa.transformers import prepare_trainer

    return prepare_trainer(trainer)


def assert_one_training(workspace, ways):
    """Each worker binds its methods in another way."""
    results = workspace.team(2).run_each(with_bound_methods, *ways)
    workspace.assert_read(SAMPLES, epochs=1)
    assert workspace.samples().total() < 1.5 * SAMPLES
    for calls, steps, weights in results:
        assert (calls.count("train"), calls.count("training_step")) == (1, steps)
        assert weights == weights_in(workspace.folder / "out/model.safetensors")


@needs("transformers", "accelerate")
class TestMethods:
    def test_methods_that_are_wrapped_in_the_object_before_or_after_dpwa_run_once(self, workspace):
        assert_one_training(workspace, [("wrap", "before"), ("wrap", "after")])

    def test_methods_that_are_replaced_in_the_object_before_or_after_dpwa_run_once(self, workspace):
        assert_one_training(workspace, [("replace", "before"), ("replace", "after")])

    def test_methods_that_are_read_from_the_class_of_the_object_or_set_in_it_run_once(
        self, workspace
    ):
        assert_one_training(workspace, [("from class", "after"), ("in class", "after")])

    @pytest.mark.slow
    def test_a_loop_that_is_compiled_anew_resumes_without_skipping_samples(
        self, workspace, tmp_path
    ):
        workspace.team(2).run(with_rewritten_loop, None)
        for file in tmp_path.glob("samples?"):
            file.rename(f"{file}-before")
        workspace.team(2).run(with_rewritten_loop, True)
        workspace.assert_read(SAMPLES, epochs=1)
        assert workspace.samples("?").total() < SAMPLES

    def test_a_copy_can_be_prepared_and_a_wrapper_can_ask_for_a_checkpoint(self, workspace):
        assert workspace.team(1).run(with_copy_and_partial) == [2]

    def test_dpwa_adds_only_attributes_with_its_own_name(self, workspace):
        assert workspace.team(1).run(added_attributes) == [
            {"dpwa", "_dpwa_worker", "_dpwa_overrides"}
        ]

    def test_a_loop_of_its_own_is_refused_before_its_first_step(self, workspace):
        (error,) = workspace.team(1).run(with_own_loop)
        assert "Own.train() has a loop of its own" in error
        assert not workspace.samples()

    def test_a_loop_of_its_own_that_joins_the_run_ends_normally_and_gets_its_arguments(
        self, workspace
    ):
        assert workspace.team(1).run(with_own_loop_that_joins) == [(False, "completed")]


def with_bound_methods(me, way):
    from transformers import Trainer

    def noted(name, method):
        @functools.wraps(method)
        def call(*arguments, **options):
            calls.append(name)
            return method(*arguments, **options)

        return call

    how, when = way
    trainer = create_trainer(me)
    calls = []
    if when == "after":
        prepare(trainer)
    for name in (
        "train",
        "_inner_training_loop",
        "get_train_dataloader",
        "training_step",
        "_save_checkpoint",
        "save_model",
    ):
        if how == "wrap":
            setattr(trainer, name, noted(name, getattr(trainer, name)))
        elif how == "in class":
            setattr(type(trainer), name, noted(name, getattr(type(trainer), name)))
        else:
            setattr(
                trainer,
                name,
                types.MethodType(
                    noted(name, getattr(Trainer if how == "replace" else type(trainer), name)),
                    trainer,
                ),
            )
    if when == "before":
        prepare(trainer)
    trainer.train(resume_from_checkpoint=True)  # without Dpwa's train(), this needs a checkpoint
    trainer.save_model()
    return calls, trainer.dpwa.steps_taken, trainer.model.layer.weight.tolist()


def with_rewritten_loop(me, resumes):
    from transformers import Trainer

    def stop_after_save(_, __, control):
        control.should_training_stop |= not resumes

    names = dict(vars(sys.modules[Trainer.__module__]))
    exec(textwrap.dedent(inspect.getsource(Trainer._inner_training_loop)), names)
    Trainer._inner_training_loop = names["_inner_training_loop"]
    prepare(create_trainer(me, callbacks=[callback(on_save=stop_after_save)], save_steps=40)).train(
        resumes
    )


def with_copy_and_partial(me):
    trainer = prepare(copy.copy(prepare(create_trainer(me, max_steps=2))))
    trainer.train = functools.partial(trainer.train, resume_from_checkpoint=True)
    trainer.train()
    return trainer.dpwa.steps_taken


def added_attributes(me):
    plain = create_trainer(me, max_steps=2)
    prepared = prepare(create_trainer(me, max_steps=2))
    plain.train()
    prepared.train()
    return set(dir(prepared)) - set(dir(plain))


def with_own_loop(me):
    from transformers import Trainer

    class Own(Trainer):
        def train(self):
            for batch in self.get_train_dataloader():
                self.training_step(self.model, batch)

    try:
        prepare(create_trainer(me, Own)).train()
    except dpwa.ConfigurationError as error:
        return str(error)


def with_own_loop_that_joins(me):
    from transformers import Trainer

    class Own(Trainer):
        def train(self, resume_from_checkpoint=True):
            loader = dpwa.join(
                self.model, self.create_optimizer(), self.get_train_dataloader(), steps=3
            )
            for batch in loader:
                self.model(**batch)["loss"].backward()
                self.optimizer.step()
            return resume_from_checkpoint, loader.finish().summary.outcome

    return prepare(create_trainer(me, Own)).train(resume_from_checkpoint=False)


@needs("transformers", "accelerate")
class TestTrackers:
    @pytest.mark.slow
    def test_a_first_rank_that_is_busy_is_the_only_one_to_open_a_run_and_nobody_warns(
        self, workspace
    ):
        results = workspace.team(2, settings="timeout_ms: 1000\n").run(with_busy_first_rank, True)
        assert results == [(["on_init_end", "on_train_begin"], ""), ([], "")]

    @pytest.mark.slow
    def test_without_a_tracker_the_next_rank_stands_in_and_nobody_warns(self, workspace, tmp_path):
        results = workspace.team(2, settings="timeout_ms: 1000\n").run(with_busy_first_rank, False)
        assert [warnings for _, warnings in results] == ["", ""]
        assert "This worker writes the checkpoints" in (tmp_path / "output1").read_text()


@returns_warnings
def with_busy_first_rank(me, has_tracker):
    """The first step of w1 lasts until w2 could become the main process, as if it compiled the
    model.
    """

    def opens(event):
        def note(_, state, __):
            if state.is_world_process_zero:
                opened.append(event)

        return note

    def stepped(*_):
        if me.rank == 0:
            me.event.wait(TIMEOUT)
        elif trainer.dpwa.done or "late or busy" in Path("output1").read_text():
            me.event.set()
        else:
            me.event.wait(0.3)  # the run must outlast the stall

    opened = []
    logging.getLogger("dpwa").addHandler(logging.StreamHandler())
    logging.getLogger("dpwa").setLevel(logging.DEBUG)
    trainer_callbacks = [callback(on_step_end=stepped)]
    if has_tracker:
        trainer_callbacks.append(
            callback(
                on_init_end=opens("on_init_end"),
                on_train_begin=opens("on_train_begin"),
                on_log=lambda *_: None,
            )
        )
    trainer = prepare(
        create_trainer(me, callbacks=trainer_callbacks, settings=Settings(seconds_per_batch=0.02))
    )
    trainer.train()
    return opened


PROGRAM = """if True:
    import json, os, dpwa, torch
    dpwa.init(invite=2, address=os.environ["ADDRESS"], wait=0)  # as in the first cell, before the frameworks are imported
    import lightning as L
    from transformers import Trainer, TrainingArguments
    from dpwa.transformers import prepare_trainer

    class Net(L.LightningModule):
        def forward(self, labels):
            steps.append(1)
            return {"loss": self.weight.sum()}
        training_step = forward
        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.1)

    def attempt(train):
        steps.clear()
        try:
            train()
            outcomes.append([len(steps), ""])
        except dpwa.ConfigurationError as error:
            outcomes.append([len(steps), str(error)])

    net, data, steps, outcomes = Net(), [{"labels": 0}] * 8, [], []
    net.weight = torch.nn.Parameter(torch.ones(1))
    create = lambda: Trainer(net, TrainingArguments("out", use_cpu=True, report_to="none", max_steps=2), train_dataset=data)
    attempt(lambda: L.Trainer(accelerator="cpu", max_epochs=1, logger=False).fit(net, data))
    attempt((trainer := create()).train)
    attempt(prepare_trainer(trainer).train)
    attempt(create().train)
    os.environ["DPWA_REQUIRE_JOIN"] = "0"
    attempt(create().train)
    json.dump(outcomes, open("outcomes", "w"))
    """


@pytest.mark.slow
@needs("transformers", "accelerate", "lightning")
class TestNotJoined:
    def test_after_init_a_trainer_that_has_not_joined_names_the_remedy_before_its_first_step(
        self, tmp_path
    ):

        variables = {
            **os.environ,
            "ADDRESS": f"127.0.0.1:{free_ports(1)[0]}",
            "XDG_DATA_HOME": str(tmp_path / "data"),
        }
        run = subprocess.run(
            [sys.executable, "-c", PROGRAM],
            cwd=tmp_path,
            env=variables,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        assert run.returncode == 0, run.stderr
        steps, errors = zip(*json.loads((tmp_path / "outcomes").read_text()))
        assert steps == (0, 0, 2, 0, 2)
        for error, expected in zip(
            errors, ["strategy=DpwaStrategy", "prepare_trainer", "^$", "prepare_trainer", "^$"]
        ):
            assert re.search(expected, error)
