"""The tiny Llama and the data of the programs for the Trainer."""

import torch
from transformers import LlamaConfig, LlamaForCausalLM, TrainingArguments

from tests.gpu.programs import notes, tasks


def create(**options):
    torch.manual_seed(0)
    config = LlamaConfig(
        vocab_size=tasks.CLASSES,
        hidden_size=64,
        intermediate_size=256,
        num_hidden_layers=1,
        num_attention_heads=2,
        initializer_range=0.1,
        **options,
    )
    return LlamaForCausalLM(config)


def arguments(batch, **options):
    return TrainingArguments(
        "out",
        num_train_epochs=tasks.EPOCHS,
        per_device_train_batch_size=batch,
        logging_steps=100,
        report_to="none",
        disable_tqdm=True,
        **options,
    )


def dataset(batch):
    samples = zip(*tasks.texts(tasks.STEPS_PER_EPOCH * batch, tasks.TRAINING))
    return [{"input_ids": tokens, "labels": labels} for tokens, labels in samples]


@torch.no_grad()
def evaluate(model):
    tokens, labels = tasks.texts(512, tasks.TEST)
    notes.write(loss=model.float().eval()(input_ids=tokens, labels=labels).loss.item())
