"""Programs that strain or move their memory. The argument is the name of a class."""

import gc
import sys

import torch
from torch import nn

from tests.gpu.programs import notes, tasks
from tests.gpu.programs.loop import Loop
from tests.support import devices

GIB = 1 << 30


class OutOfMemory(Loop):
    """Some backward passes do not fit, and are retried in halves."""

    STEPS_PER_FAILURE = 25

    def __init__(self):
        super().__init__()
        self.retries = 0
        if not notes.IS_SIMULATED:  # a limit spares the other programs on the GPU
            torch.cuda.set_per_process_memory_fraction(2 * GIB / torch.cuda.mem_get_info()[1])

    def compute_gradients(self, batch):
        inputs, labels = (tensor.cuda() for tensor in batch)
        self.optimizer.zero_grad()
        try:
            is_too_large = (notes.steps + 1) % self.STEPS_PER_FAILURE == 0
            return self.add_gradients(inputs, labels, 1, is_too_large)
        except torch.OutOfMemoryError:
            self.retries += 1
            notes.write(retries=self.retries)

        self.optimizer.zero_grad()
        torch.cuda.empty_cache()
        return sum(self.add_gradients(*half, 0.5) for half in zip(inputs.chunk(2), labels.chunk(2)))

    def add_gradients(self, inputs, labels, share, is_too_large=False):
        hidden = self.model[:2](inputs)
        if is_too_large:
            hidden.register_hook(self.run_out_of_memory)
        loss = share * nn.functional.cross_entropy(self.model[2:](hidden), labels)
        loss.backward()
        return loss.detach()

    def run_out_of_memory(self, _):
        if notes.IS_SIMULATED:
            raise torch.OutOfMemoryError("The simulated GPU has no limit of its own.")
        torch.empty(3 * GIB, dtype=torch.uint8, device="cuda")


class ToCpuAndBack(Loop):
    """Now and then, the model moves to the CPU to be saved and to make room on the GPU."""

    STEPS_PER_MOVE = 50
    least_freed = 1.0  #: as a share of the weights

    def end_step(self):
        super().end_step()
        if notes.steps % self.STEPS_PER_MOVE:
            return
        self.move_to_cpu()
        with torch.no_grad():
            self.model(tasks.points(256, tasks.VALIDATION)[0])
        torch.save(self.model.state_dict(), f"checkpoint-{notes.NAME}.pt")
        torch.cuda.empty_cache()
        self.model.cuda()

    def move_to_cpu(self):
        self.model.zero_grad()
        size = sum(weight.nbytes for weight in self.model.parameters())
        before = torch.cuda.memory_allocated()
        self.model.cpu()
        self.least_freed = min(self.least_freed, (before - torch.cuda.memory_allocated()) / size)
        notes.write(freed=self.least_freed)

    def compute_gradients(self, batch):
        return super().compute_gradients(batch).detach()  # the graph would hold on to the weights

    def train(self):
        super().train()
        self.model.cpu()


class WithTable(nn.Module):
    """Most weights are in a table of bfloat16. The odd sizes misalign the tensors."""

    ROWS = 16_001 if notes.IS_SIMULATED else 1_620_001  # 107 MB, more than one of Dpwa's buffers

    def __init__(self):
        super().__init__()
        self.mlp = tasks.mlp(width=255)
        self.table = nn.Parameter(0.02 * torch.randn(self.ROWS, 33, dtype=torch.bfloat16))

    def forward(self, inputs):
        # The signs choose one of 4,096 rows, which are spread over the whole table.
        powers = 2 ** torch.arange(12, device=inputs.device)
        rows = ((inputs[:, :12] > 0) * powers).sum(1) * 389 % self.ROWS
        return self.mlp(inputs) + nn.functional.embedding(rows, self.table)[:, : tasks.CLASSES]


class LargeMixedAndSlow(Loop):
    """A large model in two dtypes, in deterministic mode. w2 is slow, and needs more buffers."""

    def __init__(self):
        torch.use_deterministic_algorithms(True)
        super().__init__()

    def create_model(self):
        return WithTable()

    def end_step(self):
        seconds = 0.08 if notes.NAME == "w2" else 0.02
        notes.end_step(self.model, seconds, stays_with_peer=False)


class SecondTraining(Loop):
    """The loader of a second training forks, and collects the garbage of the first one.

    If that has pinned buffers, CUDA aborts the loader's process.
    """

    loader_processes = 0

    def create_loader(self):
        if not self.loader_processes:
            return tasks.loader()
        return tasks.loader(
            num_workers=self.loader_processes,
            multiprocessing_context="fork",
            worker_init_fn=self.collect_garbage,
        )

    def run(self):
        self.join()
        self.train()
        self.loader.finish()
        del self.loader, self.training
        gc.collect()
        gc.disable()  # whether the parent collects before the fork would be a matter of chance

        self.loader_processes = 1
        self.optimizer = self.create_optimizer()
        self.scheduler = tasks.decay(self.optimizer)
        super().run()

    def collect_garbage(self, _):
        pinned = devices.GPU and devices.GPU.pinned_bytes
        gc.collect()
        if devices.GPU:
            assert devices.GPU.pinned_bytes == pinned, "a forked child has freed pinned memory"


if __name__ == "__main__":
    globals()[sys.argv[1]]().run()
