"""Fine-tunes a tiny 4-bit Llama with LoRA and the Trainer.

It never calls Dpwa, so ``dpwa run`` treats it as an unchanged program.
"""

import sys
import tempfile

import torch
from peft import LoraConfig, PeftModel, get_peft_model, prepare_model_for_kbit_training
from transformers import (
    BitsAndBytesConfig,
    LlamaConfig,
    LlamaForCausalLM,
    Trainer,
    TrainerCallback,
    TrainingArguments,
)

from .observer import FINAL_MODEL, Observer
from .task import BATCH_SIZE, TOKENS, Model, Task

# bitsandbytes keeps 8-bit optimizer state only for tensors of at least 4,096 values.
WIDTH = 128
LORA_RANK = 32


class Steps(TrainerCallback):
    def __init__(self, observer: Observer) -> None:
        self._observer = observer

    def on_step_begin(self, *_: object, **__: object) -> None:
        self._observer.begin_step()

    def on_step_end(self, *_: object, **__: object) -> None:
        self._observer.end_step()


def save_base_model() -> str:
    """Returns a folder with a random model, which takes the place of a download."""
    folder = tempfile.mkdtemp()
    config = LlamaConfig(
        vocab_size=TOKENS,
        hidden_size=WIDTH,
        intermediate_size=WIDTH,
        num_hidden_layers=1,
        num_attention_heads=4,
        use_cache=False,
    )
    model = LlamaForCausalLM(config)
    # These layers stay frozen. With their small default weights, the adapters could hardly tell
    # tokens or answers apart.
    torch.nn.init.normal_(model.get_input_embeddings().weight)
    torch.nn.init.normal_(model.get_output_embeddings().weight, std=0.1)
    model.save_pretrained(folder)
    return folder


def load_base_model(folder: str, device: str) -> LlamaForCausalLM:
    quantization = BitsAndBytesConfig(load_in_4bit=True, bnb_4bit_quant_type="nf4")
    model = LlamaForCausalLM.from_pretrained(
        folder, quantization_config=quantization, device_map={"": 0 if device == "cuda" else device}
    )
    return prepare_model_for_kbit_training(model, use_gradient_checkpointing=False)


def logits_of(model: torch.nn.Module) -> Model:
    return lambda tokens: model(input_ids=tokens).logits


def main(device: str) -> None:
    class TaskTrainer(Trainer):
        def compute_loss(
            self, model: torch.nn.Module, inputs: dict[str, torch.Tensor], **_: object
        ) -> torch.Tensor:
            return task.loss(logits_of(model), inputs["input_ids"], observer.rank)

    def load(path: str) -> Model:
        saved = PeftModel.from_pretrained(load_base_model(base, device), path)
        # In evaluation mode, bitsandbytes switches to other kernels on some CPUs.
        return logits_of(saved.train())

    torch.manual_seed(0)
    task = Task(device)
    base = save_base_model()
    lora = LoraConfig(
        r=LORA_RANK,
        lora_alpha=LORA_RANK,
        target_modules=["gate_proj", "up_proj", "down_proj"],
        task_type="CAUSAL_LM",
    )
    model = get_peft_model(load_base_model(base, device), lora)

    # The optimizers of bitsandbytes need a GPU.
    optimizer = "adamw_bnb_8bit" if device == "cuda" else "adamw_torch"
    arguments = TrainingArguments(
        FINAL_MODEL,
        num_train_epochs=1,
        per_device_train_batch_size=BATCH_SIZE,
        learning_rate=2e-3,
        optim=optimizer,
        use_cpu=device == "cpu",
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
    )
    observer = Observer(device, model.save_pretrained)
    samples = [{"input_ids": tokens} for tokens in task.samples]
    trainer = TaskTrainer(model, arguments, train_dataset=samples, callbacks=[Steps(observer)])
    trainer.train()
    trainer.save_model()
    observer.report(task, load)


if __name__ == "__main__":
    main(sys.argv[1])
