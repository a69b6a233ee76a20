"""One worker of a run: nanoGPT's model for a CPU, and a training loop for each method.

Started by __main__.py.
"""

import itertools
import json
import math
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

import torch
import torch.distributed as dist
from settings import BATCH, CONTEXT, CROSSING, PARAMETERS, SNAPSHOTS, STEP, WORKERS, Run
from torch import nn
from torch.distributed.algorithms.ddp_comm_hooks import (
    default_hooks,
    post_localSGD_hook,
    powerSGD_hook,
)
from torch.distributed.algorithms.model_averaging.averagers import PeriodicModelAverager
from torch.distributed.optim import PostLocalSGDOptimizer
from torch.futures import Future

LAYERS = 4
WIDTH = 128
HEADS = 4
VOCABULARY = 65
MODEL = "model.pt"
WARMUP = 0.1  #: share of the schedule
#: the share of the budget that a fixed number of steps may fill; the optimizer needs the rest
USABLE = 0.98
#: the steps that a ring all-reduce of the model takes, with headers
ALL_REDUCE = 1.08 * 2 * (WORKERS - 1) / WORKERS * CROSSING


class Gpt(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.characters = nn.Embedding(VOCABULARY, WIDTH)
        self.positions = nn.Parameter(torch.empty(CONTEXT, WIDTH))
        self.layers = nn.ModuleList(
            nn.TransformerEncoderLayer(
                WIDTH, HEADS, 4 * WIDTH, 0, "gelu", batch_first=True, norm_first=True, bias=False
            )
            for _ in range(LAYERS)
        )
        self.norm = nn.LayerNorm(WIDTH, bias=False)
        for name, weight in self.named_parameters():
            if weight.dim() == 2:
                ends_residual_branch = "out_proj" in name or "linear2" in name
                divisor = math.sqrt(2 * LAYERS) if ends_residual_branch else 1
                nn.init.normal_(weight, std=0.02 / divisor)

    def forward(self, text: torch.Tensor) -> torch.Tensor:
        """Returns the loss of predicting each next character of text [batch, CONTEXT + 1]."""
        hidden = self.characters(text[:, :-1]) + self.positions
        mask = nn.Transformer.generate_square_subsequent_mask(CONTEXT)
        for layer in self.layers:
            hidden = layer(hidden, mask, is_causal=True)
        logits = self.norm(hidden) @ self.characters.weight.T
        return nn.functional.cross_entropy(logits.flatten(0, 1), text[:, 1:].flatten())


def schedule(progress: float) -> float:
    """Returns the factor of the learning rate: a linear warm-up, then a cosine down to a tenth."""
    warmup = (progress + 0.002) / WARMUP
    angle = math.pi * max(0, min(1, progress) - WARMUP) / (1 - WARMUP)
    return min(warmup, 0.55 + 0.45 * math.cos(angle))


class Worker:
    """The part that all methods share: the model, the data, the padding of steps, and snapshots."""

    def __init__(self, run: Run, folder: Path, text: Path, rank: int) -> None:
        self.run = run
        self.rank = rank
        self.world_size = 1 if run.method == "alone" else WORKERS

        torch.manual_seed(1)
        self.model = Gpt()
        self.random = torch.Generator().manual_seed(rank)
        assert len(self._weights()) == PARAMETERS
        matrices = [weight for weight in self.model.parameters() if weight.dim() == 2]
        vectors = [weight for weight in self.model.parameters() if weight.dim() != 2]
        groups = [
            {"params": matrices, "weight_decay": 0.1},
            {"params": vectors, "weight_decay": 0.0},
        ]
        self.optimizer = torch.optim.AdamW(groups, run.lr, betas=(0.9, 0.99), fused=True)

        characters = torch.tensor(list(text.read_bytes())).unique(return_inverse=True)[1]
        split = len(characters) * 9 // 10
        self.training_set = characters[:split].unfold(0, CONTEXT + 1, 1)
        # Only a quarter of the validation set is used, to save time.
        self.validation_set = characters[split:].unfold(0, CONTEXT + 1, 4 * CONTEXT)

        self.store = dist.FileStore(str(folder / "store"), -1)
        self.step_times = []
        self.snapshots = []
        self.updates = 0
        #: seconds by which earlier steps were too slow, and which the next ones make up for
        self.overrun = 0.0

    def start(self) -> None:
        """Starts the clock of the training.

        The ranks of a process group begin together, and Dpwa's workers wait for nobody.
        """
        if dist.is_initialized():
            self.store.set(f"ready {self.rank}", "")
            self.store.wait([f"ready {rank}" for rank in range(self.world_size)])
        self.started = self.common_time("start")
        self.first_step = time.monotonic()
        self.snapshots.append((0.0, self._weights()))

    def common_time(self, event: str) -> float:
        """Returns the time at which the first worker reached an event.

        It goes through a file, so it costs no traffic.
        """
        return float(self.store.compare_set(event, "", str(time.monotonic())))

    def backward(self, model: nn.Module, accumulation: int = 1) -> float:
        self._step_began = time.monotonic()
        rows = torch.randint(len(self.training_set), (BATCH,), generator=self.random)
        loss = model(self.training_set[rows])
        (loss / accumulation).backward()
        return loss.item()

    def pad(self) -> None:
        """Sleeps for the rest of the step.

        Communication comes after this, so the padding never hides it.
        """
        weights = self._weights()
        time.sleep(max(0, self._step_began + STEP - self.overrun - time.monotonic()))
        self.step_times.append(time.monotonic() - self._step_began)
        self.overrun += self.step_times[-1] - STEP
        self._before_update = (time.monotonic() - self.started, weights)

    def set_lr(self, progress: float) -> None:
        for group in self.optimizer.param_groups:
            group["lr"] = self.run.lr * schedule(progress)

    def update(self, optimizer: torch.optim.Optimizer) -> None:
        nn.utils.clip_grad_norm_(self.model.parameters(), 1)
        optimizer.step()
        optimizer.zero_grad()
        self.updates += 1
        self.ended = time.monotonic() - self.started
        interval = self.run.budget * STEP / SNAPSHOTS
        if self.ended - self._before_update[0] > interval:
            # The curve then shows the wait for the network.
            self.snapshots.append(self._before_update)
        if self.ended - self.snapshots[-1][0] > interval:
            self.snapshots.append((self.ended, self._weights()))

    def save(self, path: str) -> None:
        torch.save(self._weights(), path)
        self.ended = time.monotonic() - self.started

    def report(self) -> dict[str, object]:
        """Returns the measurements.

        The first worker evaluates its snapshots and its file now, so that this takes no training
        time.
        """
        snapshots = {}
        if self.rank == 0:
            snapshots = dict([*self.snapshots, self._before_update])
            snapshots[self.ended] = torch.load(MODEL)
        return {
            "started": self.started,
            "first_step": self.first_step,
            "trained": self._before_update[0],
            "ended": self.ended,
            "steps": len(self.step_times),
            "updates": self.updates,
            "step": sum(self.step_times) / len(self.step_times),
            "curve": [
                (round(when, 1), round(self._loss(snapshots[when]), 4))
                for when in sorted(snapshots)
            ],
        }

    def _weights(self) -> torch.Tensor:
        return nn.utils.parameters_to_vector(self.model.parameters()).detach()

    @torch.no_grad()
    def _loss(self, weights: torch.Tensor) -> float:
        model = Gpt()
        nn.utils.vector_to_parameters(weights, model.parameters())
        total = sum(model(batch).item() * len(batch) for batch in self.validation_set.split(16))
        return total / len(self.validation_set)


def distribute(
    worker: Worker,
    state: object,
    hook: Callable[..., Future[torch.Tensor]],
    keep_buckets: bool = True,
) -> nn.Module:
    """Wraps the model in DDP.

    All ranks have the same seed, so it skips the initial broadcast, which would take 128 steps or
    more.
    """

    # DDP checks the annotations of a hook, so this module must not postpone their evaluation.
    def padded_hook(state: object, bucket: dist.GradBucket) -> Future[torch.Tensor]:
        worker.pad()
        return hook(state, bucket)

    dist.init_process_group(
        "gloo", store=dist.PrefixStore("gloo", worker.store), rank=worker.rank, world_size=WORKERS
    )
    # Rebuilding the buckets takes a broadcast in the forward pass, whose wait would count as step
    # time. find_unused_parameters stops it.
    model = nn.parallel.DistributedDataParallel(
        worker.model, init_sync=False, bucket_cap_mb=25, find_unused_parameters=keep_buckets
    )
    model.register_comm_hook(state, padded_hook)
    return model


def train_synchronously(worker: Worker, model: nn.Module) -> None:
    """Follows a schedule in wall time, and stops when another update would exceed the budget."""
    run = worker.run
    previous = 0
    worker.start()
    for update in itertools.count():
        for _ in range(run.accumulation - 1):
            with model.no_sync():
                worker.backward(model, run.accumulation)
            worker.pad()
        worker.backward(model, run.accumulation)
        progress = (worker.common_time(f"update {update}") - worker.started) / (run.budget * STEP)
        worker.set_lr(progress)
        worker.update(worker.optimizer)
        # The other ranks have waited, so this time is lost, and must show in the mean step time.
        worker.overrun = 0.0
        # PowerSGD's first, uncompressed updates say nothing about the duration of the next one.
        next_duration = progress - previous if update >= run.start else 0
        if progress + next_duration > 1:
            return
        previous = progress


def alone(worker: Worker) -> None:
    steps = int(USABLE * worker.run.budget)
    worker.start()
    for step in range(steps):
        worker.backward(worker.model)
        worker.pad()
        worker.set_lr(step / steps)
        worker.update(worker.optimizer)


def ddp(worker: Worker) -> None:
    train_synchronously(worker, distribute(worker, None, default_hooks.fp16_compress_hook))


def unlimited(worker: Worker) -> None:
    train_synchronously(worker, distribute(worker, None, default_hooks.allreduce_hook))


def powersgd(worker: Worker) -> None:
    # PyTorch insists on two uncompressed updates, because DDP rebuilds its buckets after the first.
    # They take a third of this short budget, but would not matter in a long run. So most runs skip
    # them, which is safe because our DDP keeps its buckets.
    state = powerSGD_hook.PowerSGDState(
        None, matrix_approximation_rank=worker.run.rank, start_powerSGD_iter=2
    )
    state.start_powerSGD_iter = worker.run.start
    hook = default_hooks.fp16_compress_wrapper(powerSGD_hook.powerSGD_hook)
    train_synchronously(worker, distribute(worker, state, hook))


def localsgd(worker: Worker) -> None:
    """The last average comes after the budget, like Dpwa's final merge.

    There is no phase with DDP, whose steps cost an average each.
    """
    averages = worker.run.averages
    period = int((USABLE * worker.run.budget - (averages - 1) * ALL_REDUCE) / averages)
    state = post_localSGD_hook.PostLocalSGDState(
        None, None, start_localSGD_iter=0, post_local_gradient_allreduce=False
    )
    # Keeping the buckets would add an all-reduce.
    model = distribute(worker, state, post_localSGD_hook.post_localSGD_hook, keep_buckets=False)
    optimizer = PostLocalSGDOptimizer(
        worker.optimizer, PeriodicModelAverager(period, warmup_steps=period - 1)
    )
    worker.start()
    for step in range(averages * period):
        worker.backward(model)
        worker.set_lr(step / (averages * period))
        worker.update(optimizer)


def gossip(worker: Worker) -> None:
    import dpwa

    steps = int(USABLE * worker.run.budget)
    with dpwa.Training(worker.model, worker.optimizer, steps, scheduler=schedule) as training:
        worker.start()
        while not training.done:
            training.loss = worker.backward(worker.model)
            worker.pad()
            worker.update(worker.optimizer)  # The last one includes the final merge.
        training.finish().save(MODEL, worker.save)


METHODS = {
    "alone": alone,
    "ddp": ddp,
    "unlimited": unlimited,
    "powersgd": powersgd,
    "localsgd": localsgd,
    "dpwa": gossip,
}


def main(run: Run, folder: Path, text: Path) -> None:
    torch.set_num_threads(1)
    if run.method == "dpwa":
        import dpwa

        dpwa.init()
        rank = dpwa.worker_info().rank
    else:
        rank = int(os.environ["RANK"])
    worker = Worker(run, folder, text, rank)
    METHODS[run.method](worker)
    if rank == 0 and run.method != "dpwa":
        worker.save(MODEL)
    (folder / f"{rank}.json").write_text(json.dumps(worker.report()))
    if dist.is_initialized():
        dist.barrier()  # A rank that exits takes its unsent data with it.
        dist.destroy_process_group()


if __name__ == "__main__":
    main(Run(*json.loads(sys.argv[1])), Path(sys.argv[2]), Path(sys.argv[3]))
