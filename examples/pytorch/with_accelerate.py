"""Trains a small classifier with Hugging Face's Accelerate and gradient accumulation.

    dpwa run --workers 2 -- python with_accelerate.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in model.pt.
"""
import torch
from accelerate import Accelerator
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import dpwa

EPOCHS, ACCUMULATION = 4, 2

dpwa.init()  # call it before you create the Accelerator
accelerator = Accelerator(gradient_accumulation_steps=ACCUMULATION)

torch.manual_seed(0)  # all workers must create the same data
points = torch.randn(9000, 2)
labels = (points.prod(dim=1) > 0).long()
loader = DataLoader(TensorDataset(points[:8000], labels[:8000]), batch_size=16, shuffle=True)

model = nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 2))
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
model, optimizer, loader = accelerator.prepare(model, optimizer, loader)

loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, accumulation=ACCUMULATION)
for _ in range(loader.training.epoch, EPOCHS):
    for inputs, targets in loader:
        with accelerator.accumulate(model):
            accelerator.backward(nn.functional.cross_entropy(model(inputs), targets))
            optimizer.step()
            optimizer.zero_grad()

loader.finish().save("model.pt", lambda path: torch.save(accelerator.get_state_dict(model), path))
predictions = model(points[8000:].to(accelerator.device)).argmax(dim=1).cpu()
print(f"Test accuracy: {(predictions == labels[8000:]).float().mean():.1%}")
