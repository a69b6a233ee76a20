"""A task that no worker can solve alone.

The model must memorize a random answer for each token, of which each worker sees only half.

On ordinary data, a worker that receives nothing would still learn a good model, and the self-test
could not fail.
"""

from __future__ import annotations

from typing import Callable

import torch

from ..results import STEPS, WORKERS

TOKENS = 64
SHARE = TOKENS // WORKERS
ANSWERS = 16
BATCH_SIZE = 8
LENGTH = 8

#: maps a batch of token sequences to their logits
Model = Callable[[torch.Tensor], torch.Tensor]


class Task:
    def __init__(self, device: str) -> None:
        generator = torch.Generator().manual_seed(0)
        self.samples = torch.randint(TOKENS, (STEPS * BATCH_SIZE, LENGTH), generator=generator)
        self._test_samples = torch.randint(TOKENS, (128, LENGTH), generator=generator).to(device)

        # Each answer is equally common in each share, so that a worker gains nothing by guessing.
        shares = [torch.randperm(SHARE, generator=generator) % ANSWERS for _ in range(WORKERS)]
        self._answers = torch.cat(shares).to(device)

    def loss(self, model: Model, batch: torch.Tensor, rank: int | None) -> torch.Tensor:
        tokens = _restrict(batch, rank)
        logits = model(tokens).flatten(0, 1)
        return torch.nn.functional.cross_entropy(logits, self._answers[tokens].flatten())

    @torch.no_grad()
    def accuracy(self, model: Model, rank: int | None) -> float:
        tokens = _restrict(self._test_samples, rank)
        is_correct = model(tokens).argmax(dim=-1) == self._answers[tokens]
        return is_correct.float().mean().item()


def _restrict(tokens: torch.Tensor, rank: int | None) -> torch.Tensor:
    """Maps tokens into a worker's share, or keeps them without a rank.

    The dataset thus stays common, and Dpwa shards it as usual.
    """
    if rank is None:
        return tokens
    return tokens % SHARE + rank * SHARE
