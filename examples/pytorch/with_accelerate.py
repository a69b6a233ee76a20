"""Trains a small classifier with Hugging Face's Accelerate.

It uses gradient accumulation, a learning rate schedule and checkpoints.

    dpwa run --workers 2 with_accelerate.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in model.pt. If
you interrupt it, the same command resumes.
"""

from pathlib import Path

import torch
from accelerate import Accelerator
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import dpwa

EPOCHS = 4
ACCUMULATION = 2
SAVE_EVERY = 100

dpwa.init()  # before you create the Accelerator
accelerator = Accelerator(gradient_accumulation_steps=ACCUMULATION)

torch.manual_seed(0)
points = torch.randn(9000, 2)
labels = (points.prod(dim=1) > 0).long()
loader = DataLoader(TensorDataset(points[:8000], labels[:8000]), batch_size=16, shuffle=True)
steps_per_epoch = len(loader) // ACCUMULATION

model = nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 2))
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
scheduler = torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, EPOCHS * steps_per_epoch)
model, optimizer, loader, scheduler = accelerator.prepare(model, optimizer, loader, scheduler)
loader = dpwa.join(
    model,
    optimizer,
    loader,
    epochs=EPOCHS,
    accumulation=ACCUMULATION,
    scheduler=scheduler,
    ddp_ranks=1,
)

# Accelerate writes the random states last, so a checkpoint that has them is complete.
saved = sorted(Path("checkpoints").glob("*/random_states_0.pkl"))
if saved:
    accelerator.load_state(saved[-1].parent)

for _ in range(loader.training.epoch, EPOCHS):
    for inputs, targets in loader:
        with accelerator.accumulate(model):
            loss = nn.functional.cross_entropy(model(inputs), targets)
            loader.training.loss = loss
            accelerator.backward(loss)
            optimizer.step()
            scheduler.step()
            optimizer.zero_grad()
        if accelerator.sync_gradients and (step := loader.training.every(SAVE_EVERY)):
            accelerator.save_state(f"checkpoints/{step:06}")

loader.finish().save("model.pt", lambda path: torch.save(accelerator.get_state_dict(model), path))
predictions = model(points[8000:].to(accelerator.device)).argmax(dim=1).cpu()
accuracy = (predictions == labels[8000:]).float().mean()
print(f"Test accuracy: {accuracy:.1%}")
