"""A small character-level transformer with AdamW and a schedule. It notes its samples, and the bytes that it publishes.

A pause in each step stands for the time of a GPU, so that six workers fit on two cores.
"""
import json
import sys
import time
import zlib
from pathlib import Path

import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa

CONTEXT, WIDTH, BATCH = 32, int(sys.argv[4]) if len(sys.argv) > 4 else 48, 4
text, samples, pause = Path(sys.argv[1]).read_bytes(), int(sys.argv[2]), float(sys.argv[3])
tokens = torch.frombuffer(bytearray(text), dtype=torch.uint8).long() % 128


class Gpt(nn.Module):
    def __init__(self):
        super().__init__()
        self.embedding, self.positions = nn.Embedding(128, WIDTH), nn.Parameter(torch.zeros(CONTEXT, WIDTH))
        self.block = nn.TransformerEncoderLayer(WIDTH, 4, 4 * WIDTH, dropout=0, batch_first=True, norm_first=True)
        self.head = nn.Linear(WIDTH, 128)

    def forward(self, numbers):
        windows = tokens[(numbers * CONTEXT % (len(tokens) - CONTEXT - 1))[:, None] + torch.arange(CONTEXT + 1)]
        mask = nn.Transformer.generate_square_subsequent_mask(CONTEXT)
        logits = self.head(self.block(self.embedding(windows[:, :-1]) + self.positions, mask, is_causal=True))
        return nn.functional.cross_entropy(logits.flatten(0, 1), windows[:, 1:].flatten())


dpwa.init()
torch.manual_seed(0)
model = Gpt()
optimizer = torch.optim.AdamW(model.parameters(), 3e-3 * (48 / WIDTH) ** 0.5, fused=True)
loader = dpwa.join(model, optimizer, DataLoader(range(samples), BATCH, shuffle=True), epochs=1,
                   scheduler=lambda progress: min(1, 0.01 + 20 * progress) * (1 - progress))
with open("samples", "a", buffering=1) as read, open("published", "a", buffering=1) as published:
    for batch in loader:
        began = time.monotonic()
        optimizer.zero_grad()
        loader.training.loss = loss = model(batch)
        loss.backward()
        time.sleep(pause)
        print(loader.training.progress, *batch.tolist(), file=read)
        optimizer.step()
        print(loader.training.worker.status()["decisions"]["sendRate"] * (time.monotonic() - began), file=published)
result = loader.finish()
result.save("model.pt", lambda path: torch.save(model.state_dict(), path))
if not result.has_final_model:
    sys.exit()
with torch.no_grad():
    Path("result.json").write_text(json.dumps({
        "model": zlib.crc32(nn.utils.parameters_to_vector(model.parameters()).numpy()), "unread": result.summary.samples_unread,
        "loss": model(torch.arange(len(tokens) // CONTEXT - 500, len(tokens) // CONTEXT - 1)).item()}))
