"""The models and data of the recipes. A task creates a model, and computes its loss on a batch."""
import csv
import json
import math
import random

import numpy
import torch
from torch import nn
from torch.nn import functional


class Task:
    """``train`` and ``test`` are tuples of tensors with one row for each sample."""

    def create_optimizer(self, parameters, rate):
        return torch.optim.AdamW(parameters, rate, weight_decay=0.01, fused=True)

    def evaluate(self, model):
        """Returns the test loss, and the accuracy of a classifier."""
        parts = list(zip(*(one.split(128) for one in self.test)))
        return sum(float(self.loss(model, *part)) * len(part[0]) for part in parts) / len(self.test[0]), math.nan


class Classification(Task):
    def loss(self, model, inputs, labels):
        return functional.cross_entropy(self.logits(model, inputs), labels)

    def logits(self, model, inputs):
        return model(inputs)

    def evaluate(self, model):
        inputs, labels = self.test
        logits = torch.cat([self.logits(model, part) for part in inputs.split(128)])
        return float(functional.cross_entropy(logits, labels)), float((logits.argmax(1) == labels).float().mean())


def read_questions(data, name):
    with open(data / "banking77" / name) as file:
        return list(csv.DictReader(file))


def encode_questions(rows, intents, tokenizer, length):
    """Returns the tokens, which are padded with 0, and the labels."""
    tokens = tokenizer([row["text"] for row in rows], truncation=True, max_length=length, padding=True, return_tensors="pt")
    return tokens.input_ids, torch.tensor([intents.index(row["category"]) for row in rows])


class MiniLM(Classification):
    """Fine-tunes all 22.7 M weights on 1,280 questions with 16 intents of Banking77."""

    batch = 8

    def __init__(self, data):
        from transformers import AutoTokenizer

        self.folder = data / "models/all-MiniLM-L6-v2"
        tokenizer = AutoTokenizer.from_pretrained(self.folder)
        intents = json.loads((data / "banking77/categories.json").read_text())[:16]
        train = [row for row in read_questions(data, "train.csv") if row["category"] in intents]
        test = [row for row in read_questions(data, "test.csv") if row["category"] in intents]
        self.train = encode_questions(random.Random(0).sample(train, 1280), intents, tokenizer, length=16)
        self.test = encode_questions(test, intents, tokenizer, length=16)

    def create_model(self):
        from transformers import AutoModelForSequenceClassification

        return AutoModelForSequenceClassification.from_pretrained(self.folder, num_labels=16).float().train()

    def logits(self, model, inputs):
        return model(inputs, attention_mask=inputs != 0).logits


class LoraLinear(nn.Module):
    """A frozen linear layer with an adapter whose alpha is twice its rank (arXiv 2106.09685)."""

    def __init__(self, frozen, rank=16):
        super().__init__()
        self.frozen = frozen
        self.a = nn.Parameter(torch.empty(rank, frozen.in_features).uniform_(-1, 1) / frozen.in_features ** 0.5)
        self.b = nn.Parameter(torch.zeros(frozen.out_features, rank))

    def forward(self, x):
        return self.frozen(x) + functional.linear(2 * functional.linear(x, self.a), self.b)


class LoraBertLayer(nn.Module):
    """Computes what peft and transformers do, without dropout, and only for the positions that are needed."""

    def __init__(self, layer):
        super().__init__()
        attention = layer.attention
        self.heads = attention.self.num_attention_heads
        self.query = LoraLinear(attention.self.query)
        self.key = LoraLinear(attention.self.key)
        self.value = LoraLinear(attention.self.value)
        self.projection = LoraLinear(attention.output.dense)
        self.mlp = nn.Sequential(LoraLinear(layer.intermediate.dense), nn.GELU(), LoraLinear(layer.output.dense))
        self.attention_norm = attention.output.LayerNorm
        self.mlp_norm = layer.output.LayerNorm

    def forward(self, x, context, mask):
        inputs = self.query(x), self.key(context), self.value(context)
        heads = [one.unflatten(2, (self.heads, -1)).transpose(1, 2) for one in inputs]
        attended = functional.scaled_dot_product_attention(*heads, mask).transpose(1, 2).flatten(2)
        x = self.attention_norm(x + self.projection(attended))
        return self.mlp_norm(x + self.mlp(x))


