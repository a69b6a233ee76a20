"""Trains a small classifier in a plain loop. If you interrupt it, it resumes from its last epoch.

    dpwa run --workers 2 -- python loop.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in model.pt.
"""
import os

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import dpwa

EPOCHS = 4

torch.manual_seed(0)  # all workers must create the same data
points = torch.randn(9000, 2)
labels = (points.prod(dim=1) > 0).long()
loader = DataLoader(TensorDataset(points[:8000], labels[:8000]), batch_size=32, shuffle=True)

model = nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 2))
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, EPOCHS * len(loader))

parts = model, optimizer, scheduler
if os.path.exists("checkpoint.pt"):
    for part, state in zip(parts, torch.load("checkpoint.pt")):
        part.load_state_dict(state)

with dpwa.Training(model, optimizer, loader=loader, epochs=EPOCHS, scheduler=scheduler) as training:
    for _ in range(training.epoch, EPOCHS):
        for inputs, targets in training.loader:
            optimizer.zero_grad()
            training.loss = nn.functional.cross_entropy(model(inputs), targets)  # for dpwa status
            training.loss.backward()
            optimizer.step()  # also averages with a peer, in the background
            scheduler.step()
        if training.is_main:
            torch.save([part.state_dict() for part in parts], "checkpoint.pt")

training.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
print(f"Test accuracy: {(model(points[8000:]).argmax(dim=1) == labels[8000:]).float().mean():.1%}")
