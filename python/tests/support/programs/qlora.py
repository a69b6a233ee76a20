"""The job of docs/guides/qlora.md, which does not use Dpwa.

test_qlora.py prepares its model and data in the parent folder.

The arguments are steps of the run. At each, the program waits until the test creates a file such as
../release-20.
"""

import os
import sys
import time
from pathlib import Path

import torch
from peft import LoraConfig, get_peft_model, prepare_model_for_kbit_training
from transformers import (
    AutoModelForCausalLM,
    BitsAndBytesConfig,
    Trainer,
    TrainingArguments,
    set_seed,
)
from transformers.trainer_callback import TrainerCallback


def load_base(model_name):
    quantization = BitsAndBytesConfig(load_in_4bit=True, bnb_4bit_quant_type="nf4")
    base = AutoModelForCausalLM.from_pretrained(model_name, quantization_config=quantization)
    base = prepare_model_for_kbit_training(base)
    return base


def create_trainer(base, dataset):
    lora_config = LoraConfig(r=8, lora_alpha=16, target_modules="all-linear", task_type="CAUSAL_LM")
    model = get_peft_model(base, lora_config)
    settings = dict(
        num_train_epochs=1,
        learning_rate=2e-3,
        per_device_train_batch_size=4,
        gradient_accumulation_steps=4,
    )
    trainer = Trainer(model, TrainingArguments("adapter", **settings), train_dataset=dataset)
    return trainer


def frozen_state(model):
    """Returns a copy of everything but the adapter, including the packed weights and their scales."""
    return {
        name: tensor.clone() for name, tensor in model.state_dict().items() if "lora_" not in name
    }


class Probe(TrainerCallback):
    """Notes the samples, waits for the test, and checks the base in every worker."""

    def __init__(self, model, pauses):
        self.pauses = pauses
        self.frozen = frozen_state(model)
        assert any(name.endswith("bitsandbytes__nf4") for name in self.frozen)
        model.get_input_embeddings().register_forward_pre_hook(self.note_samples)

    def note_samples(self, _, inputs):
        with open(f"../samples-{Path.cwd().name}", "a") as file:
            print(*(hash(tuple(row)) for row in inputs[0].tolist()), file=file)

    def pause_if_due(self, step):
        if not self.pauses or step < self.pauses[0]:
            return
        pause = self.pauses.pop(0)
        Path("pid").write_text(str(os.getpid()))
        print(f"paused at {pause} steps", flush=True)
        while not Path(f"../release-{pause}").exists():
            time.sleep(0.05)

    def on_step_begin(self, args, state, control, model, **_):
        self.check_base(model)
        self.pause_if_due(state.global_step)

    def check_base(self, model):
        changed = [
            name
            for name, tensor in frozen_state(model).items()
            if not torch.equal(tensor, self.frozen[name])
        ]
        assert not changed, changed


if __name__ == "__main__":
    set_seed(0)
    trainer = create_trainer(
        load_base("../base"),
        [{"input_ids": row, "labels": row} for row in torch.load("../rows.pt")],
    )
    probe = Probe(trainer.model, [int(word) for word in sys.argv[1:]])
    trainer.add_callback(probe)
    probe.pause_if_due(0)
    trainer.train()
    probe.check_base(trainer.model)
    trainer.save_model()
