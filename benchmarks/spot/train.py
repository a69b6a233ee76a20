"""A small character-level transformer with AdamW and a schedule.

It notes its samples, and the bytes that it publishes.

    python train.py TEXT SAMPLES PAUSE [WIDTH]

Each step lasts at least PAUSE seconds, which stand for a GPU, so that six workers fit on two cores.
"""

from __future__ import annotations

import json
import sys
import time
import zlib
from pathlib import Path

import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa

CONTEXT = 32
WIDTH = int(sys.argv[4]) if len(sys.argv) > 4 else 48
BATCH = 4
text = Path(sys.argv[1]).read_bytes()
samples = int(sys.argv[2])
pause = float(sys.argv[3])
tokens = torch.frombuffer(bytearray(text), dtype=torch.uint8).long() % 128


class Gpt(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.embedding = nn.Embedding(128, WIDTH)
        self.positions = nn.Parameter(torch.zeros(CONTEXT, WIDTH))
        self.block = nn.TransformerEncoderLayer(
            WIDTH, 4, 4 * WIDTH, dropout=0, batch_first=True, norm_first=True
        )
        self.head = nn.Linear(WIDTH, 128)

    def forward(self, numbers: torch.Tensor) -> torch.Tensor:
        starts = numbers * CONTEXT % (len(tokens) - CONTEXT - 1)
        windows = tokens[starts[:, None] + torch.arange(CONTEXT + 1)]
        mask = nn.Transformer.generate_square_subsequent_mask(CONTEXT)
        hidden = self.embedding(windows[:, :-1]) + self.positions
        logits = self.head(self.block(hidden, mask, is_causal=True))
        return nn.functional.cross_entropy(logits.flatten(0, 1), windows[:, 1:].flatten())


def schedule(progress: float) -> float:
    return min(1, 0.01 + 20 * progress) * (1 - progress)


dpwa.init()
torch.manual_seed(0)
model = Gpt()
optimizer = torch.optim.AdamW(model.parameters(), 3e-3 * (48 / WIDTH) ** 0.5, fused=True)
loader = DataLoader(range(samples), BATCH, shuffle=True)
loader = dpwa.join(model, optimizer, loader, epochs=1, scheduler=schedule)
began = time.monotonic()
if loader.training.progress > 0:  # the first read joins the run
    Path("joined").write_text(f"{time.monotonic() - began}")

with open("samples", "a", buffering=1) as read, open("published", "a", buffering=1) as published:
    for batch in loader:
        began = time.monotonic()
        optimizer.zero_grad()
        loss = model(batch)
        loader.training.loss = loss
        loss.backward()
        time.sleep(max(0, began + pause - time.monotonic()))
        print(loader.training.progress, *batch.tolist(), file=read)
        optimizer.step()
        send_rate = loader.training.worker.status()["decisions"]["sendRate"]
        print(send_rate * (time.monotonic() - began), file=published)

result = loader.finish()
result.save("model.pt", lambda path: torch.save(model.state_dict(), path))
if not result.has_final_model:
    sys.exit()

with torch.no_grad():
    weights = nn.utils.parameters_to_vector(model.parameters())
    window_count = len(tokens) // CONTEXT
    validation_loss = model(torch.arange(window_count - 500, window_count - 1))
report = {
    "model": zlib.crc32(weights.numpy()),
    "unread": result.summary.samples_unread,
    "loss": validation_loss.item(),
}
Path("result.json").write_text(json.dumps(report))
