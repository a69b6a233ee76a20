"""Fine-tunes MiniLM to recognize the 77 intents of Banking77, fully or with LoRA.

It has no line for Dpwa.

    dpwa run --workers 2 finetune.py [--lora]

Expected: a test accuracy of about 90 %, and the model in the folder out. Requires transformers 5,
accelerate, datasets and peft, and downloads 92 MB. Banking77 has 13,083 questions of a bank's
customers (Casanueva et al., 2020, https://arxiv.org/abs/2003.04807; CC BY 4.0).
"""

import argparse
import sys

from datasets import load_dataset
from peft import LoraConfig, get_peft_model
from transformers import (
    AutoModelForSequenceClassification,
    AutoTokenizer,
    Trainer,
    TrainingArguments,
    set_seed,
)

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
DATA = "https://raw.githubusercontent.com/PolyAI-LDN/task-specific-datasets/master/banking_data"
OFFLINE = (
    "If this machine is offline, run these commands on another one, copy both folders, "
    "and pass --model minilm --data banking77:\n"
    f"  hf download {MODEL} --local-dir minilm "
    "config.json model.safetensors tokenizer.json tokenizer_config.json\n"
    f"  curl --fail --create-dirs -o 'banking77/#1.csv' '{DATA}/{{train,test}}.csv'"
)

parser = argparse.ArgumentParser(
    description=__doc__, epilog=OFFLINE, formatter_class=argparse.RawDescriptionHelpFormatter
)
parser.add_argument("--model", default=MODEL, help="a name on the Hugging Face Hub, or a folder")
parser.add_argument(
    "--data",
    default=DATA,
    help="a URL or a folder with train.csv and test.csv, whose columns are text and category",
)
parser.add_argument(
    "--lora", action="store_true", help="train only low-rank adapters and the classifier"
)
parser.add_argument("--epochs", type=float, default=3)
parser.add_argument(
    "--lr", type=float, help="the learning rate; default: 4e-4, or 1e-3 with --lora"
)
options = parser.parse_args()
default_lr = 1e-3 if options.lora else 4e-4
set_seed(42)

try:
    files = {split: f"{options.data}/{split}.csv" for split in ("train", "test")}
    data = load_dataset("csv", data_files=files, converters={"text": str, "category": str})
    data = data.select_columns(["text", "category"])
    intents = sorted({*data["train"]["category"], *data["test"]["category"]})
    tokenizer = AutoTokenizer.from_pretrained(options.model)
    model = AutoModelForSequenceClassification.from_pretrained(
        options.model, id2label=dict(enumerate(intents))
    )
except (OSError, ValueError) as error:
    sys.exit(f"Cannot load the model or the data: {error}\n{OFFLINE}")


def encode(row):
    tokens = tokenizer(row["text"], truncation=True, max_length=64)
    return {**tokens, "label": intents.index(row["category"])}


def compute_metrics(result):
    predictions = result.predictions.argmax(-1)
    return {"accuracy": (predictions == result.label_ids).mean()}


data = data.map(encode)
if options.lora:
    lora_config = LoraConfig(task_type="SEQ_CLS", r=16, lora_alpha=32, target_modules="all-linear")
    model = get_peft_model(model, lora_config)

args = TrainingArguments(
    "out",
    num_train_epochs=options.epochs,
    per_device_train_batch_size=32,
    train_sampling_strategy="group_by_length",
    learning_rate=options.lr or default_lr,
    warmup_steps=50,
    logging_steps=100,
    save_strategy="no",
)
trainer = Trainer(
    model,
    args,
    train_dataset=data["train"],
    eval_dataset=data["test"],
    processing_class=tokenizer,
    compute_metrics=compute_metrics,
)


def save_and_test(folder):
    if options.lora:
        # Adapters alone would lack the names of the intents.
        trainer.model = model.merge_and_unload()
    trainer.save_model(folder)
    metrics = trainer.evaluate()
    print(f"Test accuracy: {metrics['eval_accuracy']:.1%}")


if __name__ == "__main__":
    trainer.train()
    save_and_test("out")
