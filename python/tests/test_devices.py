"""The ways in which programs train on a GPU.

Two workers must learn, share their progress, and end with the same model.
"""

import contextlib
import io
import math
import statistics
import unittest
from dataclasses import dataclass
from unittest import mock

import markers
import test_adapters
import torch
from devices import DEVICE, GPU
from teams import TIMEOUT, InFolder, Team, needs
from torch import nn

import dpwa

pytestmark = markers.gpu

on_a_gpu = unittest.skipUnless(DEVICE == "cuda", "needs DPWA_TEST_DEVICE=simulated or cuda")

SETTINGS = "timeout_ms: 60000\npolicies: {outlier_filter: false}\n"

# A training has its events, then moves one worker's marker by 1 in some steps, and then goes on
# until that is shared.
EVENT = 10
SECOND_EVENT = 20
MARK = 30
MARKED_STEPS = 20
MOST_STEPS = 1000
TOLERANCE = 1e-4


def synchronous(settings):
    return settings.replace("policies: {", "policies: {async_staging: false, ")


class Net(nn.Module):
    """Its marker has no gradient, so only exchanges change it."""

    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.marker = nn.Parameter(torch.zeros(5000))
        self.body = nn.Sequential(
            nn.Unflatten(1, (4, 4, 4)),
            nn.Conv2d(4, 16, 3),
            nn.BatchNorm2d(16),
            nn.Flatten(),
            nn.ReLU(),
        )
        self.head = nn.Linear(64, 2)

    def forward(self, inputs):
        return self.head(self.body(inputs).to(self.head.weight.device)).to(inputs.device)


class Program:
    """A plain loop. Each subclass changes a part of it."""

    def __init__(self, rank):
        self.rank = rank
        self.net = self.create_net()
        self.optimizer = self.create_optimizer()
        self.optimizers = [self.optimizer]

    def create_net(self):
        return Net().to(DEVICE)

    def create_optimizer(self):
        return torch.optim.AdamW(self.net.parameters(), 0.01)

    def batch(self):
        inputs = torch.randn(
            64, 64, dtype=self.net.head.weight.dtype, device=self.net.marker.device
        )
        return inputs, (inputs[:, :16].sum(1) > 0).long()

    def loss(self, step):
        inputs, labels = self.batch()
        return nn.functional.cross_entropy(self.net(inputs), labels)

    def step(self, step):
        self.optimizer.zero_grad()
        loss = self.loss(step)
        loss.backward()
        self.optimizer.step()
        return loss


class MixedPrecision(Program):
    """Fused Adam with a GradScaler that skips the first steps, channels_last, and a checkpoint that
    is loaded.
    """

    def create_net(self):
        return Net().to(DEVICE, memory_format=torch.channels_last)

    def create_optimizer(self):
        self.scaler = torch.amp.GradScaler(DEVICE, init_scale=2.0**22)
        return torch.optim.AdamW(self.net.parameters(), 0.01, fused=True)

    def step(self, step):
        if step == SECOND_EVENT:
            torch.save((self.net.state_dict(), self.optimizer.state_dict()), file := io.BytesIO())
            for part, state in zip(
                (self.net, self.optimizer), torch.load(io.BytesIO(file.getvalue()), DEVICE)
            ):
                part.load_state_dict(state)
        self.optimizer.zero_grad()
        with torch.autocast(DEVICE, torch.float16):
            loss = self.loss(step)
        self.scaler.scale(loss).backward()
        self.scaler.step(self.optimizer)
        self.scaler.update()
        return loss


class AllOnTheGpu(Program):
    """A model in bfloat16, with capturable Adam, a rate that is a tensor, and the GPU as the
    default device.
    """

    def create_net(self):
        torch.set_default_device(DEVICE)
        net = Net().bfloat16()
        net.marker.data = net.marker.data.float()
        return net

    def create_optimizer(self):
        return torch.optim.AdamW(self.net.parameters(), torch.tensor(0.01), capturable=True)


