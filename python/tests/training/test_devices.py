"""The ways in which programs train on a GPU.

Two workers must learn, share their progress, and end with the same model.
"""

import io
import math
import statistics
from dataclasses import dataclass
from unittest import mock

import pytest
import torch
from torch import nn

import dpwa
from tests.support.adapters import synchronous
from tests.support.clusters import cluster
from tests.support.devices import DEVICE, GPU
from tests.support.logs import Warnings
from tests.support.skips import needs_gpu, needs_pytorch_2_6
from tests.support.teams import Team
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.gpu, needs_pytorch_2_6, needs_gpu]

SETTINGS = "timeout_ms: 60000\npolicies: {outlier_filter: false}\n"

# A training has its events, then moves one worker's marker by 1 in some steps, and then goes on
# until that is shared.
EVENT = 10
SECOND_EVENT = 20
MARK = 30
MARKED_STEPS = 20
MOST_STEPS = 1000
TOLERANCE = 1e-4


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
        Warnings() as warnings,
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


@pytest.fixture(params=["ad-psgd", "sparse"])
def method(request):
    return request.param


@pytest.fixture
def check_training(tmp_path, method, exit_stack):
    def check_training(kind, *, late_steps=0, settings=SETTINGS, is_asynchronous=True):
        config = tmp_path / "dpwa.yaml"
        config.write_text(cluster(2, f"method: {method}\n{settings}"))
        team = Team(exit_stack, tmp_path, config, 2)
        for rank in range(2):
            team.start(
                rank, train, kind, late_steps, is_published if method == "sparse" else is_averaged
            )
        ends = [team.result(rank) for rank in range(2)]

        assert [end.is_shared for end in ends] == [True, True]
        have_one_model = ends[0].weights == ends[1].weights  # too long for a diff
        assert have_one_model, "the workers end with different models"
        assert max(end.loss for end in ends) < 0.55
        saw_nan = [any("NaN" in line for line in end.warnings) for end in ends]
        assert saw_nan == [False, issubclass(kind, Diverging)], [end.warnings for end in ends]

        # Page-locked memory that is read too early has NaNs, after which the engine would wait and
        # copy again.
        waits = [end.waits for end in ends]
        assert [count == 0 for count in waits] == [is_asynchronous] * 2, waits

    return check_training


@pytest.mark.gpu_gate
def test_mixed_precision_with_fused_adam_channels_last_and_a_checkpoint(check_training):
    check_training(MixedPrecision)


def test_bfloat16_with_capturable_adam_and_the_gpu_as_default_device(check_training):
    check_training(AllOnTheGpu)


@pytest.mark.parametrize("method", ["ad-psgd"])  # it makes no difference here
def test_a_compiled_model_and_step(check_training):
    check_training(Compiled)


def test_a_late_worker_recovers_from_a_nan(check_training):
    check_training(Diverging, late_steps=50)


def test_a_model_on_two_gpus_recovers_from_a_nan(check_training):
    if torch.cuda.device_count() < 2:
        pytest.skip("needs two GPUs")
    check_training(OnTwoGpus, is_asynchronous=False)


def test_a_model_can_move_to_the_gpu_and_back(check_training):
    check_training(Moving, is_asynchronous=False)


@pytest.mark.parametrize("method", ["ad-psgd"])  # it makes no difference here
def test_a_gan_whose_critic_steps_between_the_passes_of_its_generator(check_training):
    check_training(Gan)


def test_training_works_with_synchronous_staging(check_training):
    check_training(Program, settings=synchronous(SETTINGS), is_asynchronous=False)
