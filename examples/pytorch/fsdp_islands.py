r"""Trains a small classifier on two islands of two ranks each.

FSDP2 shards the model within an island, and Dpwa averages between them.

    dpwa run --workers 2 --gpus-per-worker 2 -- \
        torchrun --standalone --nproc-per-node 2 fsdp_islands.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in model.pt.
Without GPUs, it runs on the CPU.
"""

import os

import torch
import torch.distributed as dist
from torch import nn
from torch.distributed.checkpoint.state_dict import StateDictOptions, get_model_state_dict
from torch.distributed.fsdp import fully_shard
from torch.utils.data import DataLoader, DistributedSampler, TensorDataset

import dpwa

EPOCHS = 4

device = "cuda" if torch.cuda.is_available() else "cpu"
if device == "cuda":
    torch.cuda.set_device(int(os.environ["LOCAL_RANK"]))
dist.init_process_group("nccl" if device == "cuda" else "gloo")

torch.manual_seed(0)  # all ranks of all workers must create the same data
points = torch.randn(9000, 2)
labels = (points.prod(dim=1) > 0).long()
data = TensorDataset(points[:8000], labels[:8000])
loader = DataLoader(data, batch_size=32, sampler=DistributedSampler(data))

model = fully_shard(nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 2)))
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)

loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS)
for _ in range(loader.training.epoch, EPOCHS):
    for inputs, targets in loader:
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(model(inputs.to(device)), targets.to(device))
        loss.backward()
        optimizer.step()
result = loader.finish()

# All ranks gather the weights, and one rank of one island saves them.
options = StateDictOptions(full_state_dict=True, cpu_offload=True)
weights = get_model_state_dict(model, options=options)
result.save("model.pt", lambda path: torch.save(weights, path))

with torch.no_grad():
    predictions = model(points[8000:].to(device)).argmax(dim=1).cpu()
if dist.get_rank() == 0:
    accuracy = (predictions == labels[8000:]).float().mean()
    print(f"Test accuracy: {accuracy:.1%}")
dist.destroy_process_group()
