""""Trains LeNet on MNIST as examples/Cifar10 does, but with gloo's all-reduce in every step.

    /usr/bin/python3 benchmarks/straggler_gloo.py --data DATA/mnist --steps 500 \
        --step-times 40 40 40 400 --trace artifacts/straggler/gloo

Every worker has the same model after each step, so the first one writes the trace for all, with
columns that examples/Cifar10 writes too. It keeps a copy of its model now and then, and tests the
copies after the training: no worker waits for a test.
"""

from __future__ import annotations

import argparse
import copy
import gzip
import itertools
import os
import tempfile
import time
from collections.abc import Iterator
from typing import NamedTuple

import numpy
import torch
import torch.distributed as dist
import torch.multiprocessing
from torch import nn
from torch.nn import functional

MEAN = 0.1307
DEVIATION = 0.3081
PADDING = 2
TEST_BATCH = 250

Batch = tuple[torch.Tensor, torch.Tensor]
Dataset = tuple[numpy.ndarray, torch.Tensor]


class Step(NamedTuple):
    number: int
    started: float
    step_ms: float
    exchange_ms: float


class LeNet(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.conv1 = nn.Conv2d(1, 6, 5, padding=2)
        self.conv2 = nn.Conv2d(6, 16, 5)
        self.fc1 = nn.Linear(400, 120)
        self.fc2 = nn.Linear(120, 84)
        self.fc3 = nn.Linear(84, 10)
        for layer in (self.conv1, self.conv2, self.fc1, self.fc2):
            nn.init.kaiming_normal_(layer.weight, nonlinearity="relu")
            nn.init.zeros_(layer.bias)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        x = functional.max_pool2d(functional.relu(self.conv1(x)), 2)
        x = functional.max_pool2d(functional.relu(self.conv2(x)), 2)
        x = functional.relu(self.fc1(x.flatten(1)))
        return self.fc3(functional.relu(self.fc2(x)))


def read(directory: str, part: str) -> Dataset:
    def idx(name: str, offset: int) -> numpy.ndarray:
        with gzip.open(os.path.join(directory, name + ".gz"), "rb") as file:
            return numpy.frombuffer(file.read(), numpy.uint8, offset=offset)

    images = idx(part + "-images-idx3-ubyte", 16).reshape(-1, 28, 28)
    labels = idx(part + "-labels-idx1-ubyte", 8).astype(numpy.int64)
    normalized = (images.astype(numpy.float32) / 255 - MEAN) / DEVIATION
    return normalized, torch.from_numpy(labels)


def batches(
    images: numpy.ndarray,
    labels: torch.Tensor,
    order: numpy.ndarray,
    size: int,
    random: numpy.random.Generator,
) -> Iterator[Batch]:
    """Yields batches whose images are shifted by up to two pixels, on a black background."""
    side = 28 + 2 * PADDING
    black = (0 - MEAN) / DEVIATION
    padded = numpy.full((size, side, side), black, numpy.float32)
    for start in range(0, len(order), size):
        rows = order[start : start + size]
        out = numpy.empty((len(rows), 1, 28, 28), numpy.float32)
        padded[: len(rows), PADDING:-PADDING, PADDING:-PADDING] = images[rows]
        for i, (top, left) in enumerate(random.integers(0, 2 * PADDING + 1, (len(rows), 2))):
            out[i, 0] = padded[i, top : top + 28, left : left + 28]
        yield torch.from_numpy(out), labels[torch.from_numpy(rows)]


def accuracy(net: LeNet, images: numpy.ndarray, labels: torch.Tensor) -> float:
    correct = 0
    with torch.no_grad():
        for start in range(0, len(labels), TEST_BATCH):
            batch = slice(start, start + TEST_BATCH)
            predictions = net(torch.from_numpy(images[batch, None])).argmax(1)
            correct += int((predictions == labels[batch]).sum())
    return correct / len(labels)


def average_gradients(parameters: list[nn.Parameter], workers: int) -> None:
    flat = torch.cat([p.grad.view(-1) for p in parameters])
    dist.all_reduce(flat)
    flat.div_(workers)
    at = 0
    for p in parameters:
        p.grad.copy_(flat[at : at + p.numel()].view_as(p))
        at += p.numel()


def train(rank: int, options: argparse.Namespace, rendezvous: str) -> None:
    workers = len(options.step_times)
    step_time = options.step_times[rank] / 1e3
    torch.set_num_threads(1)
    dist.init_process_group(
        "gloo", init_method="file://" + rendezvous, rank=rank, world_size=workers
    )
    images, labels = read(options.data, "train")
    torch.manual_seed(options.seed)
    net = LeNet()
    parameters = list(net.parameters())
    optimizer = torch.optim.SGD(parameters, options.lr, momentum=0.9, weight_decay=5e-4)

    def share() -> Iterator[Batch]:
        """Yields this worker's share of the images, which are shuffled again in each epoch."""
        for epoch in itertools.count():
            order = numpy.random.default_rng((options.seed, epoch)).permutation(len(images))
            random = numpy.random.default_rng((options.seed, epoch, rank))
            yield from batches(images, labels, order[rank::workers], options.batch_size, random)

    trace = []
    kept = {}
    dist.barrier()
    for step, (batch, classes) in enumerate(itertools.islice(share(), options.steps), 1):
        started = time.time()
        begun = time.perf_counter()
        optimizer.zero_grad()
        functional.cross_entropy(net(batch), classes).backward()
        time.sleep(max(0, begun + step_time - time.perf_counter()))
        before = time.perf_counter()
        average_gradients(parameters, workers)
        exchange = time.perf_counter() - before
        optimizer.step()
        trace.append(Step(step, started, (time.perf_counter() - begun) * 1e3, exchange * 1e3))
        if step % options.test_every == 0:
            kept[step] = copy.deepcopy(net)
    dist.barrier()
    if rank == 0:
        write(trace, kept, read(options.data, "t10k"), options.trace)


def write(trace: list[Step], kept: dict[int, LeNet], tests: Dataset, directory: str) -> None:
    os.makedirs(directory, exist_ok=True)
    with open(os.path.join(directory, "w1.csv"), "w", encoding="utf-8") as file:
        file.write("step,started,step_ms,exchange_ms,test_accuracy\n")
        for step, started, took, exchange in trace:
            tested = f"{accuracy(kept[step], *tests):.4f}" if step in kept else ""
            file.write(f"{step},{started:.3f},{took:.3f},{exchange:.3f},{tested}\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--data", required=True)
    parser.add_argument(
        "--step-times",
        type=float,
        nargs="+",
        required=True,
        metavar="MS",
        help="how long a step takes at least, for each worker",
    )
    parser.add_argument("--steps", type=int, default=500)
    parser.add_argument("--batch-size", type=int, default=32)
    parser.add_argument("--lr", type=float, default=0.01)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--test-every", type=int, default=25, help="steps")
    parser.add_argument("--trace", required=True, help="a directory for w1.csv")
    options = parser.parse_args()
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    os.environ["OMP_NUM_THREADS"] = "1"
    with tempfile.TemporaryDirectory() as directory:
        rendezvous = os.path.join(directory, "rendezvous")
        torch.multiprocessing.spawn(train, (options, rendezvous), nprocs=len(options.step_times))


if __name__ == "__main__":
    main()
