"""A LoRA program that does not mention Dpwa, for test_relay.py.

With --pause, it stops halfway until it is killed.
"""

import os
import sys
import threading

import torch

STEPS = 60
PAUSE_AT = 30
BEST_AT = 40


def base_and_config():
    from peft import LoraConfig
    from transformers import LlamaConfig, LlamaForCausalLM

    torch.manual_seed(0)
    base = LlamaForCausalLM(
        LlamaConfig(
            vocab_size=32,
            hidden_size=16,
            intermediate_size=16,
            num_hidden_layers=1,
            num_attention_heads=2,
        )
    )
    return base, LoraConfig(task_type="CAUSAL_LM")


def train(pauses):
    from peft import get_peft_model
    from transformers import Trainer, TrainerCallback, TrainingArguments

    class Notes(TrainerCallback):
        def on_step_begin(self, args, state, control, optimizer, **_):
            with open("rates", "a") as file:
                print(optimizer.param_groups[0]["lr"] / args.learning_rate, file=file)
            if pauses and state.global_step == PAUSE_AT:
                print(f"paused in process {os.getpid()}", flush=True)
                threading.Event().wait()

    model = get_peft_model(*base_and_config())
    data = [{"input_ids": row, "labels": row} for row in torch.randint(32, (8 * STEPS, 8))]
    args = TrainingArguments(
        "out",
        use_cpu=True,
        report_to="none",
        disable_tqdm=True,
        max_steps=STEPS,
        learning_rate=0.01,
        save_steps=20,
        eval_strategy="steps",
        eval_steps=20,
        load_best_model_at_end=True,
        metric_for_best_model="is_best",
    )
    trainer = Trainer(
        model,
        args,
        train_dataset=data,
        eval_dataset=data[:8],
        callbacks=[Notes()],
        compute_metrics=lambda _: {"is_best": int(trainer.state.global_step == BEST_AT)},
    )
    trainer.train()
    if "--fail" in sys.argv:
        raise OSError("The test set cannot be read just now.")
    trainer.save_model()


if __name__ == "__main__":
    train(pauses="--pause" in sys.argv)
