"""The work of examples/Cifar10 on MNIST with PyTorch: the same LeNet, batches and optimizer, with the gradients averaged by gloo's all-reduce in every step.

  /usr/bin/python3 benchmarks/straggler_gloo.py --data DATA/mnist --step-times 40 40 40 400 --steps 500 --trace artifacts/straggler/gloo

Every worker has the same model after each step, so the first one writes the trace for all, with columns that examples/Cifar10 writes too.
It keeps a copy of its model now and then, and tests the copies after the training: no worker waits for a test.
"""
import argparse
import copy
import gzip
import itertools
import os
import tempfile
import time

import numpy
import torch
import torch.distributed as dist
import torch.multiprocessing
from torch import nn
from torch.nn import functional

MEAN, DEVIATION, PADDING = 0.1307, 0.3081, 2


class LeNet(nn.Module):
    def __init__(self):
        super().__init__()
        self.conv1, self.conv2 = nn.Conv2d(1, 6, 5, padding=2), nn.Conv2d(6, 16, 5)
        self.fc1, self.fc2, self.fc3 = nn.Linear(400, 120), nn.Linear(120, 84), nn.Linear(84, 10)
        for layer in (self.conv1, self.conv2, self.fc1, self.fc2):
            nn.init.kaiming_normal_(layer.weight, nonlinearity="relu")
            nn.init.zeros_(layer.bias)

    def forward(self, x):
        x = functional.max_pool2d(functional.relu(self.conv1(x)), 2)
        x = functional.max_pool2d(functional.relu(self.conv2(x)), 2)
        x = functional.relu(self.fc1(x.flatten(1)))
        return self.fc3(functional.relu(self.fc2(x)))


def read(directory, part):
    def idx(name, offset):
        with gzip.open(os.path.join(directory, name + ".gz"), "rb") as file:
            return numpy.frombuffer(file.read(), numpy.uint8, offset=offset)
    images = idx(part + "-images-idx3-ubyte", 16).reshape(-1, 28, 28)
    return (images.astype(numpy.float32) / 255 - MEAN) / DEVIATION, torch.from_numpy(idx(part + "-labels-idx1-ubyte", 8).astype(numpy.int64))


def batches(images, labels, order, size, random):
    """Each image shifted by up to two pixels each way; what comes in from outside is black."""
    padded = numpy.full((size, 28 + 2 * PADDING, 28 + 2 * PADDING), (0 - MEAN) / DEVIATION, numpy.float32)
    for start in range(0, len(order), size):
        chosen = order[start:start + size]
        out = numpy.empty((len(chosen), 1, 28, 28), numpy.float32)
        padded[:len(chosen), PADDING:-PADDING, PADDING:-PADDING] = images[chosen]
        for i, (top, left) in enumerate(random.integers(0, 2 * PADDING + 1, (len(chosen), 2))):
            out[i, 0] = padded[i, top:top + 28, left:left + 28]
        yield torch.from_numpy(out), labels[torch.from_numpy(chosen)]


def accuracy(net, images, labels):
    with torch.no_grad():
        return sum(int((net(torch.from_numpy(images[i:i + 250, None])).argmax(1) == labels[i:i + 250]).sum()) for i in range(0, len(labels), 250)) / len(labels)


def average_gradients(parameters, workers):
    flat = torch.cat([p.grad.view(-1) for p in parameters])
    dist.all_reduce(flat)
    flat.div_(workers)
    at = 0
    for p in parameters:
        p.grad.copy_(flat[at:at + p.numel()].view_as(p))
        at += p.numel()


def train(rank, chosen, meeting):
    workers, step_time = len(chosen.step_times), chosen.step_times[rank] / 1e3
    torch.set_num_threads(1)
    dist.init_process_group("gloo", init_method="file://" + meeting, rank=rank, world_size=workers)
    images, labels = read(chosen.data, "train")
    torch.manual_seed(chosen.seed)
    net = LeNet()
    parameters = list(net.parameters())
    optimizer = torch.optim.SGD(parameters, chosen.lr, momentum=0.9, weight_decay=5e-4)

    def share():
        """This worker's part of the images, dealt anew in each epoch."""
        for epoch in itertools.count():
            order = numpy.random.default_rng((chosen.seed, epoch)).permutation(len(images))[rank::workers]
            yield from batches(images, labels, order, chosen.batch_size, numpy.random.default_rng((chosen.seed, epoch, rank)))

    trace, kept = [], {}
    dist.barrier()
    for step, (batch, classes) in enumerate(itertools.islice(share(), chosen.steps), 1):
        started, begun = time.time(), time.perf_counter()
        optimizer.zero_grad()
        functional.cross_entropy(net(batch), classes).backward()
        time.sleep(max(0, begun + step_time - time.perf_counter()))
        before = time.perf_counter()
        average_gradients(parameters, workers)
        exchange = time.perf_counter() - before
        optimizer.step()
        trace.append((step, started, (time.perf_counter() - begun) * 1e3, exchange * 1e3))
        if step % chosen.test_every == 0:
            kept[step] = copy.deepcopy(net)
    dist.barrier()
    if rank == 0:
        write(trace, kept, read(chosen.data, "t10k"), chosen.trace)


def write(trace, kept, tests, directory):
    os.makedirs(directory, exist_ok=True)
    with open(os.path.join(directory, "w1.csv"), "w", encoding="utf-8") as file:
        file.write("step,started,step_ms,exchange_ms,test_accuracy\n")
        for step, started, took, exchange in trace:
            tested = f"{accuracy(kept[step], *tests):.4f}" if step in kept else ""
            file.write(f"{step},{started:.3f},{took:.3f},{exchange:.3f},{tested}\n")


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--data", required=True)
    arguments.add_argument("--step-times", type=float, nargs="+", required=True, metavar="MS", help="how long a step takes at least, for each worker")
    arguments.add_argument("--steps", type=int, default=500)
    arguments.add_argument("--batch-size", type=int, default=32)
    arguments.add_argument("--lr", type=float, default=0.01)
    arguments.add_argument("--seed", type=int, default=0)
    arguments.add_argument("--test-every", type=int, default=25, help="steps")
    arguments.add_argument("--trace", required=True, help="a directory for w1.csv")
    chosen = arguments.parse_args()
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    os.environ["OMP_NUM_THREADS"] = "1"
    with tempfile.TemporaryDirectory() as directory:
        torch.multiprocessing.spawn(train, (chosen, os.path.join(directory, "meeting")), nprocs=len(chosen.step_times))


if __name__ == "__main__":
    main()
