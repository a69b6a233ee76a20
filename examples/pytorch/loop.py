"""Trains a small classifier in a plain loop, with a scheduler and checkpoints.

docs/guides/coming-from-ddp.md has its DDP version.

    dpwa run --workers 2 loop.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in model.pt.
The script resumes from checkpoint.pt if that file exists, so delete it to train from scratch.
"""

import os

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import dpwa

EPOCHS = 4

dpwa.init()
device = "cuda" if torch.cuda.is_available() else "cpu"

torch.manual_seed(0)  # all workers must create the same data
points = torch.randn(9000, 2)
labels = (points.prod(dim=1) > 0).long()
dataset = TensorDataset(points[:8000], labels[:8000])
loader = DataLoader(dataset, batch_size=32, shuffle=True)

model = nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 2)).to(device)
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, EPOCHS * len(loader))

parts = {"model": model, "optimizer": optimizer, "scheduler": scheduler}
if os.path.exists("checkpoint.pt"):
    for name, state in torch.load("checkpoint.pt", map_location="cpu").items():
        parts[name].load_state_dict(state)

loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler, ddp_ranks=2)
for epoch in range(loader.training.epoch, EPOCHS):
    for inputs, targets in loader:
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(model(inputs.to(device)), targets.to(device))
        loader.training.loss = loss
        loss.backward()
        nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()
        scheduler.step()
    if dpwa.is_main_process():
        print(f"Epoch {epoch + 1}: loss {loss.item():.3f}")
        torch.save({name: part.state_dict() for name, part in parts.items()}, "checkpoint.pt")

loader.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))

predictions = model(points[8000:].to(device)).argmax(dim=1).cpu()
accuracy = (predictions == labels[8000:]).float().mean()
print(f"Test accuracy: {accuracy:.1%}")
