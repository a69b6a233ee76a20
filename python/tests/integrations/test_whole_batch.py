"""A divided batch keeps the recipe's objective: its clipping, and its mean over tokens."""

import contextlib
import math
import sys
from types import ModuleType
from unittest import mock

import pytest
import torch
from torch import nn
from torch.nn.utils import clip_grad_norm_
from torch.utils.data import DataLoader, SequentialSampler

import dpwa
from dpwa._integrations.accumulation import DividedBatch
from dpwa._integrations.whole_batch import WholeBatchClipping, WholeBatchTokens, scale_gradients
from tests.support.devices import DEVICE, GPU
from tests.support.skips import needs, needs_pytorch_2_6, needs_simulated_gpu

SPLIT = 4
SAMPLES = 192


@pytest.fixture
def net():
    return nn.Linear(1, 1).to(DEVICE)


@pytest.fixture
def clipping(net):
    return WholeBatchClipping(net, SPLIT)


@pytest.fixture
def clip(net, clipping):
    def clip(gradient, parameter=None, max_norm=1):
        """Returns the reported norm and the clipped gradient."""
        parameter = net.weight if parameter is None else parameter
        parameter.grad = torch.full_like(parameter, gradient)
        clipping.begin_step()
        norm = clipping.clip(nn.utils.clip_grad_norm_, iter([parameter]), max_norm)
        return round(norm.item(), 4), round(parameter.grad.item(), 4)

    return clip


@pytest.mark.gpu_gate
@needs_pytorch_2_6
class TestEstimates:
    def test_a_rare_gradient_is_clipped_as_much_as_its_whole_batch(self, clip):
        for gradient, expected in (3, (0.75, 3)), (8, (2, 4)):
            for _ in range(SPLIT - 1):
                clip(0)
            assert clip(gradient) == expected

    def test_an_overflow_is_reported_and_does_not_reach_the_next_step(self, clip):
        for bad in math.inf, math.nan:
            assert not math.isfinite(clip(bad)[0])
            assert clip(4) == (2, 2)

    def test_other_groups_other_models_and_a_mere_reading_do_not_change_the_estimate(
        self, clip, net
    ):
        assert clip(100, net.bias) == (50, 2)
        assert clip(100, nn.Linear(1, 1).weight) == (100, 1)
        assert clip(100, max_norm=math.inf) == (50, 100)
        assert clip(4) == (2, 2)

    def test_a_module_that_is_imported_during_the_training_gets_pytorchs_clipping_back(self, net):
        original = nn.utils.clip_grad_norm_
        late = ModuleType("late")
        with mock.patch.dict(sys.modules, late=late), contextlib.ExitStack() as patches:
            DividedBatch(net, SPLIT, SPLIT).patch_clipping(patches)
            late.clip_grad_norm_ = nn.utils.clip_grad_norm_
            assert late.clip_grad_norm_ is not original
        assert late.clip_grad_norm_ is original

    def test_a_part_without_tokens_does_not_divide_by_zero(self):
        tokens = WholeBatchTokens(SPLIT)
        assert [tokens.count(count) for count in (0, 6, 0)] == [1, 12, 8]

    def test_a_loss_that_is_not_finite_is_left_out_of_the_log(self):
        tokens = WholeBatchTokens(SPLIT)
        logged = [
            tokens.mean_loss(torch.tensor(total / tokens.count(2))).item()
            for total in (2, math.nan, 6)
        ]
        assert logged == [1, 1, 2]

    def test_sparse_gradients_are_scaled(self):
        table = nn.Embedding(2, 1, sparse=True)
        table(torch.tensor(1)).backward()
        scale_gradients(table.parameters(), 4)
        assert table.weight.grad.to_dense().tolist() == [[0], [4]]

    @needs_simulated_gpu
    def test_no_estimate_waits_for_the_gpu(self, net, clipping):
        tokens = WholeBatchTokens(SPLIT)
        count = torch.tensor(5, device=DEVICE)
        net.weight.grad = torch.ones_like(net.weight)
        before = GPU.synchronizations
        for _ in range(2 * SPLIT):
            clipping.begin_step()
            clipping.clip(nn.utils.clip_grad_norm_, net.parameters(), 1)
            loss = tokens.mean_loss(10 / tokens.count(count))
        assert GPU.synchronizations == before
        assert loss.item() == pytest.approx(2, abs=5e-8)


class Probe(nn.Module):
    """Has a weight for each of four kinds of sample, and records their gradients and the batches of
    each step.

    A token has the gradient 1 for the weight of its kind, and its kind as the loss. So any four
    successive samples form the same batch.
    """

    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(torch.ones(SPLIT))
        self.gradients = []
        self.batches = [0]

    def forward(self, kind, labels, **options):
        self.batches[-1] += 1
        per_token = (self.weight - self.weight.detach())[kind] + kind
        return {
            "loss": (per_token * (labels != -100).sum()).sum()
            / options.get("num_items_in_batch", 1)
        }

    def create_optimizer(self):
        optimizer = torch.optim.SGD(self.parameters(), 1e-4)
        optimizer.register_step_post_hook(self._stepped)
        return optimizer

    def _stepped(self, *_):
        self.gradients.append(self.weight.grad.clone())
        self.batches.append(0)

    def late_gradient(self):
        return torch.stack(self.gradients[-4 * SPLIT :]).mean(0).tolist()


