"""Fine-tunes a language model from the Hugging Face Hub on a text, with LoRA and the Trainer.

Workers exchange only the adapters.

    dpwa run --workers 2 lora.py --model HuggingFaceTB/SmolLM2-135M --text book.txt

Expected: a lower test loss than before training, the same in both workers, and the averaged LoRA
weights in the folder adapter. This example has been tested only with a tiny local model.
"""

import argparse
from pathlib import Path

import torch
from peft import LoraConfig, get_peft_model
from transformers import AutoModelForCausalLM, AutoTokenizer, Trainer, TrainingArguments

import dpwa
from dpwa.transformers import prepare_trainer

LENGTH = 128

parser = argparse.ArgumentParser(
    description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
)
parser.add_argument("--model", required=True, help="a name on the Hub, or a local folder")
parser.add_argument("--text", required=True, type=Path, help="a text file, the same in all workers")
options = parser.parse_args()

dpwa.init()  # call it before you create the model and the TrainingArguments

# One worker per machine downloads the model, and the others load it from the cache.
with dpwa.main_process_first():
    tokenizer = AutoTokenizer.from_pretrained(options.model)
    model = AutoModelForCausalLM.from_pretrained(options.model)
lora_config = LoraConfig(r=8, target_modules="all-linear", task_type="CAUSAL_LM")
model = get_peft_model(model, lora_config)

text = options.text.read_text("utf-8")
tokens = torch.tensor(tokenizer(text, verbose=False).input_ids)
samples = [{"input_ids": row, "labels": row} for row in tokens.unfold(0, LENGTH, LENGTH)]
held_out = max(1, len(samples) // 20)

arguments = TrainingArguments(
    "adapter",
    num_train_epochs=1,
    learning_rate=5e-4,
    per_device_train_batch_size=8,
)
trainer = Trainer(
    model,
    arguments,
    train_dataset=samples[held_out:],
    eval_dataset=samples[:held_out],
    processing_class=tokenizer,
)
trainer = prepare_trainer(trainer)

before = trainer.evaluate()["eval_loss"]
trainer.train()
trainer.save_model()
after = trainer.evaluate()["eval_loss"]
print(f"Test loss: {before:.4f} before, {after:.4f} after")
