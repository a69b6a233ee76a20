"""Trains a small language model on the documents of this repository, with Hugging Face's Trainer.

Alone:              python trainer.py
With two workers:   dpwa run --workers 2 -- python trainer.py
"""
from pathlib import Path

import torch
from transformers import LlamaConfig, LlamaForCausalLM, Trainer, TrainingArguments

import dpwa
from dpwa.transformers import prepare_trainer

dpwa.init()                             # first, before the model and the arguments

# Each byte of the text is a token, so there is nothing to download.
text = b"".join(page.read_bytes() for page in sorted((Path(__file__).resolve().parents[2] / "docs").glob("*.md")))
rows = torch.tensor(list(text[:len(text) // 64 * 64])).view(-1, 64)
samples = [{"input_ids": row, "labels": row} for row in rows]
train, test = [sample for i, sample in enumerate(samples) if i % 20], samples[::20]

model = LlamaForCausalLM(LlamaConfig(vocab_size=256, hidden_size=64, intermediate_size=128, num_hidden_layers=2, num_attention_heads=2))
args = TrainingArguments("out", max_steps=400, learning_rate=1e-3, logging_steps=100, dataloader_pin_memory=False)
trainer = Trainer(model, args, train_dataset=train, eval_dataset=test)
trainer = prepare_trainer(trainer)      # then train() and save_model() as always
trainer.train()
trainer.save_model()
print(f"test loss: {trainer.evaluate()['eval_loss']:.3f}")
