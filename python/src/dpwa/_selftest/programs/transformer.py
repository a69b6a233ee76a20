"""Trains a tiny transformer in a plain PyTorch loop, on the device that its argument names."""

import sys

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from ...launch import init
from ...loop import Loader, join
from .observer import FINAL_MODEL, Observer
from .task import ANSWERS, BATCH_SIZE, TOKENS, Task

WIDTH = 64


def create_model(device: str) -> nn.Module:
    layers = [
        nn.TransformerEncoderLayer(
            WIDTH, 4, 2 * WIDTH, dropout=0, batch_first=True, norm_first=True
        )
        for _ in range(2)
    ]
    return nn.Sequential(
        nn.Embedding(TOKENS, WIDTH), *layers, nn.LayerNorm(WIDTH), nn.Linear(WIDTH, ANSWERS)
    ).to(device)


def main(device: str) -> None:
    def save(path: str) -> None:
        torch.save(model.state_dict(), path)

    def load(path: str) -> nn.Module:
        saved = create_model(device)
        saved.load_state_dict(torch.load(path, map_location="cpu", weights_only=True))
        return saved

    observer = Observer(device, save)
    if observer.rank is not None:
        init()

    torch.manual_seed(0)
    task = Task(device)
    model = create_model(device)
    optimizer = torch.optim.AdamW(model.parameters(), lr=2e-3)
    loader: DataLoader | Loader = DataLoader(TensorDataset(task.samples), BATCH_SIZE, shuffle=True)
    scheduler = torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, len(loader))
    if observer.rank is not None:
        loader = join(model, optimizer, loader, epochs=1, scheduler=scheduler, ddp_ranks=1)

    for (batch,) in loader:
        observer.begin_step()
        optimizer.zero_grad()
        task.loss(model, batch.to(device), observer.rank).backward()
        optimizer.step()
        scheduler.step()
        observer.end_step()

    if isinstance(loader, Loader):
        saved_to = loader.finish().save(FINAL_MODEL, save)
        if saved_to is None:
            return  # the other worker has saved, and reports
    else:
        save(FINAL_MODEL)
    observer.report(task, load)


if __name__ == "__main__":
    main(sys.argv[1])
