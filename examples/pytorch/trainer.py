"""Trains a small language model from scratch with Hugging Face's Trainer.

It downloads nothing, and has no line for Dpwa.

    dpwa run --workers 2 trainer.py

Expected: a test loss of about 2.0, and the merged model in the folder out. The workers share the
800 steps that python trainer.py takes alone.
"""

from pydoc_data.topics import topics

import torch
from transformers import LlamaConfig, LlamaForCausalLM, Trainer, TrainingArguments

LENGTH = 64

# The text is the language reference that comes with Python, so all workers need the same version of
# Python. Each byte is a token.
text = " ".join(" ".join(topics.values()).split()).encode()
tokens = torch.tensor(list(text))
rows = tokens.unfold(0, LENGTH, LENGTH)
samples = [{"input_ids": row, "labels": row} for row in rows]
train = [sample for index, sample in enumerate(samples) if index % 20 != 0]
test = samples[::20]

config = LlamaConfig(
    vocab_size=256,
    hidden_size=64,
    intermediate_size=128,
    num_hidden_layers=2,
    num_attention_heads=2,
)
model = LlamaForCausalLM(config)

args = TrainingArguments(
    "out",
    max_steps=800,
    learning_rate=1e-3,
    logging_steps=200,
    dataloader_pin_memory=False,
)
trainer = Trainer(model, args, train_dataset=train, eval_dataset=test)
trainer.train()
trainer.save_model()

metrics = trainer.evaluate()
print(f"Test loss: {metrics['eval_loss']:.3f}")
