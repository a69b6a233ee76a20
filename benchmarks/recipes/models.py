"""The networks that the tasks train."""

from __future__ import annotations

import math

import torch
from torch import Tensor, nn
from torch.nn import functional


class LoraLinear(nn.Module):
    """A frozen linear layer with an adapter whose alpha is twice its rank (arXiv 2106.09685)."""

    def __init__(self, frozen: nn.Linear, rank: int = 16) -> None:
        super().__init__()
        self.frozen = frozen
        uniform = torch.empty(rank, frozen.in_features).uniform_(-1, 1)
        self.a = nn.Parameter(uniform / frozen.in_features**0.5)
        self.b = nn.Parameter(torch.zeros(frozen.out_features, rank))

    def forward(self, x: Tensor) -> Tensor:
        return self.frozen(x) + functional.linear(2 * functional.linear(x, self.a), self.b)


class LoraBertLayer(nn.Module):
    """Computes what peft and transformers do, without dropout and only at the needed positions."""

    def __init__(self, layer: nn.Module) -> None:
        super().__init__()
        attention = layer.attention
        self.heads = attention.self.num_attention_heads
        self.query = LoraLinear(attention.self.query)
        self.key = LoraLinear(attention.self.key)
        self.value = LoraLinear(attention.self.value)
        self.projection = LoraLinear(attention.output.dense)
        self.mlp = nn.Sequential(
            LoraLinear(layer.intermediate.dense), nn.GELU(), LoraLinear(layer.output.dense)
        )
        self.attention_norm = attention.output.LayerNorm
        self.mlp_norm = layer.output.LayerNorm

    def forward(self, x: Tensor, context: Tensor, mask: Tensor) -> Tensor:
        inputs = self.query(x), self.key(context), self.value(context)
        heads = [one.unflatten(2, (self.heads, -1)).transpose(1, 2) for one in inputs]
        attended = functional.scaled_dot_product_attention(*heads, mask).transpose(1, 2).flatten(2)
        x = self.attention_norm(x + self.projection(attended))
        return self.mlp_norm(x + self.mlp(x))


class LoraBert(nn.Module):
    def __init__(self, bert: nn.Module, classes: int) -> None:
        super().__init__()
        self.embeddings = bert.embeddings
        self.first = LoraBertLayer(bert.encoder.layer[0])
        self.second = LoraBertLayer(bert.encoder.layer[1])
        self.head = nn.Linear(bert.config.hidden_size, classes)

    def forward(self, tokens: Tensor) -> Tensor:
        mask = (tokens != 0)[:, None, None]
        x = self.embeddings(tokens)
        x = self.first(x, x, mask)
        x = self.second(x[:, :1], x, mask)  # the classifier reads only the first position
        return self.head(x[:, 0])


class LoraLastLayer(nn.Module):
    """Classifies the hidden states before BERT's last layer, which are 0 for padding."""

    def __init__(self, layer: nn.Module, classes: int) -> None:
        super().__init__()
        self.layer = LoraBertLayer(layer)
        self.head = nn.Linear(layer.output.dense.out_features, classes)

    def forward(self, x: Tensor) -> Tensor:
        mask = (x != 0).any(2)[:, None, None]
        return self.head(self.layer(x[:, :1], x, mask)[:, 0])


class LoraLlama(nn.Module):
    """Computes what peft and transformers do, with the adapters merged in each step.

    With so small a model, that is much faster.
    """

    def __init__(self, llama: nn.Module, rank: int = 8) -> None:
        super().__init__()
        self.llama = llama.requires_grad_(False)
        layers = llama.model.layers
        names = [
            name for name, module in layers[0].named_modules() if isinstance(module, nn.Linear)
        ]
        self.frozen = [
            torch.stack([layer.get_submodule(name).weight for layer in layers]) for name in names
        ]
        self.a = nn.ParameterList(
            torch.empty_like(one[:, :rank]).uniform_(-1, 1) / one.shape[2] ** 0.5
            for one in self.frozen
        )
        self.b = nn.ParameterList(torch.zeros(*one.shape[:2], rank) for one in self.frozen)

    def forward(self, tokens: Tensor) -> Tensor:
        model = self.llama.model
        linear = functional.linear
        x = model.embed_tokens(tokens)
        cos, sin = model.rotary_emb(x, torch.arange(x.shape[1])[None])
        half = cos.shape[-1] // 2
        sin[..., :half] *= -1
        merged = [torch.baddbmm(*parts, alpha=2) for parts in zip(self.frozen, self.b, self.a)]
        for layer, *qkv, out, gate, up, down in zip(model.layers, *merged):
            y = layer.input_layernorm(x)
            q, k, v = (linear(y, one).unflatten(2, (-1, 2 * half)).transpose(1, 2) for one in qkv)
            q, k = (one * cos + one.roll(half, -1) * sin for one in (q, k))
            y = functional.scaled_dot_product_attention(q, k, v, is_causal=True, enable_gqa=True)
            x = x + linear(y.transpose(1, 2).flatten(2), out)
            y = layer.post_attention_layernorm(x)
            x = x + linear(functional.silu(linear(y, gate)) * linear(y, up), down)
        return self.llama.lm_head(model.norm(x))


class Block(nn.Module):
    def __init__(self, width: int) -> None:
        super().__init__()
        self.qkv = nn.Linear(width, 3 * width, bias=False)
        self.projection = nn.Linear(width, width, bias=False)
        self.mlp = nn.Sequential(
            nn.Linear(width, 4 * width, bias=False),
            nn.ReLU(),
            nn.Linear(4 * width, width, bias=False),
        )
        self.norms = nn.ModuleList(nn.LayerNorm(width, bias=False) for _ in range(2))

    def attend(self, x: Tensor) -> Tensor:
        heads = self.qkv(x).unflatten(2, (3, -1, 16)).permute(2, 0, 3, 1, 4)
        attended = functional.scaled_dot_product_attention(*heads, is_causal=True)
        return self.projection(attended.transpose(1, 2).flatten(2))

    def forward(self, x: Tensor) -> Tensor:
        for layer, norm in zip((self.attend, self.mlp), self.norms):
            x = x + layer(norm(x))
        return x


class Gpt(nn.Module):
    def __init__(self, width: int = 48, depth: int = 2) -> None:
        super().__init__()
        self.tokens = nn.Embedding(65, width)
        self.positions = nn.Parameter(torch.empty(32, width))
        blocks = [Block(width) for _ in range(depth)]
        self.layers = nn.Sequential(
            *blocks, nn.LayerNorm(width, bias=False), nn.Linear(width, 65, bias=False)
        )
        for matrix in (one for one in self.parameters() if one.dim() == 2):
            nn.init.normal_(matrix, std=0.02)

    def forward(self, tokens: Tensor) -> Tensor:
        return self.layers(self.tokens(tokens) + self.positions)


class Denoiser(nn.Module):
    def __init__(self, width: int = 128) -> None:
        super().__init__()
        self.first = nn.Linear(64, width)
        self.time = nn.Linear(16, width)
        self.last = nn.Linear(width, 64)
        self.blocks = nn.ModuleList(
            nn.Sequential(
                nn.LayerNorm(width), nn.Linear(width, width), nn.SiLU(), nn.Linear(width, width)
            )
            for _ in range(3)
        )

    def forward(self, images: Tensor, time: Tensor) -> Tensor:
        x = self.first(images)
        embedding = self.time(torch.cos(math.pi * time * torch.arange(16)))
        for block in self.blocks:
            x = x + block(x + embedding)
        return self.last(x)
