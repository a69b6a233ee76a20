"""The synthetic tasks of the programs.

Each is too large to be learned completely, so a model that lacks one worker's share is clearly
worse.
"""

import math

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

CLASSES = 32
CHANCE = math.log(CLASSES)
FEATURES = 32
BATCH = 128
EPOCHS = 3
STEPS_PER_EPOCH = 200
STEPS = EPOCHS * STEPS_PER_EPOCH  #: of all workers together

# The seeds of the task itself, and of its data sets.
TASK, TRAINING, TEST, VALIDATION = range(1, 5)


def points(count, seed, shape=(FEATURES,), centers=3072):
    """Returns noisy copies of random centers, each of which has a random label."""
    task = torch.Generator().manual_seed(TASK)
    means = torch.randn(centers, *shape, generator=task)
    labels = torch.randint(CLASSES, (centers,), generator=task)
    samples = torch.Generator().manual_seed(seed)
    chosen = torch.randint(centers, (count,), generator=samples)
    return means[chosen] + 0.2 * torch.randn(count, *shape, generator=samples), labels[chosen]


def texts(count, seed, length=16):
    """Returns tokens and labels. A random table gives each third token from the two before it."""
    task = torch.Generator().manual_seed(TASK)
    table = torch.randint(CLASSES, (CLASSES, CLASSES), generator=task)
    tokens = torch.randint(CLASSES, (count, length), generator=torch.Generator().manual_seed(seed))
    labels = torch.full_like(tokens, -100)
    for position in range(2, length, 3):
        tokens[:, position] = table[tokens[:, position - 2], tokens[:, position - 1]]
        labels[:, position] = tokens[:, position]
    return tokens, labels


def loader(data=points, batch=BATCH, **options):
    dataset = TensorDataset(*data(STEPS_PER_EPOCH * batch, TRAINING))
    return DataLoader(dataset, batch, shuffle=True, **options)


def mlp(width=256):
    torch.manual_seed(0)
    return nn.Sequential(
        nn.Linear(FEATURES, width),
        nn.GELU(),
        nn.Linear(width, width),
        nn.GELU(),
        nn.Linear(width, CLASSES),
    )


def decay(optimizer):
    return torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0.05, STEPS)


def loss_of(model, batch):
    """Moves a batch to the GPU without waiting for it, and returns its loss."""
    inputs, labels = (tensor.to("cuda", non_blocking=True) for tensor in batch)
    return nn.functional.cross_entropy(model(inputs), labels)
