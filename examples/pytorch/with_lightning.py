"""Trains a small classifier with PyTorch Lightning. Only the strategy differs from a DDP script.

    dpwa run --workers 2 with_lightning.py

Expected: a test accuracy above 90 %, the same in both workers, and the merged model in model.ckpt.
"""

import lightning as L
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from dpwa.lightning import DpwaStrategy


class Classifier(L.LightningModule):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 2))

    def training_step(self, batch):
        inputs, targets = batch
        return nn.functional.cross_entropy(self.layers(inputs), targets)

    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters(), lr=0.01)


torch.manual_seed(0)  # all workers must create the same data
points = torch.randn(9000, 2)
labels = (points.prod(dim=1) > 0).long()
loader = DataLoader(TensorDataset(points[:8000], labels[:8000]), batch_size=32, shuffle=True)

model = Classifier()
trainer = L.Trainer(
    strategy=DpwaStrategy(),
    max_epochs=4,
    logger=False,
    enable_checkpointing=False,
)
trainer.fit(model, loader)
trainer.save_checkpoint("model.ckpt")

predictions = model.layers(points[8000:]).argmax(dim=1)
accuracy = (predictions == labels[8000:]).float().mean()
print(f"Test accuracy: {accuracy:.1%}")
