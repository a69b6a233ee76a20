"""The tasks of the recipes. A task creates a model, and computes its loss on a batch."""

from __future__ import annotations

import csv
import json
import math
import random
from pathlib import Path
from typing import TYPE_CHECKING

import numpy
import torch
from models import Denoiser, Gpt, LoraBert, LoraLastLayer, LoraLlama
from torch import Tensor, nn
from torch.nn import functional

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase


class Task:
    """A model with its data and its loss."""

    batch: int  #: the batch size
    train: tuple[Tensor, ...]  #: each tensor has one row for each sample
    test: tuple[Tensor, ...]

    def create_model(self) -> nn.Module:
        raise NotImplementedError

    def loss(self, model: nn.Module, *batch: Tensor) -> Tensor:
        raise NotImplementedError

    def create_optimizer(
        self, parameters: list[nn.Parameter], rate: float
    ) -> torch.optim.Optimizer:
        return torch.optim.AdamW(parameters, rate, weight_decay=0.01, fused=True)

    def evaluate(self, model: nn.Module) -> tuple[float, float]:
        """Returns the test loss, and the accuracy of a classifier."""
        parts = list(zip(*(one.split(128) for one in self.test)))
        total = sum(float(self.loss(model, *part)) * len(part[0]) for part in parts)
        return total / len(self.test[0]), math.nan


class Classification(Task):
    def loss(self, model: nn.Module, inputs: Tensor, labels: Tensor) -> Tensor:
        return functional.cross_entropy(self.logits(model, inputs), labels)

    def logits(self, model: nn.Module, inputs: Tensor) -> Tensor:
        return model(inputs)

    def evaluate(self, model: nn.Module) -> tuple[float, float]:
        inputs, labels = self.test
        logits = torch.cat([self.logits(model, part) for part in inputs.split(128)])
        loss = functional.cross_entropy(logits, labels)
        accuracy = (logits.argmax(1) == labels).float().mean()
        return float(loss), float(accuracy)


def read_questions(data: Path, name: str) -> list[dict[str, str]]:
    with open(data / "banking77" / name) as file:
        return list(csv.DictReader(file))


def encode_questions(
    rows: list[dict[str, str]], intents: list[str], tokenizer: PreTrainedTokenizerBase, length: int
) -> tuple[Tensor, Tensor]:
    """Returns the tokens, which are padded with 0, and the labels."""
    texts = [row["text"] for row in rows]
    tokens = tokenizer(texts, truncation=True, max_length=length, padding=True, return_tensors="pt")
    return tokens.input_ids, torch.tensor([intents.index(row["category"]) for row in rows])


class MiniLM(Classification):
    """Fine-tunes all 22.7 M weights on 1,280 questions with 16 intents of Banking77."""

    batch = 8

    def __init__(self, data: Path) -> None:
        from transformers import AutoTokenizer

        self.folder = data / "models/all-MiniLM-L6-v2"
        tokenizer = AutoTokenizer.from_pretrained(self.folder)
        intents = json.loads((data / "banking77/categories.json").read_text())[:16]
        train = [row for row in read_questions(data, "train.csv") if row["category"] in intents]
        test = [row for row in read_questions(data, "test.csv") if row["category"] in intents]
        train = random.Random(0).sample(train, 1280)
        self.train = encode_questions(train, intents, tokenizer, length=16)
        self.test = encode_questions(test, intents, tokenizer, length=16)

    def create_model(self) -> nn.Module:
        from transformers import AutoModelForSequenceClassification

        model = AutoModelForSequenceClassification.from_pretrained(self.folder, num_labels=16)
        return model.float().train()

    def logits(self, model: nn.Module, inputs: Tensor) -> Tensor:
        return model(inputs, attention_mask=inputs != 0).logits


class SmallBert(Classification):
    """Fine-tunes the first two layers of MiniLM with LoRA on all 77 intents.

    Unlike the Llama, it collapses at too high a rate.
    """

    batch = 12

    def __init__(self, data: Path) -> None:
        from transformers import AutoModel, AutoTokenizer

        folder = data / "models/all-MiniLM-L6-v2"
        tokenizer = AutoTokenizer.from_pretrained(folder)
        bert = AutoModel.from_pretrained(folder, hidden_dropout_prob=0.0)
        self.bert = bert.float().requires_grad_(False)
        self.intents = json.loads((data / "banking77/categories.json").read_text())
        train = read_questions(data, "train.csv")
        test = read_questions(data, "test.csv")[::2]
        self.train = encode_questions(train, self.intents, tokenizer, length=12)
        self.test = encode_questions(test, self.intents, tokenizer, length=12)

    def create_model(self) -> nn.Module:
        return LoraBert(self.bert, len(self.intents))


class NoisySmallBert(SmallBert):
    """The small BERT with so small a batch that its gradient is mostly noise."""

    batch = 2


class LastLayer(Classification):
    """Fine-tunes the last layer of MiniLM with LoRA on all 77 intents.

    The frozen layers before it run only once.
    """

    batch = 12

    def __init__(self, data: Path) -> None:
        from transformers import AutoModel, AutoTokenizer

        folder = data / "models/all-MiniLM-L6-v2"
        tokenizer = AutoTokenizer.from_pretrained(folder)
        bert = AutoModel.from_pretrained(folder).float().requires_grad_(False)
        *lower, self.layer = bert.encoder.layer
        bert.encoder.layer = nn.ModuleList(lower)
        self.intents = json.loads((data / "banking77/categories.json").read_text())

        def encode(rows: list[dict[str, str]]) -> tuple[Tensor, Tensor]:
            tokens, labels = encode_questions(rows, self.intents, tokenizer, length=16)
            states = [bert(part, attention_mask=part != 0)[0] for part in tokens.split(128)]
            return torch.cat(states) * (tokens != 0)[:, :, None], labels

        self.train = encode(read_questions(data, "train.csv"))
        self.test = encode(read_questions(data, "test.csv")[::2])

    def create_model(self) -> nn.Module:
        return LoraLastLayer(self.layer, len(self.intents))


