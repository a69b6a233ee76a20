"""An unchanged Trainer program with bfloat16 weights, tied embeddings and a fused AdamW.

All workers are killed soon after a checkpoint, and the same command then resumes.
"""

import os
import signal
from pathlib import Path

import torch
from transformers import LlamaForCausalLM, Trainer, TrainerCallback

from tests.gpu.programs import llama, notes, tasks

BATCH = 24
SAVED_STEP = tasks.STEPS // 2


def has_checkpoint():
    return any(Path("out").glob("checkpoint-*/trainer_state.json"))


class PowerCut(TrainerCallback):
    def __init__(self, is_resumed):
        self.is_resumed = is_resumed

    def on_step_end(self, args, state, control, model, **_):
        notes.end_step(model)
        step = int(state.global_step)
        if self.is_resumed:
            if notes.steps == 1:
                notes.write(resumed_at=step)
        elif notes.PEER and step > SAVED_STEP + 20 and has_checkpoint():
            os.kill(os.getpid(), signal.SIGKILL)


def main():
    is_resumed = has_checkpoint()
    arguments = llama.arguments(
        BATCH, learning_rate=3e-3, optim="adamw_torch_fused", save_steps=SAVED_STEP
    )
    model = llama.create(tie_word_embeddings=True).to(torch.bfloat16)
    callbacks = [PowerCut(is_resumed)]
    trainer = Trainer(model, arguments, train_dataset=llama.dataset(BATCH), callbacks=callbacks)
    trainer.train(resume_from_checkpoint=is_resumed)
    assert model.lm_head.weight is model.model.embed_tokens.weight
    trainer.save_model("final")
    llama.evaluate(LlamaForCausalLM.from_pretrained("final"))


if __name__ == "__main__":
    main()