class LoraBert(nn.Module):
    def __init__(self, bert, classes):
        super().__init__()
        self.embeddings = bert.embeddings
        self.first = LoraBertLayer(bert.encoder.layer[0])
        self.second = LoraBertLayer(bert.encoder.layer[1])
        self.head = nn.Linear(bert.config.hidden_size, classes)

    def forward(self, tokens):
        mask = (tokens != 0)[:, None, None]
        x = self.embeddings(tokens)
        x = self.first(x, x, mask)
        x = self.second(x[:, :1], x, mask)  # the classifier reads only the first position
        return self.head(x[:, 0])


class SmallBert(Classification):
    """Fine-tunes the first two layers of MiniLM with LoRA on all 77 intents. Unlike the Llama, it collapses at too high a rate."""

    batch = 12

    def __init__(self, data):
        from transformers import AutoModel, AutoTokenizer

        folder = data / "models/all-MiniLM-L6-v2"
        tokenizer = AutoTokenizer.from_pretrained(folder)
        self.bert = AutoModel.from_pretrained(folder, hidden_dropout_prob=0.0).float().requires_grad_(False)
        self.intents = json.loads((data / "banking77/categories.json").read_text())
        self.train = encode_questions(read_questions(data, "train.csv"), self.intents, tokenizer, length=12)
        self.test = encode_questions(read_questions(data, "test.csv")[::2], self.intents, tokenizer, length=12)

    def create_model(self):
        return LoraBert(self.bert, len(self.intents))


class LanguageModeling(Task):
    def loss(self, model, tokens):
        return functional.cross_entropy(model(tokens[:, :-1]).flatten(0, 1), tokens[:, 1:].flatten())


class LoraLlama(nn.Module):
    """Computes what peft and transformers do, with the adapters merged in each step. With so small a model, that is much faster."""

    def __init__(self, llama, rank=8):
        super().__init__()
        self.llama, layers = llama.requires_grad_(False), llama.model.layers
        names = [name for name, module in layers[0].named_modules() if isinstance(module, nn.Linear)]
        self.frozen = [torch.stack([layer.get_submodule(name).weight for layer in layers]) for name in names]
        self.a = nn.ParameterList(torch.empty_like(one[:, :rank]).uniform_(-1, 1) / one.shape[2] ** 0.5 for one in self.frozen)
        self.b = nn.ParameterList(torch.zeros(*one.shape[:2], rank) for one in self.frozen)

    def forward(self, tokens):
        model, linear = self.llama.model, functional.linear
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


class Llama(LanguageModeling):
    """Fine-tunes the pretrained Llama stories260K on Shakespeare, with adapters of rank 8."""

    batch = 4

    def __init__(self, data):
        from transformers import AutoTokenizer

        self.folder = data / "models/stories260K"
        text = (data / "tinyshakespeare/input.txt").read_text()[:260_000]
        tokens = torch.tensor(AutoTokenizer.from_pretrained(self.folder)(text, add_special_tokens=False).input_ids)
        rows = functional.pad(tokens.unfold(0, 32, 32), (1, 0), value=1)
        self.train, self.test = (rows[torch.arange(len(rows)) % 10 != 0],), (rows[::10],)

    def create_model(self):
        from transformers import AutoModelForCausalLM

        return LoraLlama(AutoModelForCausalLM.from_pretrained(self.folder))


class Block(nn.Module):
    def __init__(self, width):
        super().__init__()
        self.qkv, self.projection = nn.Linear(width, 3 * width, bias=False), nn.Linear(width, width, bias=False)
        self.mlp = nn.Sequential(nn.Linear(width, 4 * width, bias=False), nn.ReLU(), nn.Linear(4 * width, width, bias=False))
        self.norms = nn.ModuleList(nn.LayerNorm(width, bias=False) for _ in range(2))

    def attend(self, x):
        heads = self.qkv(x).unflatten(2, (3, -1, 16)).permute(2, 0, 3, 1, 4)
        return self.projection(functional.scaled_dot_product_attention(*heads, is_causal=True).transpose(1, 2).flatten(2))

    def forward(self, x):
        for layer, norm in zip((self.attend, self.mlp), self.norms):
            x = x + layer(norm(x))
        return x