class Compiled(Program):
    def create_optimizer(self):
        self.net.compile(backend="aot_eager")
        optimizer = super().create_optimizer()
        optimizer.step = torch.compile(optimizer.step, backend="eager")
        return optimizer


class Diverging(Program):
    def loss(self, step):
        return super().loss(step) * (math.nan if self.rank == 1 and step == EVENT else 1)


class OnTwoGpus(Diverging):
    def create_net(self):
        net = super().create_net()
        net.head.to("cuda:1")
        return net


class Moving(Program):
    """Begins on the CPU, moves to the GPU, and moves back while the marker is averaged."""

    def create_net(self):
        return Net()

    def step(self, step):
        if step in (EVENT, MARK + 8):
            self.net.to(DEVICE if step == EVENT else "cpu")
            self.optimizer.load_state_dict(self.optimizer.state_dict())  # moves its state
        return super().step(step)


class Gan(Program):
    """The order of a GAN: the head steps between the forward and the backward pass of the body, and
    is listed last.
    """

    def __init__(self, rank):
        super().__init__(rank)
        self.optimizers = [
            torch.optim.AdamW(part.parameters(), 0.01) for part in (self.net.body, self.net.head)
        ]

    def step(self, step):
        inputs, labels = self.batch()
        features = self.net.body(inputs)
        for optimizer, seen in zip(reversed(self.optimizers), (features.detach(), features)):
            optimizer.zero_grad()
            loss = nn.functional.cross_entropy(self.net.head(seen), labels)
            loss.backward()
            optimizer.step()
        return loss


@dataclass
class End:
    loss: float  #: of the merged model; 0.69 by chance
    is_shared: bool  #: whether the marker's move had been shared before the merge
    weights: list  #: after the merge
    warnings: list
    waits: int  #: the synchronous stagings since the marker began to move


def all_agree(me, is_true):
    if not is_true:
        me.event.set()
    me.barrier.wait(TIMEOUT)
    result = not me.event.is_set()
    if me.barrier.wait(TIMEOUT) == 0:
        me.event.clear()
    return result


def is_averaged(marker):
    """If a correction is lost, added twice or computed from other values, the markers do not meet
    in the middle.
    """
    return bool((marker - 0.5).abs().max() < TOLERANCE)


def is_published(marker):
    """Sparse gossip adds up the workers' progress, so both markers approach 1.

    Quantization may overshoot by a quarter.
    """
    return bool(marker.mean() > 0.6 and marker.min() >= 0 and marker.max() < 1.3)


def train(me, kind, late_steps, is_shared):
    """The workers take their steps together, so that none falls behind however busy the machine is.

    :param late_steps: the steps that the second worker misses
    """
    program = kind(me.rank)
    marked_at = math.inf
    if me.rank == 1 and late_steps:
        me.barrier.wait(TIMEOUT)
    if GPU:
        GPU.seconds_per_copy = 0.004
    with (
        test_adapters.Warnings() as warnings,
        dpwa.Training(program.net, program.optimizers, math.inf) as training,
    ):
        training.begin()
        for step in range(late_steps * me.rank - late_steps, MOST_STEPS):
            if me.rank == 0 and step == 0 and late_steps:
                me.barrier.wait(TIMEOUT)
            if step >= 0:
                me.barrier.wait(TIMEOUT)
            if GPU:
                # So that the host runs ahead, and transfers are under way while it queues the next
                # step.
                GPU.work(0.025)
            if marked_at < step <= marked_at + MARKED_STEPS:
                program.net.marker.detach().add_(me.rank / MARKED_STEPS)
            training.loss = program.step(step).detach()

            # Only every tenth step waits for the device, because each wait could hide a race.
            if step < MARK or step % 10:
                continue
            marker = program.net.marker.detach()
            if marked_at > step:
                marked_at = step
                staging = training.worker.core._staging
                staging.synchronize = mock.Mock(wraps=staging.synchronize)
            elif step > marked_at + MARKED_STEPS and all_agree(me, is_shared(marker)):
                break
        has_shared = is_shared(marker)
        waits = staging.synchronize.call_count
    loss = statistics.mean(program.loss(step).item() for _ in range(20))
    return End(
        loss, has_shared, [tensor.tolist() for tensor in program.net.parameters()], warnings, waits
    )


