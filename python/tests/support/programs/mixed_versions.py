"""A LoRA program for test_fingerprints.py, whose two workers have different library versions.

It leaves every setting that it can to the libraries, because their defaults may differ.
"""

import json
import time
from pathlib import Path

import peft
import torch
import transformers

from dpwa.transformers import prepare_trainer


class StartTogether(transformers.TrainerCallback):
    def on_step_begin(self, *_, **__):
        Path(f"began-{transformers.__version__}").touch()
        while len(list(Path().glob("began-*"))) < 2:
            time.sleep(0.01)


def train():
    torch.manual_seed(0)
    base = transformers.LlamaForCausalLM.from_pretrained("base")
    model = peft.get_peft_model(base, peft.LoraConfig(task_type="CAUSAL_LM"))
    rows = torch.arange(256 * 8).view(256, 8) % 31
    data = [{"input_ids": row, "labels": row} for row in rows]
    arguments = transformers.TrainingArguments(
        "out", use_cpu=True, report_to="none", save_strategy="no", gradient_accumulation_steps=2
    )
    trainer = transformers.Trainer(model, arguments, train_dataset=data, callbacks=[StartTogether])
    prepare_trainer(trainer).train()

    workers = trainer.dpwa.finish().summary.workers
    has_trained = [worker.steps > 0 for worker in workers]
    Path(f"result-{transformers.__version__}").write_text(json.dumps(has_trained))


if __name__ == "__main__":
    train()
