"""A GPT with rotary embeddings, RMSNorm and a tied head."""

from __future__ import annotations

import math

from device import autocast

# isort: split
import torch
from torch import Tensor, nn
from torch.nn import functional

#: the width and the layers, by the number of weights with a vocabulary of 8,192 tokens
SIZES = {"toy": (32, 1), "7m": (256, 6), "30m": (512, 8), "90m": (768, 12), "320m": (1024, 24)}
HEAD_WIDTH = 64


def rotate(values: Tensor, cos: Tensor, sin: Tensor) -> Tensor:
    first, second = values.chunk(2, -1)
    rotated = torch.cat([first * cos - second * sin, first * sin + second * cos], -1)
    return rotated.to(values.dtype)


class Block(nn.Module):
    def __init__(self, width: int, layers: int) -> None:
        super().__init__()
        self.heads = max(1, width // HEAD_WIDTH)
        self.attention_norm = nn.RMSNorm(width)
        self.qkv = nn.Linear(width, 3 * width, bias=False)
        self.out = nn.Linear(width, width, bias=False)
        self.mlp_norm = nn.RMSNorm(width)
        self.up = nn.Linear(width, 4 * width, bias=False)
        self.down = nn.Linear(4 * width, width, bias=False)
        for layer in (self.qkv, self.up):
            nn.init.normal_(layer.weight, std=0.02)
        for layer in (self.out, self.down):
            nn.init.normal_(layer.weight, std=0.02 / math.sqrt(2 * layers))

    def forward(self, hidden: Tensor, cos: Tensor, sin: Tensor) -> Tensor:
        projected = self.qkv(self.attention_norm(hidden)).unflatten(2, (3, self.heads, -1))
        query, key, value = projected.permute(2, 0, 3, 1, 4)
        attended = functional.scaled_dot_product_attention(
            rotate(query, cos, sin), rotate(key, cos, sin), value, is_causal=True
        )
        hidden = hidden + self.out(attended.transpose(1, 2).flatten(2))
        return hidden + self.down(functional.gelu(self.up(self.mlp_norm(hidden))))


class Head(nn.Module):
    def __init__(self, width: int) -> None:
        super().__init__()
        self.norm = nn.RMSNorm(width)

    def forward(self, hidden: Tensor, embeddings: Tensor, targets: Tensor) -> Tensor:
        logits = functional.linear(self.norm(hidden), embeddings)
        return functional.cross_entropy(logits.flatten(0, 1).float(), targets.flatten())


class Gpt(nn.Module):
    def __init__(self, size: str, vocabulary: int, context: int) -> None:
        super().__init__()
        width, layers = SIZES[size]
        self.tokens = nn.Embedding(vocabulary, width)
        nn.init.normal_(self.tokens.weight, std=0.02)
        self.blocks = nn.ModuleList(Block(width, layers) for _ in range(layers))
        self.head = Head(width)

        pairs = min(HEAD_WIDTH, width) // 2
        angles = torch.arange(context)[:, None] * 10_000 ** (-torch.arange(pairs) / pairs)
        self.register_buffer("cos", angles.cos(), persistent=False)
        self.register_buffer("sin", angles.sin(), persistent=False)

    def compile_parts(self) -> None:
        """Compiles the blocks, which share one graph, and so take far less time than the model."""
        for part in (*self.blocks, self.head):
            part.compile(dynamic=False)

    def forward(self, windows: Tensor) -> Tensor:
        """Returns the loss for rows of ``context + 1`` tokens."""
        with autocast():
            hidden = self.tokens(windows[:, :-1])
            for block in self.blocks:
                hidden = block(hidden, self.cos, self.sin)
            return self.head(hidden, self.tokens.weight, windows[:, 1:].contiguous())
