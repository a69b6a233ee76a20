"""Programs that use torch.compile. The argument is the name of a class."""

import sys

import torch
from torch._dynamo.utils import counters

from tests.gpu.programs import notes, tasks
from tests.gpu.programs.loop import Loop


class Compiled(Loop):
    def save(self, result):
        notes.write(
            graphs=counters["stats"]["unique_graphs"],
            skipped_graphs=counters["inductor"]["cudagraph_skips"],
        )
        super().save(result)


class ReduceOverhead(Compiled):
    """The loss is an output of a CUDA graph, which the next replay overwrites."""

    def __init__(self):
        super().__init__()
        self.validation = [one.cuda() for one in tasks.points(tasks.BATCH, tasks.VALIDATION)]
        self.compiled_loss = torch.compile(self.loss, mode="reduce-overhead")

    def loss(self, inputs, labels):
        return torch.nn.functional.cross_entropy(self.model(inputs), labels)

    def train_epoch(self):
        with torch.no_grad():
            for _ in range(3):  # a warm-up, a recording and a replay
                torch.compiler.cudagraph_mark_step_begin()
                self.compiled_loss(*self.validation).item()
        super().train_epoch()

    def compute_gradients(self, batch):
        self.optimizer.zero_grad()
        torch.compiler.cudagraph_mark_step_begin()
        loss = self.compiled_loss(*(tensor.cuda() for tensor in batch))
        loss.backward()
        return loss


class CompiledOptimizer(Compiled):
    """The model and the optimizer's step are compiled, and the learning rate is a tensor."""

    def __init__(self):
        super().__init__()
        backend = "eager" if notes.IS_SIMULATED else "inductor"
        self.plain_model = self.model
        self.model = torch.compile(self.model, backend=backend)
        self.update = torch.compile(self.update, backend=backend)

    def create_optimizer(self):
        return torch.optim.AdamW(self.model.parameters(), torch.tensor(3e-3))

    def save(self, result):
        self.model = self.plain_model  # whose state has no prefix
        super().save(result)


class GraphedOptimizer(Compiled):
    """The step of a capturable AdamW is compiled to a CUDA graph, and its rate is on the GPU.

    A graph has fixed addresses and constants, while Dpwa scales the rate, the decay and the betas.
    """

    def __init__(self):
        super().__init__()
        self.update = torch.compile(self.update, mode="reduce-overhead")

    def create_optimizer(self):
        rate = torch.tensor(3e-3, device="cuda")
        return torch.optim.AdamW(self.model.parameters(), rate, capturable=True)

    def compute_gradients(self, batch):
        torch.compiler.cudagraph_mark_step_begin()
        self.optimizer.zero_grad(set_to_none=False)  # the gradients keep their addresses
        loss = tasks.loss_of(self.model, batch)
        loss.backward()
        return loss


if __name__ == "__main__":
    globals()[sys.argv[1]]().run()
