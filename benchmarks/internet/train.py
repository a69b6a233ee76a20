"""One worker of the benchmark: a character-level transformer of 20 MB, with AdamW.

    python train.py TEXT STEPS [--alone]

STEPS are those of all workers together. Each is padded with sleep to stand for a separate machine.
"""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path

import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa

LAYERS = 4
WIDTH = 320
CONTEXT = 32
BATCH = 4
VOCABULARY = 128
RATE = 5e-4
STEP_SECONDS = 0.3
VALIDATION_WINDOWS = 1000


class Gpt(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.characters = nn.Embedding(VOCABULARY, WIDTH)
        self.positions = nn.Parameter(torch.randn(CONTEXT, WIDTH))
        self.layers = nn.ModuleList(
            nn.TransformerEncoderLayer(WIDTH, 4, 4 * WIDTH, 0, batch_first=True, norm_first=True)
            for _ in range(LAYERS)
        )
        self.norm = nn.LayerNorm(WIDTH)
        self.head = nn.Linear(WIDTH, VOCABULARY)

    def forward(self, text: torch.Tensor) -> torch.Tensor:
        """Returns the loss of predicting each next character of text [batch, CONTEXT + 1]."""
        hidden = self.characters(text[:, :-1]) + self.positions
        mask = nn.Transformer.generate_square_subsequent_mask(CONTEXT)
        for layer in self.layers:
            hidden = layer(hidden, mask, is_causal=True)
        logits = self.head(self.norm(hidden))
        return nn.functional.cross_entropy(logits.flatten(0, 1), text[:, 1:].flatten())


def schedule(progress: float) -> float:
    return min(1, 0.01 + 20 * progress) * (1 - progress)


def backward(batch: torch.Tensor) -> torch.Tensor:
    """Computes the gradients, and notes the step."""
    began = time.monotonic()
    print(began, file=notes)
    optimizer.zero_grad()
    loss = model(batch)
    loss.backward()
    time.sleep(max(0, began + STEP_SECONDS - time.monotonic()))
    return loss


def save(path: str | Path) -> None:
    torch.save(model.state_dict(), path)
    saved_at = time.monotonic()
    with torch.no_grad():
        loss = model(validation_set).item()
    Path("result.json").write_text(json.dumps({"loss": loss, "saved_at": saved_at}))


steps = int(sys.argv[2])
is_alone = "--alone" in sys.argv
tokens = torch.tensor(list(Path(sys.argv[1]).read_bytes())) % VOCABULARY
windows = tokens.unfold(0, CONTEXT + 1, CONTEXT)
windows = windows[torch.randperm(len(windows), generator=torch.Generator().manual_seed(0))]
validation_set = windows[-VALIDATION_WINDOWS:]
loader = DataLoader(windows[: steps * BATCH], BATCH, shuffle=True)

if not is_alone:
    dpwa.init()
torch.manual_seed(0)
model = Gpt()
optimizer = torch.optim.AdamW(model.parameters(), RATE, fused=True)

with open("steps", "w", buffering=1) as notes:
    if is_alone:
        scheduler = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda i: schedule(i / steps))
        for batch in loader:
            backward(batch)
            optimizer.step()
            scheduler.step()
        save("model.pt")
    else:
        loader = dpwa.join(model, optimizer, loader, epochs=1, scheduler=schedule)
        for batch in loader:
            loader.training.loss = backward(batch)
            optimizer.step()
        loader.finish().save("model.pt", save)