@needs()
@on_a_gpu
class Ways(InFolder):
    method = "ad-psgd"

    def train(self, kind, *, late_steps=0, settings=SETTINGS, is_asynchronous=True):
        config = self.folder / "dpwa.yaml"
        config.write_text(test_adapters.cluster(2, f"method: {self.method}\n{settings}"))
        team = Team(self, self.folder, config, 2)
        for rank in range(2):
            team.start(
                rank,
                train,
                kind,
                late_steps,
                is_published if self.method == "sparse" else is_averaged,
            )
        ends = [team.result(rank) for rank in range(2)]

        self.assertEqual([True, True], [end.is_shared for end in ends])
        self.assertTrue(ends[0].weights == ends[1].weights, "the workers end with different models")
        self.assertLess(max(end.loss for end in ends), 0.55)
        saw_nan = [any("NaN" in line for line in end.warnings) for end in ends]
        self.assertEqual(
            [False, issubclass(kind, Diverging)], saw_nan, [end.warnings for end in ends]
        )

        # Page-locked memory that is read too early has NaNs, after which the engine would wait and
        # copy again.
        self.assertEqual(
            [is_asynchronous] * 2, [end.waits == 0 for end in ends], [end.waits for end in ends]
        )

    @markers.gpu_gate
    def test_mixed_precision_with_fused_adam_channels_last_and_a_checkpoint(self):
        self.train(MixedPrecision)

    def test_bfloat16_with_capturable_adam_and_the_gpu_as_default_device(self):
        self.train(AllOnTheGpu)

    def test_a_compiled_model_and_step(self):
        self.train(Compiled)

    def test_a_late_worker_recovers_from_a_nan(self):
        self.train(Diverging, late_steps=50)

    def test_a_model_on_two_gpus_recovers_from_a_nan(self):
        if torch.cuda.device_count() < 2:
            self.skipTest("needs two GPUs")
        self.train(OnTwoGpus, is_asynchronous=False)

    def test_a_model_can_move_to_the_gpu_and_back(self):
        self.train(Moving, is_asynchronous=False)

    def test_a_gan_whose_critic_steps_between_the_passes_of_its_generator(self):
        self.train(Gan)

    def test_training_works_with_synchronous_staging(self):
        self.train(Program, settings=synchronous(SETTINGS), is_asynchronous=False)


class SparseWays(Ways):
    method = "sparse"

    # The method makes no difference to these.
    test_a_compiled_model_and_step = None
    test_a_gan_whose_critic_steps_between_the_passes_of_its_generator = None


@on_a_gpu
class OnTheGpu:
    """Runs tests of the adapter with their tensors on the GPU.

    They expect each effect in its own step, so the staging is synchronous.
    """

    def setUp(self):
        with contextlib.ExitStack() as stack:
            stack.enter_context(torch.device(DEVICE))
            stack.enter_context(
                mock.patch.object(test_adapters, "DEFAULT", synchronous(test_adapters.DEFAULT))
            )
            self.addCleanup(stack.pop_all().close)
        super().setUp()


@markers.gpu_gate
class Averaging(OnTheGpu, test_adapters.Averaging):
    pass


@markers.gpu_gate
class Optimizers(OnTheGpu, test_adapters.Optimizers):
    # The simulation has no sparse tensors.
    test_a_late_worker_keeps_its_state_and_a_nan_resets_a_step_count_that_is_an_int = None


@markers.gpu_gate
class Buffers(OnTheGpu, test_adapters.Buffers):
    pass


@markers.gpu_gate
class ChangedModels(OnTheGpu, test_adapters.ChangedModels):
    pass


@markers.gpu_gate
class Checkpoints(OnTheGpu, test_adapters.Checkpoints):
    pass


@markers.gpu_gate
class Loading(OnTheGpu, test_adapters.Loading):
    test_a_forked_child_may_load = None  # CUDA does not work there
