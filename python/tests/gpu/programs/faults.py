"""Programs whose workers meet a fault. The argument is the name of a class.

Alone, they train undisturbed.
"""

import math
import os
import signal
import sys
from importlib.util import find_spec

import torch
from torch import nn
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn

from tests.gpu.programs import notes, tasks
from tests.gpu.programs.loop import Loop
from tests.gpu.programs.streams import AheadOfGpu


class LateNan(AheadOfGpu):
    """Each worker has one batch with NaNs, which Dpwa sees only when more steps are queued."""

    bad_progress = {"w1": 0.4, "w2": 0.9}.get(notes.NAME, math.inf)

    def create_optimizer(self):
        return torch.optim.AdamW(self.model.parameters(), 3e-3, fused=True)

    def create_loader(self):
        return tasks.loader(pin_memory=True)

    def step(self, batch):
        inputs, labels = batch
        if self.training.progress >= self.bad_progress:
            self.bad_progress = math.inf
            inputs = inputs * math.nan
        super().step((inputs, labels))


class DeviceAssert(Loop):
    """w1 gets a label that is out of range, after which its CUDA context is unusable."""

    BAD_PROGRESS = 0.6

    def compute_gradients(self, batch):
        inputs, labels = batch
        if notes.NAME == "w1" and self.training.progress > self.BAD_PROGRESS:
            labels[0] = tasks.CLASSES + 5
        on_gpu = inputs.cuda(), labels.cuda()
        notes.occupy_gpu(0.002)  # so that the error can surface later, in one of Dpwa's calls
        return super().compute_gradients(on_gpu)

    def end_step(self):
        notes.end_step(self.model, stays_with_peer=self.training.progress < self.BAD_PROGRESS)


def images(count, seed):
    return tasks.points(count, seed, shape=(3, 8, 8), centers=2048)


def convolution(inputs, outputs, stride):
    layer = nn.Conv2d(inputs, outputs, 3, stride, padding=1, bias=False)
    return nn.Sequential(layer, nn.BatchNorm2d(outputs), nn.ReLU())


class CnnWithEma(Loop):
    """A CNN with BatchNorm in channels_last. It saves its EMA, which is timm's if installed."""

    DECAY = 0.95

    def __init__(self):
        super().__init__()
        if find_spec("timm"):
            from timm.utils import ModelEmaV3

            self.ema = ModelEmaV3(self.model, decay=self.DECAY)
        else:
            average = get_ema_multi_avg_fn(self.DECAY)
            self.ema = AveragedModel(self.model, multi_avg_fn=average, use_buffers=True)

    def create_model(self):
        torch.manual_seed(0)
        layers = [convolution(3, 32, 2), convolution(32, 64, 2), nn.Flatten()]
        model = nn.Sequential(*layers, nn.Linear(256, tasks.CLASSES))
        return model.to(memory_format=torch.channels_last)

    def create_loader(self):
        return tasks.loader(images, batch=32)

    def join(self):
        super().join(ema=self.ema)

    def compute_gradients(self, batch):
        inputs, labels = batch
        self.optimizer.zero_grad()
        with torch.autocast("cuda", torch.bfloat16, enabled=not notes.IS_SIMULATED):
            inputs = inputs.contiguous(memory_format=torch.channels_last)
            loss = tasks.loss_of(self.model, (inputs, labels))
        loss.backward()
        return loss

    def end_step(self):
        if isinstance(self.ema, AveragedModel):
            self.ema.update_parameters(self.model)
        else:
            self.ema.update(self.model)
        super().end_step()

    def save(self, result):
        assert self.model[1][0].weight.is_contiguous(memory_format=torch.channels_last)
        save = notes.save_and_evaluate(self.ema.module, self.create_model(), images)
        result.save("ema.pt", save)


class KilledCnnWithEma(CnnWithEma):
    """w2 is killed between its backward pass and its step, and joins again."""

    FATAL_STEP = 80

    def update(self):
        if os.environ.get("DPWA_RESTART_COUNT", "0") != "0":
            notes.write(steps_after_restart=notes.steps + 1)
        elif notes.NAME == "w2" and notes.steps == self.FATAL_STEP:
            os.kill(os.getpid(), signal.SIGKILL)
        super().update()


if __name__ == "__main__":
    globals()[sys.argv[1]]().run()
