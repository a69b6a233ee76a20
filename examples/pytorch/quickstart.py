"""Trains a small classifier on generated data.

This is the program of docs/tutorials/quickstart-pytorch.md.

    dpwa run --workers 2 quickstart.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in model.pt.
"""

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import dpwa

EPOCHS = 3

dpwa.init()  # call it first, in place of init_process_group()
device = "cuda" if torch.cuda.is_available() else "cpu"

# Every worker needs the whole dataset. Here, all generate it from the same seed.
torch.manual_seed(0)
features = torch.randn(105_000, 32)
labels = (features @ torch.randn(32, 10)).argmax(dim=1)
dataset = TensorDataset(features[:100_000], labels[:100_000])
loader = DataLoader(dataset, batch_size=32, shuffle=True)

model = nn.Sequential(nn.Linear(32, 128), nn.ReLU(), nn.Linear(128, 10)).to(device)
optimizer = torch.optim.AdamW(model.parameters(), lr=1e-3)

# Join the other workers. The new loader yields this worker's share of the batches.
loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS)

for epoch in range(loader.training.epoch, EPOCHS):
    losses = []
    for inputs, targets in loader:
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(model(inputs.to(device)), targets.to(device))
        loader.training.loss = loss  # optional: shows the loss of the run
        loss.backward()
        optimizer.step()  # also averages the model with a peer, in the background
        losses.append(loss.item())
    print(f"Epoch {epoch + 1}: {len(losses)} batches, loss {sum(losses) / len(losses):.3f}")

# The models are now merged, and one worker saves the result.
result = loader.finish()
result.save("model.pt", lambda path: torch.save(model.state_dict(), path))

predictions = model(features[100_000:].to(device)).argmax(dim=1).cpu()
accuracy = (predictions == labels[100_000:]).float().mean()
print(f"Test accuracy: {accuracy:.1%}")