def samples():
    """Three short samples and a long one take turns."""
    batch = [
        {"kind": kind, "labels": torch.zeros(tokens, dtype=torch.long)}
        for kind, tokens in enumerate([1, 1, 1, 13])
    ]
    return batch * (SAMPLES // SPLIT)


def clip_by_hand(net, options):
    for max_norm in options.get("by_hand", ()):
        clip_grad_norm_(net.parameters(), max_norm)


def with_trainer(_, options):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    from dpwa.transformers import prepare_trainer

    class Program(Trainer):
        def __init__(self, *arguments, **named):
            super().__init__(*arguments, **named)
            self.copy = self.args.gradient_accumulation_steps

        def _get_train_sampler(self, *_):
            return SequentialSampler(self.train_dataset)

        def compute_loss(self, model, inputs, num_items_in_batch=None):
            if "divisor" not in options:
                return super().compute_loss(model, inputs, num_items_in_batch=num_items_in_batch)
            divisors = {
                "a copy": self.copy,
                "args": self.args.gradient_accumulation_steps,
                "nothing": 1,
            }
            return model(**inputs)["loss"] / divisors[options["divisor"]]

        def training_step(self, *arguments):
            loss = super().training_step(*arguments)
            clip_by_hand(net, options)
            return loss

    class Grow(TrainerCallback):
        def on_epoch_end(self, args, *_, **__):
            args.gradient_accumulation_steps = options.get("later", SPLIT)

    dpwa.init()
    net = Probe()
    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        save_strategy="no",
        report_to="none",
        logging_steps=1,
        num_train_epochs=2,
        per_device_train_batch_size=1,
        gradient_accumulation_steps=SPLIT,
        max_grad_norm=options.get("max_norm", 0),
    )
    trainer = Program(
        net,
        args,
        train_dataset=samples(),
        callbacks=[Grow()],
        optimizers=(net.create_optimizer(), None),
    )
    prepare_trainer(trainer).train()
    return {
        "gradient": net.late_gradient(),
        "batches": net.batches,
        "log": trainer.state.log_history[-10:-2],
    }


def with_lightning(_, options):
    import lightning as L

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            return self.net(**batch, num_items_in_batch=4)["loss"]

        def on_before_optimizer_step(self, optimizer):
            clip_by_hand(net, options)

        def on_train_epoch_end(self):
            trainer.accumulate_grad_batches = options.get("later", SPLIT)

        def configure_optimizers(self):
            return net.create_optimizer()

    net = Probe()
    clip = nn.utils.clip_grad_norm_
    trainer = L.Trainer(
        strategy=DpwaStrategy(),
        accelerator="cpu",
        max_epochs=2,
        accumulate_grad_batches=SPLIT,
        barebones=True,
        gradient_clip_val=options.get("max_norm"),
        gradient_clip_algorithm=options.get("algorithm"),
    )
    trainer.fit(Module(), DataLoader(samples()))
    assert nn.utils.clip_grad_norm_ is clip
    return {"gradient": net.late_gradient(), "batches": net.batches}


# The gradient of a whole batch in one process, with the mean over its 16 tokens.
GRADIENT = torch.tensor([1, 1, 1, 13]) / 16

in_both_frameworks = pytest.mark.parametrize(
    "program",
    [
        pytest.param(with_trainer, marks=needs("transformers", "accelerate")),
        pytest.param(with_lightning, marks=needs("lightning")),
    ],
)


def train(workspace, program, **options):
    """Runs one of four workers, so that the result does not depend on timing."""
    (result,) = workspace.team(1, world_size=SPLIT, settings="timeout_ms: 300\n").run(
        program, options
    )
    return result


def assert_gradient(expected, result):
    assert result["batches"][0] == 1
    torch.testing.assert_close(torch.tensor(result["gradient"]), expected)


@pytest.mark.versions
class TestObjective:
    @in_both_frameworks
    def test_clipping_keeps_the_direction_of_the_whole_gradient(self, workspace, program):
        assert_gradient(GRADIENT * 0.5 / GRADIENT.norm(), train(workspace, program, max_norm=0.5))

    @in_both_frameworks
    def test_a_program_that_reads_the_norm_and_clips_by_itself_keeps_that_direction_too(
        self, workspace, program
    ):
        assert_gradient(
            GRADIENT * 0.5 / GRADIENT.norm(), train(workspace, program, by_hand=[1e9, 0.5])
        )

    @in_both_frameworks
    def test_an_accumulation_that_the_program_changes_is_divided_too(self, workspace, program):
        result = train(workspace, program, later=2 * SPLIT)
        assert_gradient(GRADIENT, result)
        assert result["batches"][-5] == 2

    @needs("transformers", "accelerate")
    def test_all_tokens_weigh_the_same_and_the_log_is_that_of_one_process(self, workspace):
        result = train(workspace, with_trainer, max_norm=1)
        assert_gradient(GRADIENT, result)
        logged = {
            (round(entry["loss"], 3), round(entry["grad_norm"], 3)) for entry in result["log"]
        }
        assert logged == {(2.625, 0.82)}

    @pytest.mark.slow
    @needs("transformers", "accelerate")
    @pytest.mark.parametrize(("divisor", "scale"), [("a copy", 4), ("args", 4), ("nothing", 16)])
    def test_a_loss_that_the_program_divides_itself_has_the_gradient_of_one_process(
        self, workspace, divisor, scale
    ):
        result = train(workspace, with_trainer, divisor=divisor)
        assert_gradient(scale * GRADIENT, result)
        assert {round(entry["loss"], 3) for entry in result["log"]} == {scale * 2.625}

    @needs("lightning")
    def test_clipping_by_value_keeps_the_accumulation(self, workspace):
        result = train(workspace, with_lightning, max_norm=0.5, algorithm="value")
        torch.testing.assert_close(torch.tensor(result["gradient"]), GRADIENT.clamp(max=0.5))
