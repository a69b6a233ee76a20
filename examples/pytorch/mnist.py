"""Trains MNIST. Run it alone first, which downloads the data: python mnist.py
Then with two workers: torchrun --nproc_per_node 2 mnist.py
"""
import torch
from torch import nn
from torch.utils.data import DataLoader, default_collate
from torchvision.datasets import MNIST
from torchvision.transforms import ToTensor

from dpwa.adapters.pytorch import DpwaPyTorchAdapter

torch.manual_seed(1)                                        # every worker starts from the same weights
net = nn.Sequential(nn.Flatten(), nn.Linear(784, 128), nn.ReLU(), nn.Linear(128, 10))
optimizer = torch.optim.SGD(net.parameters(), lr=0.1)
data = MNIST("data", train=True, download=True, transform=ToTensor())
test = MNIST("data", train=False, transform=ToTensor())

with DpwaPyTorchAdapter(net, optimizer=optimizer) as dpwa:  # joins the cluster; trains alone if there is none
    for batch in dpwa.batches(len(data), 32, epochs=2):     # this worker's batches, until all together are done
        images, labels = default_collate([data[index] for index in batch])
        loss = nn.functional.cross_entropy(net(images), labels)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        dpwa.step(loss)                                     # averages with a random peer
    result = dpwa.final_merge()                             # all end with the mean of their models, and one saves it
    result.save("mnist.pt", lambda path: torch.save(net.state_dict(), path))
    worker, workers = dpwa.rank, dpwa.world_size

net.eval()
with torch.no_grad():
    images, labels = next(iter(DataLoader(test, batch_size=len(test))))
    right = (net(images).argmax(1) == labels).float().mean()
print(f"worker {worker + 1} of {workers}: {right:.1%} of the test images are right")