class Gpt(nn.Module):
    def __init__(self, width=48, depth=2):
        super().__init__()
        self.tokens, self.positions = nn.Embedding(65, width), nn.Parameter(torch.empty(32, width))
        blocks = [Block(width) for _ in range(depth)]
        self.layers = nn.Sequential(*blocks, nn.LayerNorm(width, bias=False), nn.Linear(width, 65, bias=False))
        for matrix in (one for one in self.parameters() if one.dim() == 2):
            nn.init.normal_(matrix, std=0.02)

    def forward(self, tokens):
        return self.layers(self.tokens(tokens) + self.positions)


class Transformer(LanguageModeling):
    """Trains a GPT of 63,000 weights from scratch on the characters of Shakespeare, with nanoGPT's optimizer."""

    batch = 8

    def __init__(self, data):
        self.create_model = Gpt
        characters = torch.from_numpy(numpy.fromfile(data / "tinyshakespeare/input.txt", numpy.uint8))
        rows = characters.unique(return_inverse=True)[1].unfold(0, 33, 32)
        self.train, self.test = (rows[:-3500],), (rows[-3500::2],)

    def create_optimizer(self, parameters, rate):
        groups = [{"params": [one for one in parameters if one.dim() == 2], "weight_decay": 0.1},
                  {"params": [one for one in parameters if one.dim() < 2], "weight_decay": 0}]
        return torch.optim.AdamW(groups, rate, betas=(0.9, 0.99), fused=True)


class Cnn(Classification):
    """Trains a small CNN with SGD and momentum on CIFAR-10, with random flips."""

    batch = 16

    def __init__(self, data):
        def read(name):
            rows = torch.from_numpy(numpy.fromfile(data / "cifar10-ci" / name, numpy.uint8)).view(-1, 3073)
            return (rows[:, 1:].view(-1, 3, 32, 32) - 120.0) / 64, rows[:, 0].long()

        images, labels = read("data_batch_1.bin")
        self.train, self.test = (torch.cat([images, images.flip(3)]), labels.repeat(2)), read("test_batch.bin")

    def create_model(self):
        return nn.Sequential(nn.Conv2d(3, 16, 4, 2), nn.ReLU(), nn.Conv2d(16, 32, 3, 2), nn.ReLU(), nn.Conv2d(32, 64, 3, 2), nn.ReLU(),
                             nn.Flatten(), nn.Linear(576, 64), nn.ReLU(), nn.Linear(64, 10))

    def create_optimizer(self, parameters, rate):
        return torch.optim.SGD(parameters, rate, momentum=0.9, weight_decay=5e-4, fused=True)


class Denoiser(nn.Module):
    def __init__(self, width=128):
        super().__init__()
        self.first, self.time, self.last = nn.Linear(64, width), nn.Linear(16, width), nn.Linear(width, 64)
        self.blocks = nn.ModuleList(
            nn.Sequential(nn.LayerNorm(width), nn.Linear(width, width), nn.SiLU(), nn.Linear(width, width)) for _ in range(3))

    def forward(self, images, time):
        x, embedding = self.first(images), self.time(torch.cos(math.pi * time * torch.arange(16)))
        for block in self.blocks:
            x = x + block(x + embedding)
        return self.last(x)


class Diffusion(Task):
    """Predicts the noise in 8 × 8 crops of CIFAR-10 in gray (DDPM, arXiv 2006.11239). Its loss depends mostly on the random time."""

    batch = 32

    def __init__(self, data):
        images = Cnn(data)
        self.train, self.test = ((one.mean(1).unfold(1, 8, 12).unfold(2, 8, 12).reshape(-1, 64),) for one, _ in (images.train, images.test))

    def create_model(self):
        return Denoiser()

    def loss(self, model, images):
        time, noise = torch.rand(len(images), 1), torch.randn_like(images)
        angle = time * math.pi / 2
        return functional.mse_loss(model(angle.cos() * images + angle.sin() * noise, time), noise)


TASKS = {"MiniLM": MiniLM, "Llama": Llama, "small BERT": SmallBert, "transformer": Transformer, "CNN": Cnn, "diffusion": Diffusion}
