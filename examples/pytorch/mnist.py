"""Trains a classifier on MNIST with the low-level adapter, which also supports PyTorch versions before 2.1. It needs torchvision.

Run it alone once (python mnist.py), so that the workers do not download the data at the same time. Then:

    dpwa run --workers 2 -- python mnist.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in mnist.pt.
"""
import torch
from torch import nn
from torch.utils.data import DataLoader, default_collate
from torchvision.datasets import MNIST
from torchvision.transforms import ToTensor

from dpwa.adapters.pytorch import DpwaPyTorchAdapter

torch.manual_seed(1)  # all workers start from the same weights
model = nn.Sequential(nn.Flatten(), nn.Linear(784, 128), nn.ReLU(), nn.Linear(128, 10))
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
dataset = MNIST("data", train=True, download=True, transform=ToTensor())
test = MNIST("data", train=False, transform=ToTensor())

with DpwaPyTorchAdapter(model, optimizer=optimizer) as worker:
    for indices in worker.batches(len(dataset), 32, epochs=2):  # this worker's share of the batches
        images, labels = default_collate([dataset[index] for index in indices])
        loss = nn.functional.cross_entropy(model(images), labels)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        worker.step(loss)  # averages the model with a peer, in the background
    result = worker.final_merge()  # averages the workers' last updates
    result.save("mnist.pt", lambda path: torch.save(model.state_dict(), path))
    rank, world_size = worker.rank, worker.world_size

model.eval()
with torch.no_grad():
    images, labels = next(iter(DataLoader(test, batch_size=len(test))))
    accuracy = (model(images).argmax(dim=1) == labels).float().mean()
print(f"Test accuracy: {accuracy:.1%} (rank {rank}, world size {world_size})")
