"""Trains a small language model from scratch with Hugging Face's Trainer. It downloads nothing, and has no line for Dpwa.

    dpwa run --workers 2 -- python trainer.py

Expected: a test loss of about 2.0, and the merged model in the folder out. The workers share the 800 steps that
python trainer.py takes alone.
"""
from pydoc_data.topics import topics

import torch
from transformers import LlamaConfig, LlamaForCausalLM, Trainer, TrainingArguments

# The text is the language reference that comes with Python, so all workers need the same version of Python. Each byte is a token.
text = " ".join(" ".join(topics.values()).split()).encode()
rows = torch.tensor(list(text[:len(text) // 64 * 64])).view(-1, 64)
samples = [{"input_ids": row, "labels": row} for row in rows]
train, test = [sample for i, sample in enumerate(samples) if i % 20], samples[::20]

model = LlamaForCausalLM(LlamaConfig(vocab_size=256, hidden_size=64, intermediate_size=128, num_hidden_layers=2, num_attention_heads=2))
args = TrainingArguments("out", max_steps=800, learning_rate=1e-3, logging_steps=200, dataloader_pin_memory=False)
trainer = Trainer(model, args, train_dataset=train, eval_dataset=test)
trainer.train()
trainer.save_model()
print(f"Test loss: {trainer.evaluate()['eval_loss']:.3f}")
