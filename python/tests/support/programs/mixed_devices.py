"""A program for test_fingerprints.py, whose two workers keep their base and data on other devices."""

import json
import os
import time
from pathlib import Path

from tests.support.devices import DEVICE  # isort: skip

import torch
from torch import nn
from torch.utils.data import DataLoader, Dataset

import dpwa

NAME = os.environ["DPWA_NAME"]
DTYPE = torch.float32 if DEVICE == "cpu" else torch.bfloat16


class Points(Dataset):
    def __len__(self):
        return 512

    def __getitem__(self, number):
        point = (torch.arange(64.0, device=DEVICE) * number).sin().to(DTYPE)
        return point, point + torch.randn_like(point), torch.tensor(number % 4, device=DEVICE)


torch.manual_seed(0)
base = nn.Linear(64, 64).requires_grad_(False).to(DEVICE, DTYPE)
net = nn.ModuleDict({"base": base, "head": nn.Linear(64, 4).to(DEVICE)})
optimizer = torch.optim.SGD(net.head.parameters(), 0.01)
loader = dpwa.join(net, optimizer, DataLoader(Points(), 8, shuffle=True), epochs=1)
for _, noisy, labels in loader:
    Path(f"ready-{NAME}").touch()
    while len(list(Path().glob("ready-*"))) < 2:
        time.sleep(0.01)
    optimizer.zero_grad()
    nn.functional.cross_entropy(net.head(base(noisy).float()), labels).backward()
    optimizer.step()
workers = loader.finish().summary.workers
Path(f"result-{NAME}").write_text(json.dumps([worker.steps > 0 for worker in workers]))
