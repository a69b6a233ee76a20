"""Two programs without a line for Dpwa, for estimate.py. Their passes are padded with sleep.

python estimated.py lora|template DATA
"""

from __future__ import annotations

import contextlib
import csv
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import torch
from torch import nn


@contextlib.contextmanager
def padded(seconds: float) -> Iterator[None]:
    ends = time.monotonic() + seconds
    yield
    time.sleep(max(0, ends - time.monotonic()))


def lora(data: Path) -> None:
    from peft import LoraConfig, get_peft_model
    from transformers import (
        AutoModelForSequenceClassification,
        AutoTokenizer,
        Trainer,
        TrainingArguments,
        set_seed,
    )

    class PaddedTrainer(Trainer):
        def training_step(self, *arguments: object, **options: object) -> torch.Tensor:
            with padded(0.3):
                return super().training_step(*arguments, **options)

        def prediction_step(self, *arguments: object, **options: object) -> object:
            with padded(0.1):
                return super().prediction_step(*arguments, **options)

    set_seed(0)
    base = data / "models/all-MiniLM-L6-v2"
    tokenizer = AutoTokenizer.from_pretrained(base)
    with open(data / "banking77/train.csv", encoding="utf-8", newline="") as file:
        rows = list(csv.DictReader(file))
    intents = sorted({row["category"] for row in rows})
    samples = [
        {
            **tokenizer(row["text"], truncation=True, max_length=16),
            "label": intents.index(row["category"]),
        }
        for row in rows
    ]
    model = AutoModelForSequenceClassification.from_pretrained(base, num_labels=len(intents))
    config = LoraConfig(task_type="SEQ_CLS", r=16, lora_alpha=32, target_modules="all-linear")
    args = TrainingArguments(
        "out",
        max_steps=600,
        learning_rate=1e-3,
        per_device_train_batch_size=2,
        per_device_eval_batch_size=2,
        gradient_accumulation_steps=2,
        eval_strategy="steps",
        eval_steps=100,
        save_strategy="no",
    )
    trainer = PaddedTrainer(
        get_peft_model(model, config),
        args,
        train_dataset=samples,
        eval_dataset=samples[::100],
        processing_class=tokenizer,
    )
    trainer.train()
    trainer.save_model()


def template(data: Path) -> None:
    from accelerate import Accelerator

    width = 512
    max_train_steps = 800
    accelerator = Accelerator(cpu=True, gradient_accumulation_steps=2)
    torch.manual_seed(0)
    layers = [layer for _ in range(8) for layer in (nn.Linear(width, width), nn.GELU())]
    model = nn.Sequential(*layers)
    optimizer = torch.optim.AdamW(model.parameters(), lr=2e-4, fused=True)
    loader = torch.utils.data.DataLoader(torch.randn(2000, width), 8, shuffle=True)
    model, optimizer, loader = accelerator.prepare(model, optimizer, loader)

    global_step = 0
    for _ in range(7):
        for batch in loader:
            with accelerator.accumulate(model):
                with padded(0.25):
                    loss = (model(batch) - batch.roll(1, dims=1).sin()).square().mean()
                    accelerator.backward(loss)
                optimizer.step()
                optimizer.zero_grad()
            if accelerator.sync_gradients:
                global_step += 1
            if global_step >= max_train_steps:
                break
    if accelerator.is_main_process:
        torch.save(accelerator.unwrap_model(model).state_dict(), "model.pt")


if __name__ == "__main__":
    {"lora": lora, "template": template}[sys.argv[1]](Path(sys.argv[2]))
