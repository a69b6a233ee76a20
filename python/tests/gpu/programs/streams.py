"""Programs with streams and CUDA graphs of their own. The argument is the name of a class."""

import gc
import sys

import torch

from tests.gpu.programs import notes, tasks
from tests.gpu.programs.loop import Loop


class AheadOfGpu(Loop):
    """The host queues its steps faster than the GPU runs them."""

    def update(self):
        notes.occupy_gpu(0.004)
        super().update()

    def end_step(self):
        notes.end_step(self.model, seconds=0)


class OwnStream(AheadOfGpu):
    """Each step runs on the program's stream, but the loader runs outside it."""

    def create_loader(self):
        return tasks.loader(pin_memory=True)

    def train(self):
        self.stream = torch.cuda.Stream()
        self.stream.wait_stream(torch.cuda.current_stream())
        super().train()
        torch.cuda.current_stream().wait_stream(self.stream)

    def step(self, batch):
        with torch.cuda.stream(self.stream):
            super().step(batch)


class ManualGraph(AheadOfGpu):
    """Captures the forward and backward passes again and again, as if its shapes changed.

    Each capture follows a step, so Dpwa's thread may be waiting for an event. Dpwa also allocates
    its buffers during the warm-up, which has a stream of its own.
    """

    WARM_UP_STEPS = 5
    STEPS_PER_CAPTURE = 20

    def __init__(self):
        super().__init__()
        self.inputs = torch.zeros(tasks.BATCH, tasks.FEATURES, device="cuda")
        self.labels = torch.zeros(tasks.BATCH, dtype=torch.long, device="cuda")
        self.side = torch.cuda.Stream()
        self.graphs = []

    def step(self, batch):
        if notes.steps >= self.WARM_UP_STEPS:
            super().step(batch)
            return
        self.side.wait_stream(torch.cuda.current_stream())
        with torch.cuda.stream(self.side):
            super().step(batch)
        torch.cuda.current_stream().wait_stream(self.side)

    def compute_gradients(self, batch):
        if notes.steps < self.WARM_UP_STEPS:
            return super().compute_gradients(batch).detach()
        if not self.graphs or notes.steps % self.STEPS_PER_CAPTURE == 0:
            self.capture()
        self.inputs.copy_(batch[0])
        self.labels.copy_(batch[1])
        self.graphs[-1].replay()
        return self.loss

    def capture(self):
        self.optimizer.zero_grad()  # each replay then overwrites the gradients
        self.graphs.append(torch.cuda.CUDAGraph())
        with torch.cuda.graph(self.graphs[-1], stream=self.side):
            loss = torch.nn.functional.cross_entropy(self.model(self.inputs), self.labels)
            loss.backward()
        self.loss = loss.detach()
        notes.write(graphs=len(self.graphs))


class Prefetching(Loop):
    """A side stream uploads each batch while the step before it runs. The loader forks."""

    def create_loader(self):
        return tasks.loader(
            num_workers=2,
            pin_memory=True,
            multiprocessing_context="fork",
            # A long epoch would do this by itself. It crashes if the garbage has objects of CUDA.
            worker_init_fn=lambda _: gc.collect(),
        )

    def train_epoch(self):
        main = torch.cuda.current_stream()
        side = torch.cuda.Stream()
        ready = None
        for batch in self.loader:
            main.wait_stream(side)  # for the batch that is ready
            with torch.cuda.stream(side):
                uploading = [tensor.to("cuda", non_blocking=True) for tensor in batch]
            for tensor in uploading:
                tensor.record_stream(main)
            if ready:
                self.step(ready)
            ready = uploading
        main.wait_stream(side)
        if ready:
            self.step(ready)


if __name__ == "__main__":
    globals()[sys.argv[1]]().run()