class LanguageModeling(Task):
    def loss(self, model: nn.Module, tokens: Tensor) -> Tensor:
        logits = model(tokens[:, :-1])
        return functional.cross_entropy(logits.flatten(0, 1), tokens[:, 1:].flatten())


class Llama(LanguageModeling):
    """Fine-tunes the pretrained Llama stories260K on Shakespeare, with adapters of rank 8."""

    batch = 4

    def __init__(self, data: Path) -> None:
        from transformers import AutoTokenizer

        self.folder = data / "models/stories260K"
        text = (data / "tinyshakespeare/input.txt").read_text()[:260_000]
        tokenizer = AutoTokenizer.from_pretrained(self.folder)
        tokens = torch.tensor(tokenizer(text, add_special_tokens=False).input_ids)
        rows = functional.pad(tokens.unfold(0, 32, 32), (1, 0), value=1)
        self.train = (rows[torch.arange(len(rows)) % 10 != 0],)
        self.test = (rows[::10],)

    def create_model(self) -> nn.Module:
        from transformers import AutoModelForCausalLM

        return LoraLlama(AutoModelForCausalLM.from_pretrained(self.folder))


class Transformer(LanguageModeling):
    """Trains a GPT of 63,000 weights from scratch on the characters of Shakespeare.

    It uses nanoGPT's optimizer settings.
    """

    batch = 8

    def __init__(self, data: Path) -> None:
        text = numpy.fromfile(data / "tinyshakespeare/input.txt", numpy.uint8)
        characters = torch.from_numpy(text)
        rows = characters.unique(return_inverse=True)[1].unfold(0, 33, 32)
        self.train = (rows[:-3500],)
        self.test = (rows[-3500::2],)

    def create_model(self) -> nn.Module:
        return Gpt()

    def create_optimizer(
        self, parameters: list[nn.Parameter], rate: float
    ) -> torch.optim.Optimizer:
        groups = [
            {"params": [one for one in parameters if one.dim() == 2], "weight_decay": 0.1},
            {"params": [one for one in parameters if one.dim() < 2], "weight_decay": 0},
        ]
        return torch.optim.AdamW(groups, rate, betas=(0.9, 0.99), fused=True)


class Cnn(Classification):
    """Trains a small CNN with SGD and momentum on CIFAR-10, with random flips."""

    batch = 16

    def __init__(self, data: Path) -> None:
        def read(name: str) -> tuple[Tensor, Tensor]:
            content = numpy.fromfile(data / "cifar10-ci" / name, numpy.uint8)
            rows = torch.from_numpy(content).view(-1, 3073)
            return (rows[:, 1:].view(-1, 3, 32, 32) - 120.0) / 64, rows[:, 0].long()

        images, labels = read("data_batch_1.bin")
        self.train = (torch.cat([images, images.flip(3)]), labels.repeat(2))
        self.test = read("test_batch.bin")

    def create_model(self) -> nn.Module:
        return nn.Sequential(
            nn.Conv2d(3, 16, 4, 2),
            nn.ReLU(),
            nn.Conv2d(16, 32, 3, 2),
            nn.ReLU(),
            nn.Conv2d(32, 64, 3, 2),
            nn.ReLU(),
            nn.Flatten(),
            nn.Linear(576, 64),
            nn.ReLU(),
            nn.Linear(64, 10),
        )

    def create_optimizer(
        self, parameters: list[nn.Parameter], rate: float
    ) -> torch.optim.Optimizer:
        return torch.optim.SGD(parameters, rate, momentum=0.9, weight_decay=5e-4, fused=True)


class AccumulatingCnn(Cnn):
    """The CNN with a quarter of the batch, for an accumulation of 4."""

    batch = 4


class Diffusion(Task):
    """Predicts the noise in 8 × 8 crops of CIFAR-10 in gray (DDPM, arXiv 2006.11239).

    Its loss depends mostly on the random time.
    """

    batch = 32

    def __init__(self, data: Path) -> None:
        def gray_crops(images: Tensor) -> Tensor:
            return images.mean(1).unfold(1, 8, 12).unfold(2, 8, 12).reshape(-1, 64)

        cifar = Cnn(data)
        self.train = (gray_crops(cifar.train[0]),)
        self.test = (gray_crops(cifar.test[0]),)

    def create_model(self) -> nn.Module:
        return Denoiser()

    def loss(self, model: nn.Module, images: Tensor) -> Tensor:
        time = torch.rand(len(images), 1)
        noise = torch.randn_like(images)
        angle = time * math.pi / 2
        return functional.mse_loss(model(angle.cos() * images + angle.sin() * noise, time), noise)


TASKS = {
    "MiniLM": MiniLM,
    "Llama": Llama,
    "small BERT": SmallBert,
    "small BERT with batches of 2": NoisySmallBert,
    "last layer": LastLayer,
    "transformer": Transformer,
    "CNN": Cnn,
    "CNN with batches of 4": AccumulatingCnn,
    "diffusion": Diffusion,
}
