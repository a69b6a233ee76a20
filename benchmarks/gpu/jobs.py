"""The jobs of cost.py: typical models, with random weights and random batches."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar, Protocol

from device import DEVICE, IS_REAL_GPU, autocast

# isort: split
import torch
from gpt import Gpt
from torch import Tensor, nn

#: a model, and a function that returns its loss for a new batch
Workload = tuple[nn.Module, Callable[[], Tensor]]

LLAMA_1B = dict(
    vocab_size=128_256,
    hidden_size=2048,
    intermediate_size=8192,
    num_hidden_layers=16,
    num_attention_heads=32,
    num_key_value_heads=8,
    tie_word_embeddings=True,
)
LLAMA_8B = dict(
    LLAMA_1B,
    hidden_size=4096,
    intermediate_size=14_336,
    num_hidden_layers=32,
    tie_word_embeddings=False,
)
TOY_LLAMA = dict(
    vocab_size=256,
    hidden_size=32,
    intermediate_size=64,
    num_hidden_layers=2,
    num_attention_heads=4,
    num_key_value_heads=2,
)


class Job(Protocol):
    rate: float
    #: the modules that it needs besides PyTorch
    imports: tuple[str, ...]

    def create(self) -> Workload: ...


class Gpt2:
    """The size of GPT-2, with float32 weights and autocast."""

    rate = 6e-4
    imports = ()

    def create(self) -> Workload:
        size, vocabulary, context = ("90m", 50_304, 1024) if IS_REAL_GPU else ("toy", 256, 16)
        with torch.device(DEVICE):
            model = Gpt(size, vocabulary, context)
        return model, lambda: model(torch.randint(vocabulary, (8, context + 1), device=DEVICE))


class ResNet50:
    """In channels_last, with float32 weights and autocast."""

    rate = 1e-3
    imports = ("torchvision",)

    def create(self) -> Workload:
        import torchvision

        model = torchvision.models.resnet50().to(DEVICE, memory_format=torch.channels_last)
        shape = (128, 3, 224, 224) if IS_REAL_GPU else (2, 3, 32, 32)
        images = torch.randn(shape, device=DEVICE).contiguous(memory_format=torch.channels_last)

        def compute_loss() -> Tensor:
            labels = torch.randint(1000, (len(images),), device=DEVICE)
            with autocast():
                return nn.functional.cross_entropy(model(images), labels)

        return model, compute_loss


@dataclass
class Llama:
    """In bfloat16. LoRA has rank 16 and float32 weights."""

    config: dict[str, int]
    batch: tuple[int, int]  #: the rows, and the tokens of each
    rate: float
    has_lora: bool = False
    has_checkpointing: bool = False
    imports: ClassVar[tuple[str, ...]] = ("transformers.models.llama.modeling_llama", "peft")

    def create(self) -> Workload:
        from peft import LoraConfig, get_peft_model
        from transformers import AutoModelForCausalLM, LlamaConfig

        config = LlamaConfig(**(self.config if IS_REAL_GPU else TOY_LLAMA), use_cache=False)
        shape = self.batch if IS_REAL_GPU else (2, 8)
        with torch.device(DEVICE):
            model = AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16)
        if self.has_checkpointing:
            model.gradient_checkpointing_enable({"use_reentrant": False})
        if self.has_lora:
            model = get_peft_model(model, LoraConfig(r=16, target_modules="all-linear"))
        model.train()

        def compute_loss() -> Tensor:
            tokens = torch.randint(config.vocab_size, shape, device=DEVICE)
            return model(input_ids=tokens, labels=tokens).loss

        return model, compute_loss


JOBS: dict[str, Job] = {
    "gpt124m": Gpt2(),
    "resnet50": ResNet50(),
    "lora1b": Llama(LLAMA_1B, (2, 512), 2e-4, has_lora=True),
    "full1b": Llama(LLAMA_1B, (8, 1024), 5e-5),
    "lora8b": Llama(LLAMA_8B, (4, 1024), 2e-4, has_lora=True, has_checkpointing=True),
    "full8b": Llama(LLAMA_8B, (8, 1024), 5e-5, has_checkpointing=True),
}
