"""An unchanged Trainer program with LoRA, gradient checkpointing and generate() in a callback."""

import torch
from peft import LoraConfig, PeftModel, get_peft_model
from transformers import Trainer, TrainerCallback

from tests.gpu.programs import llama, notes, tasks

BATCH = 32
STEPS_PER_SAMPLE = 100


class Generate(TrainerCallback):
    def on_step_end(self, args, state, control, model, **_):
        notes.end_step(model)
        if state.global_step % STEPS_PER_SAMPLE:
            return
        tokens, _ = tasks.texts(2, tasks.VALIDATION)
        prompts = tokens[:, :5].to(args.device)
        model.eval()
        with torch.inference_mode(not notes.IS_SIMULATED):  # the simulated GPU does not support it
            model.generate(
                input_ids=prompts,
                attention_mask=torch.ones_like(prompts),
                max_new_tokens=6,
                do_sample=True,
                use_cache=True,
            )
        model.train()


def create_base():
    return llama.create(pad_token_id=None, eos_token_id=None)


def main():
    arguments = llama.arguments(
        BATCH,
        learning_rate=4e-3,
        bf16=not notes.IS_SIMULATED,  # it is very slow on a CPU
        gradient_checkpointing=True,
        save_strategy="no",
    )
    lora = LoraConfig(r=32, lora_alpha=32, target_modules="all-linear", task_type="CAUSAL_LM")
    model = get_peft_model(create_base(), lora)
    trainer = Trainer(model, arguments, train_dataset=llama.dataset(BATCH), callbacks=[Generate()])
    trainer.train()
    trainer.save_model("final")
    llama.evaluate(PeftModel.from_pretrained(create_base(), "final", torch_device="cpu"))


if __name__ == "__main__":
    main()
