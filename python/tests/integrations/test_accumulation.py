"""What becomes of a recipe's gradient accumulation on several workers."""

import json
import logging
import re

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._integrations.accumulation import choose_split
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT

# An epoch has 83 batches, so its last step is short.
SAMPLES = 166
BATCH = 2
WHOLE = 8
EPOCHS = 2
STEPS = EPOCHS * 11

#: why the subclass ``Dependent`` of each program keeps its accumulation
LISTED_CASES = {
    "trainer": "the model generates its own data",
    "lightning": "the module overrides configure_gradient_clipping",
}


class Probe(nn.Module):
    """The loss has the gradient 1, so that a step shows whether it was the mean of its batches.

    It alternates between 0 and 2.
    """

    def __init__(self, me):
        super().__init__()
        self.weight = nn.Parameter(torch.ones(1))
        self.me = me
        self.batches = 0
        self.steps = []

    def forward(self, number, labels=None):
        if not (self.steps or self.batches):
            self.me.barrier.wait(TIMEOUT)
        self.batches += 1
        with open(f"samples{self.me.rank}", "a") as file:
            print(*number.tolist(), file=file)
        return {"loss": (self.weight - self.weight.detach()).sum() + 2 * (self.batches % 2)}

    def create_optimizer(self):
        optimizer = torch.optim.SGD(self.parameters(), 0.01)
        optimizer.register_step_post_hook(self._stepped)
        return optimizer

    def _stepped(self, *_):
        self.steps.append((self.batches, round(self.weight.grad.item(), 5)))
        self.batches = 0


def data():
    return [{"number": number} for number in range(SAMPLES)]


def with_trainer(me, options):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    from dpwa.transformers import prepare_trainer

    class Watch(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            seen.append((int(state.global_step), args.gradient_accumulation_steps))

        def on_log(self, args, state, control, logs, **_):
            assert logs.get("loss", 0) <= 2, logs

    class Dependent(Trainer):
        reward_funcs = ()

    dpwa.init()
    net = Probe(me)
    seen = []
    resumes = options.pop("resumes", False)
    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        save_steps=5,
        num_train_epochs=EPOCHS,
        max_grad_norm=0,
        logging_steps=4,
        max_steps=options.pop("max_steps", -1),
        per_device_train_batch_size=BATCH,
        gradient_accumulation_steps=WHOLE,
    )
    kind = Dependent if options.pop("depends", False) else Trainer
    trainer = prepare_trainer(
        kind(
            net,
            args,
            train_dataset=data(),
            callbacks=[Watch()],
            optimizers=(net.create_optimizer(), None),
        ),
        **options,
    )
    trainer.train(resumes and "out/checkpoint-5")
    return net, seen, trainer.dpwa


def with_lightning(me, options):
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            self.log("flat", 1.0)
            return self.net(**batch)["loss"]

        def on_train_batch_end(self, output, batch, index):
            is_end = (index + 1) % trainer.accumulate_grad_batches == 0 or trainer.is_last_batch
            assert not is_end or net.batches == 0
            assert trainer.estimated_stepping_batches == STEPS
            if is_end:
                seen.append((int(self.global_step), trainer.accumulate_grad_batches))

        def configure_optimizers(self):
            self.plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(
                net.create_optimizer(), patience=STEPS
            )
            return [self.plateau.optimizer], [
                {"scheduler": self.plateau, "interval": "step", "monitor": "flat"}
            ]

        def on_train_end(self):
            assert (
                trainer.strategy.training.core.feed.split == 1
                or 0 < self.plateau.last_epoch <= STEPS
            )

    class Dependent(Module):
        def configure_gradient_clipping(self, optimizer, **_):
            nn.utils.clip_grad_value_(self.parameters(), 2)

    net = Probe(me)
    seen = []
    resumes = options.pop("resumes", False)
    steps = options.pop("max_steps", -1)
    module = Dependent() if options.pop("depends", False) else Module()
    trainer = L.Trainer(
        strategy=DpwaStrategy(**options),
        accelerator="cpu",
        max_epochs=EPOCHS if steps < 0 else -1,
        max_steps=steps,
        accumulate_grad_batches=WHOLE,
        logger=False,
        enable_progress_bar=False,
        enable_model_summary=False,
        callbacks=ModelCheckpoint("out", "{step}", every_n_train_steps=5, save_top_k=-1),
    )
    trainer.fit(module, DataLoader(data(), BATCH), ckpt_path="out/step=5.ckpt" if resumes else None)
    return net, seen, trainer.strategy.training


def train(me, options):
    if options.pop("is_verbose", False):
        logging.getLogger("dpwa").setLevel(logging.DEBUG)
    program = {"trainer": with_trainer, "lightning": with_lightning}[options.pop("framework")]
    net, seen, training = program(me, options)
    return {
        "steps": net.steps,
        "seen": seen,
        "summary": training.summary,
        "metrics": training.metrics,
        "weight": net.weight.item(),
        "planned": training.steps,
    }


