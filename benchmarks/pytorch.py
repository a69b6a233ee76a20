"""Measures the time to 96.5 % test accuracy when four PyTorch workers train LeNet on MNIST and one of them is ten times slower.

  torchrun --nproc_per_node 4 benchmarks/pytorch.py --data DIRECTORY ddp      with DistributedDataParallel and gloo
  torchrun --nproc_per_node 4 benchmarks/pytorch.py --data DIRECTORY dpwa     with Dpwa

DIRECTORY contains the four MNIST files (*.gz). The workers keep copies of their models and evaluate them after training, so
evaluation does not affect the times.
"""
import argparse
import functools
import gzip
import os
import time

import numpy
import torch
import torch.distributed as dist
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter

TARGET = 0.965
arguments = argparse.ArgumentParser()
arguments.add_argument("method", choices=["ddp", "dpwa"])
arguments.add_argument("--data", required=True)
arguments.add_argument("--seed", type=int, default=1)
chosen = arguments.parse_args()
is_ddp = chosen.method == "ddp"


def read(part):
    def values(name, header):
        with gzip.open(os.path.join(chosen.data, f"{part}-{name}-ubyte.gz")) as file:
            return torch.from_numpy(numpy.frombuffer(file.read(), numpy.uint8, offset=header).copy())
    return (values("images-idx3", 16).view(-1, 1, 28, 28) / 255 - 0.1307) / 0.3081, values("labels-idx1", 8).long()


torch.set_num_threads(1)
dist.init_process_group("gloo")                 # Dpwa needs it only to start together and to collect the results
rank = dist.get_rank()
images, labels = read("train")
torch.manual_seed(chosen.seed)                  # every worker starts from the same weights
net = nn.Sequential(nn.Conv2d(1, 6, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2), nn.Conv2d(6, 16, 5), nn.ReLU(), nn.MaxPool2d(2),
                    nn.Flatten(), nn.Linear(400, 120), nn.ReLU(), nn.Linear(120, 84), nn.ReLU(), nn.Linear(84, 10))
model = nn.parallel.DistributedDataParallel(net) if is_ddp else net
dpwa = None if is_ddp else DpwaPyTorchAdapter(net)
optimizer = torch.optim.SGD(net.parameters(), lr=0.01, momentum=0.9)
torch.manual_seed(1000 * chosen.seed + rank)    # each worker draws different images

seconds = 120 if is_ddp else 30
pause = 0.2 if rank == 0 else 0.02
steps = int(seconds / (0.2 if is_ddp else pause)) + 1       # with DDP, all workers make the same number of steps
copies = []                                     # 40 copies of the model with their times
dist.barrier()
start = time.time()
for step in range(steps):
    batch = torch.randint(len(images), (32,))
    loss = nn.functional.cross_entropy(model(images[batch]), labels[batch])
    time.sleep(pause)
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()
    if dpwa:
        dpwa.step(loss)
    now = time.time() - start
    while len(copies) < 40 and now >= (len(copies) + 1) * seconds / 40:
        copies.append((now, {name: tensor.clone() for name, tensor in net.state_dict().items()}))
images, labels = read("t10k")


@functools.lru_cache(None)
def test(copy):
    """Returns the time of a copy, the mean accuracy of all workers, and that of the slow one."""
    net.load_state_dict(copies[copy][1])
    with torch.no_grad():
        right = sum((net(x).argmax(1) == y).sum().item() for x, y in zip(images.split(500), labels.split(500))) / len(labels)
    workers = [None] * dist.get_world_size()
    dist.all_gather_object(workers, (copies[copy][0], right))
    return max(when for when, _ in workers), sum(right for _, right in workers) / len(workers), workers[0][1]


for view, name in ((1, "mean of the workers"), (2, "slow worker")):
    low, high = 0, len(copies) - 1              # binary search, because the accuracy grows
    while low < high:
        middle = (low + high) // 2
        low, high = (low, middle) if test(middle)[view] >= TARGET else (middle + 1, high)
    if rank == 1:
        print(f"{chosen.method}, {name}: {test(low)[0]:.1f} s" if test(low)[view] >= TARGET else f"{chosen.method}, {name}: not reached", flush=True)
if rank < 2:
    print(f"{chosen.method}, rank {rank}: {1000 * now / steps:.0f} ms per step", flush=True)
