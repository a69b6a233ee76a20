"""One process is the oracle: each program runs alone and under Dpwa, and must read, schedule, call
back, log, write and predict the same.

With ``ddp_ranks``, the oracle is DDP.
The programs count their samples themselves, and the summary is held against that count.
"""

import functools
import itertools
import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from torch.optim.lr_scheduler import LinearLR, StepLR
from torch.utils.data import DataLoader, DistributedSampler, IterableDataset

import dpwa
from tests.support.skips import needs
from tests.support.training import RATE, Net, Settings
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.versions

# The steps of one process. Those of DDP are divided by its ranks.
SAMPLES = 640
EPOCHS = 3
BATCH = 8
WORKERS = 2
LOG_EVERY = 40
PER_EPOCH = SAMPLES // BATCH
STEPS = EPOCHS * PER_EPOCH

# A step must take longer than an exchange usually does, or the run would be over before the workers
# have heard of each other.
USUAL = Settings(seconds_per_batch=0.005)


class Observed:
    """The samples, events and files that the programs have left in the folder, which is emptied for
    the next run.
    """

    def __init__(self, workspace, ranks):
        self._ranks = ranks
        folder = workspace.folder
        out = workspace.folder / "out"
        self.samples = workspace.samples()
        # If workers are absent at the end, a hidden file keeps them from overwriting the final
        # model later.
        self.files = sorted(
            (path.name for path in out.iterdir() if path.suffix != ".dpwa"),
            key=lambda name: (len(name), name),
        )
        self._events = [
            list(map(json.loads, file.read_text().splitlines()))
            for file in sorted(folder.glob("events*"))
        ]
        shutil.rmtree(out)
        for file in *folder.glob("samples*"), *folder.glob("events*"):
            file.unlink()

    def events(self, rank, kind):
        return [value for one, value in self._events[rank] if one == kind]

    def longest_step(self, rank):
        """Returns the most steps of all workers that the run has taken during one step of a worker."""
        clocks = [clock * self._ranks for _, _, clock in self.events(rank, "step")]
        return max(after - before for before, after in itertools.pairwise([*clocks, STEPS]))


def note(me, kind, value):
    with open(f"events{me.rank}", "a") as file:
        print(json.dumps([kind, value]), file=file)


def note_step(me, optimizer, step, epoch=None):
    """Notes the rate of the next step, and its position in the unit of the schedule."""
    note(
        me,
        "step",
        [
            int(step + 1e-6) if epoch is None else int(epoch),
            optimizer.param_groups[0]["lr"],
            float(step),
        ],
    )


def option(ranks):
    return {"ddp_ranks": ranks} if ranks > 1 else {}


class Predictor(Net):
    def forward(self, number):
        return (
            super().forward(number)
            if self.training
            else self.layer((number[:, None] * torch.arange(1.0, 5)).sin())[:, 0]
        )


class Stream(IterableDataset):
    def __iter__(self):
        return ({"number": number} for number in range(SAMPLES))


def data_of(is_streamed):
    return Stream() if is_streamed else list(Stream())


def shards_of(rank, world_size):
    import datasets.distributed

    stream = datasets.Dataset.from_list(list(Stream())).to_iterable_dataset(num_shards=4)
    return datasets.distributed.split_dataset_by_node(stream, rank, world_size)


def with_trainer(me, settings, is_streamed, ranks):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    from dpwa.transformers import prepare_trainer

    class Watch(TrainerCallback):
        def on_step_begin(self, args, state, control, optimizer, **_):
            note_step(me, optimizer, state.global_step if me.is_oracle else trainer.dpwa.clock)

        def on_epoch_end(self, args, state, control, **_):
            note(me, "epoch", round(state.global_step * ranks / PER_EPOCH))

        def on_log(self, args, state, control, logs, **_):
            if state.is_world_process_zero and "loss" in logs:
                note(me, "log", int(state.global_step))

    if not me.is_oracle:
        dpwa.init()
    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        optim="sgd",
        learning_rate=RATE,
        per_device_train_batch_size=BATCH,
        num_train_epochs=EPOCHS,
        max_steps=STEPS if is_streamed else -1,
        logging_steps=LOG_EVERY // ranks,
        save_steps=2 * LOG_EVERY // ranks,
    )
    trainer = Trainer(
        Predictor(me, settings), args, train_dataset=data_of(is_streamed), callbacks=[Watch()]
    )
    trainer = trainer if me.is_oracle else prepare_trainer(trainer, **option(ranks))
    trainer.train()
    trainer.save_model()
    note(me, "predictions", trainer.predict(data_of(False)).predictions.tolist())
    return None if me.is_oracle else trainer.dpwa.summary