@pytest.mark.parametrize(
    ("accumulation", "workers", "split"),
    [
        (4, 1, 1),
        (4, 2, 2),
        (4, 3, 4),
        (4, 64, 4),
        (12, 5, 6),
        (7, 2, 7),
        (1, 4, 1),
        (8, 1.5, 2),
        (8, 0.5, 1),
    ],
)
def test_the_split_is_the_smallest_divisor_that_reaches_the_workers(accumulation, workers, split):
    assert choose_split(accumulation, workers) == split, (accumulation, workers)


def assert_outputs_of_trainer(folder, result):
    assert result["seen"] == [(step, WHOLE) for step in range(1, STEPS + 1)]
    for step in 5, 10, 15, 20, STEPS:
        checkpoint = folder / f"out/checkpoint-{step}"
        assert json.loads((checkpoint / "trainer_state.json").read_text())["max_steps"] == STEPS
        arguments = torch.load(checkpoint / "training_args.bin", weights_only=False)
        assert arguments.gradient_accumulation_steps == WHOLE


def assert_outputs_of_lightning(folder):
    written = {path.name for path in folder.glob("out/*")} - {"step=22.ckpt"}
    assert written == {f"step={step}.ckpt" for step in (5, 10, 15, 20)}


@pytest.fixture(
    params=[
        pytest.param("trainer", marks=needs("transformers", "accelerate")),
        pytest.param("lightning", marks=needs("lightning")),
    ]
)
def framework(request):
    return request.param


@pytest.fixture
def run_on(workspace, framework):
    def run_on(workers, world_size=None, **options):
        team = workspace.team(
            workers, world_size=world_size, settings="timeout_ms: 300\n" if world_size else ""
        )
        return team.run(train, {"framework": framework, **options})

    return run_on


def assert_accumulates(batches, results):
    steps = [step for result in results for step in result["steps"]]
    assert max(set(steps), key=steps.count) == (batches, 1)
    assert tuple(map(max, zip(*steps))) == (batches, 1)
    for result in results:
        assert result["seen"][-1] == (result["planned"], WHOLE)
        # Transformers 4.51 does not count the short steps.
        assert result["planned"] in (STEPS, STEPS - EPOCHS)
        assert result["summary"].outcome == "completed"


@pytest.mark.versions
def test_three_workers_divide_an_accumulation_of_eight_by_four_and_the_program_sees_its_own_steps(
    run_on, workspace, tmp_path
):
    results = run_on(3)

    assert_accumulates(2, results)
    workspace.assert_read(SAMPLES, EPOCHS)
    assert re.search(
        f"Recipe: 2[12] steps, run as.*accumulation 2 instead of {WHOLE}",
        str(results[0]["summary"]),
    )
    assert results[0]["metrics"].loss_since(dpwa.Metrics()) == pytest.approx(1, abs=0.2)
    assert ", accumulation 2 instead of 8, " in (tmp_path / "output0").read_text()


@pytest.mark.versions
def test_one_of_four_workers_moves_the_weights_as_far_as_one_process_and_resumes_alone_with_the_same_split(
    run_on, workspace, framework, tmp_path
):
    (result,) = run_on(1, world_size=4, max_steps=STEPS)

    assert_accumulates(2, [result])
    assert workspace.samples().total() == pytest.approx(EPOCHS * SAMPLES, abs=2 * BATCH)
    mean_rate = 0.5 if framework == "trainer" else 1  # only the Trainer has a decay
    assert 1 - result["weight"] == pytest.approx(0.01 * STEPS * mean_rate, abs=0.02)
    if framework == "trainer":
        assert_outputs_of_trainer(tmp_path, result)
    else:
        assert_outputs_of_lightning(tmp_path)
    assert_accumulates(2, run_on(1, max_steps=STEPS, resumes=True))


@pytest.mark.versions
@pytest.mark.slow
@pytest.mark.parametrize("case", ["on request", "own data", "listed case"])
def test_the_accumulation_is_kept_on_request_with_own_data_and_in_a_listed_case(
    run_on, framework, tmp_path, case
):
    options, reasons = {
        "on request": ({"divide_accumulation": False}, []),
        "own data": ({"divide_data": False}, ["each worker reads its own data"]),
        "listed case": ({"depends": True}, [LISTED_CASES[framework]]),
    }[case]

    assert_accumulates(WHOLE, run_on(2, is_verbose=True, **options))

    log = (tmp_path / "output0").read_text()
    assert re.search(r"Method \S+, learning rate", log)
    kept = r"keeps the gradient accumulation of 8, because (.*?)\. .*divide_accumulation=True"
    assert re.findall(kept, log) == reasons
