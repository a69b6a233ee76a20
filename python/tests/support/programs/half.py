"""The PyTorch half of MixedClusterTests.

It learns the classes 5 to 9 itself, and the others from a TorchSharp worker.

Trains on a batch for each line of its input.
"""

import hashlib
import sys

import torch
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter

torch.manual_seed(1)
net = nn.Sequential(nn.Linear(2, 64), nn.LayerNorm(64), nn.ReLU(), nn.Linear(64, 10))
optimizer = torch.optim.Adam(net.parameters(), lr=0.003)
with DpwaPyTorchAdapter(net, optimizer=optimizer) as dpwa:
    for _ in sys.stdin:
        labels = torch.randint(5, 10, (32,))
        angles = labels * (2 * torch.pi / 10)
        points = torch.stack([angles.cos(), angles.sin()], 1) + 0.05 * torch.randn(32, 2)
        loss = nn.functional.cross_entropy(net(points), labels)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        dpwa.step(loss)
        print("done", flush=True)
    print("merged", dpwa.final_merge(wait=60).merged)
print(
    "model",
    hashlib.sha256(b"".join(p.detach().numpy().tobytes() for p in net.parameters())).hexdigest(),
)