def with_lightning(me, settings, is_streamed, ranks):
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.loggers.logger import DummyLogger
    from lightning.pytorch.utilities import rank_zero_only

    from dpwa.lightning import DpwaStrategy

    class Logger(DummyLogger):
        @rank_zero_only
        def log_metrics(self, metrics, step):
            note(me, "log", int(step))

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = Predictor(me, settings)

        def train_dataloader(self):
            data = (
                shards_of(trainer.global_rank, trainer.world_size)
                if is_streamed
                else data_of(is_streamed)
            )
            return DataLoader(data, BATCH, shuffle=not is_streamed)

        def training_step(self, batch):
            step = self.global_step if me.is_oracle else trainer.strategy.training.clock
            note_step(me, trainer.optimizers[0], step, self.current_epoch if is_streamed else None)
            self.log("loss", loss := self.net(**batch)["loss"])
            return loss

        def predict_step(self, batch):
            return self.net(**batch)

        def on_train_epoch_end(self):
            note(me, "epoch", int(self.current_epoch))

        def configure_optimizers(self):
            optimizer = torch.optim.SGD(self.parameters(), RATE)
            scheduler = (
                StepLR(optimizer, 1, 0.5)
                if is_streamed
                else LinearLR(optimizer, 1, 0, trainer.estimated_stepping_batches)
            )
            return {
                "optimizer": optimizer,
                "lr_scheduler": {
                    "scheduler": scheduler,
                    "interval": "epoch" if is_streamed else "step",
                },
            }

    world = dict(devices=ranks) if me.is_oracle else dict(strategy=DpwaStrategy(**option(ranks)))
    trainer = L.Trainer(
        accelerator="cpu",
        max_epochs=EPOCHS,
        logger=Logger(),
        log_every_n_steps=LOG_EVERY // ranks,
        enable_progress_bar=False,
        enable_model_summary=False,
        callbacks=ModelCheckpoint("out", "{epoch}", save_top_k=-1),
        **world,
    )
    trainer.fit(module := Module())
    trainer.save_checkpoint("out/final")
    note(
        me,
        "predictions",
        torch.cat(trainer.predict(module, DataLoader(data_of(False), 64))).tolist(),
    )
    return None if me.is_oracle else trainer.strategy.training.summary


def with_accelerate(me, settings, is_streamed, ranks):
    from accelerate import Accelerator

    if not me.is_oracle:
        dpwa.init()
    accelerator = Accelerator(cpu=True)
    net = Predictor(me, settings)
    optimizer = torch.optim.SGD(net.parameters(), RATE)
    loader = DataLoader(data_of(is_streamed), BATCH, not is_streamed)
    net, optimizer, loader, scheduler = accelerator.prepare(
        net, optimizer, loader, LinearLR(optimizer, 1, 0, STEPS)
    )
    summary = train(me, net, optimizer, loader, scheduler, None, ranks)
    batches = accelerator.prepare(DataLoader(data_of(False), 64))
    note(
        me,
        "predictions",
        torch.cat(
            [accelerator.gather_for_metrics(net.eval()(**batch).detach()) for batch in batches]
        ).tolist(),
    )
    return summary


def with_loop(me, settings, is_streamed, ranks):
    if is_ddp := me.is_oracle and ranks > 1:
        torch.distributed.init_process_group("gloo")
    net = Predictor(me, settings)
    optimizer = torch.optim.SGD(net.parameters(), RATE)
    if is_streamed:
        data = shards_of(me.rank, 1 if me.is_oracle else WORKERS)
    else:
        data = data_of(False)
    sampler = DistributedSampler(data) if is_ddp else None
    loader = DataLoader(data, BATCH, not (is_streamed or sampler), sampler)
    scheduler = (
        StepLR(optimizer, 1, 0.5)
        if is_streamed
        else LinearLR(optimizer, 1, 0, EPOCHS * len(loader))
    )
    net = torch.nn.parallel.DistributedDataParallel(net) if is_ddp else net
    summary = train(me, net, optimizer, loader, scheduler, "epoch" if is_streamed else None, ranks)
    note(me, "predictions", net.eval()(torch.arange(SAMPLES)).tolist())
    return summary


def train(me, net, optimizer, loader, scheduler, interval, ranks):
    training = None
    steps = 0
    every = LOG_EVERY // ranks
    if not me.is_oracle:
        loader = dpwa.join(
            net,
            optimizer,
            loader,
            EPOCHS,
            scheduler=scheduler,
            scheduler_interval=interval,
            ddp_ranks=ranks,
        )
        training = loader.training
    os.makedirs("out", exist_ok=True)
    for epoch in range(training.epoch if training else 0, EPOCHS):
        for batch in loader:
            if not training:
                note_step(me, optimizer, steps, epoch if interval else None)
            elif not training.done:
                note_step(me, optimizer, training.clock, training.epoch if interval else None)
            optimizer.zero_grad()
            net(batch["number"])["loss"].backward()
            optimizer.step()
            steps += 1
            if not interval:
                scheduler.step()
            due = training.every(every) if training else steps % every == 0 and steps
            if due and (training.is_main if training else me.rank == 0):
                note(me, "log", due)
        if interval:
            scheduler.step()
        note(me, "epoch", epoch)
        if training.is_main if training else me.rank == 0:
            Path("out", f"epoch{epoch}").touch()
    return loader.finish().summary if training else None


PROGRAM_NEEDS = {
    with_trainer: needs("transformers", "accelerate"),
    with_lightning: needs("lightning", "datasets"),
    with_accelerate: needs("accelerate"),
    with_loop: needs("datasets"),
}


def in_each_framework(in_gate):
    """Runs a test with each program. All but one are too slow for the gate."""
    cases = [
        pytest.param(program, marks=[skip] if program is in_gate else [skip, pytest.mark.slow])
        for program, skip in PROGRAM_NEEDS.items()
    ]
    return pytest.mark.parametrize("program", cases)


def compare(workspace, program, *situations, is_streamed=False, ranks=1):
    program = functools.partial(program, is_streamed=is_streamed, ranks=ranks)
    workspace.team(ranks, is_oracle=True).run(program, Settings())
    oracle = Observed(workspace, ranks)
    assert oracle.samples == dict.fromkeys(range(SAMPLES), EPOCHS)
    assert len(oracle.events(0, "log")) == STEPS // LOG_EVERY

    for run in situations:
        print(run.__name__)  # for the report of a failure
        summaries = run(workspace, program)
        has_restart = run == run_with_restart
        ours = Observed(workspace, ranks)
        assert_same_samples(oracle, ours, summaries, has_restart)
        assert_same_schedule(oracle, ours, ranks)
        assert_same_events(oracle, ours, has_restart)
        if ranks == 1:
            assert_same_predictions(oracle, ours)


def run_with_slow_rank_0(workspace, program):
    return workspace.team(WORKERS).run_each(program, replace(USUAL, follows=3), USUAL)


def run_with_2_of_8(workspace, program):
    return workspace.team(WORKERS, world_size=8).run_each(program, USUAL, replace(USUAL, follows=3))


def run_with_restart(workspace, program):
    """w2 is killed in the first epoch, and is back in the second."""
    team = workspace.team(WORKERS)
    team.start(0, program, replace(USUAL, events=[("meet", 20), ("meet", 90), ("meet", 91)]))
    team.start(1, program, replace(USUAL, events=[("meet", 20), ("kill", 20)]))
    assert team.result(1, may_die=True) is None
    (workspace.folder / "events1").unlink()
    team.barrier.wait(TIMEOUT)
    team.start(1, program, USUAL)
    return team.result(0), team.result(1)


def assert_same_samples(oracle, ours, summaries, has_restart):
    assert oracle.samples - ours.samples == {}
    for summary in summaries:
        assert summary.outcome == "completed"
        assert summary.samples_read == oracle.samples.total()
        assert summary.samples_unread == 0
        # A killed worker has not reported its last batches.
        unreported = ours.samples.total() - summary.samples_read - summary.samples_read_twice
        assert unreported in range(20 * BATCH * has_restart + 1)


def assert_same_schedule(oracle, ours, ranks):
    tolerance = 1.01 * RATE * ranks / STEPS
    expected = {position: rate for position, rate, _ in oracle.events(0, "step")}
    for position, rate, _ in ours.events(0, "step") + ours.events(1, "step"):
        assert rate == pytest.approx(expected.get(position, 0), abs=tolerance), position


def assert_same_events(oracle, ours, has_restart):
    epochs = oracle.events(0, "epoch")
    assert_fired(epochs, ours.events(0, "epoch"), ours.longest_step(0))
    assert_fired(epochs[has_restart:], ours.events(1, "epoch"), ours.longest_step(1))
    assert_fired(oracle.events(0, "log"), ours.events(0, "log"), ours.longest_step(0))
    assert ours.events(1, "log") == []
    assert_fired(oracle.files, ours.files, ours.longest_step(0))


def assert_same_predictions(oracle, ours):
    """There is one for each sample, in order.

    Their values differ a little, because the workers average their steps.
    """
    (expected,) = oracle.events(0, "predictions")
    (predicted,) = ours.events(0, "predictions")
    assert [len(expected), len(predicted)] == [SAMPLES, SAMPLES]
    assert torch.corrcoef(torch.tensor([expected, predicted]))[0, 1] > 0.9


def assert_fired(expected, seen, longest_step):
    """A worker fires once for the multiples that the run passes in one of its steps, which are
    several only on a stalling machine.
    """
    if longest_step > LOG_EVERY:
        expected = [one for one in expected if one in seen or one == expected[-1]]
    assert seen == expected


@in_each_framework(in_gate=with_lightning)
def test_indexed_data_match_one_process(workspace, program):
    compare(workspace, program, run_with_slow_rank_0, run_with_2_of_8, run_with_restart)


@in_each_framework(in_gate=with_loop)
def test_streamed_data_match_one_process(workspace, program):
    compare(
        workspace,
        program,
        run_with_slow_rank_0,
        run_with_2_of_8,
        run_with_restart,
        is_streamed=True,
    )


@in_each_framework(in_gate=with_accelerate)
def test_with_ddp_ranks_the_steps_match_ddp(workspace, program):
    compare(workspace, program, run_with_2_of_8, ranks=2)
