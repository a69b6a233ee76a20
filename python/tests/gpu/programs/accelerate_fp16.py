"""An unchanged Accelerate script with float16, a fused AdamW and a loss scale that often overflows."""

import torch
from accelerate import Accelerator
from accelerate.utils import GradScalerKwargs
from torch import nn

from tests.gpu.programs import notes, tasks


def main():
    scaling = GradScalerKwargs(init_scale=2.0**24, growth_interval=15)
    accelerator = Accelerator(mixed_precision="fp16", kwargs_handlers=[scaling])
    model = tasks.mlp().to(accelerator.device)
    optimizer = torch.optim.AdamW(model.parameters(), 3e-3, fused=True)
    model, optimizer, loader, scheduler = accelerator.prepare(
        model, optimizer, tasks.loader(), tasks.decay(optimizer)
    )

    max_train_steps = tasks.STEPS
    global_step = 0
    scales = []
    for _ in range(tasks.EPOCHS):
        for inputs, labels in loader:
            loss = nn.functional.cross_entropy(model(inputs), labels)
            accelerator.backward(loss)
            accelerator.clip_grad_norm_(model.parameters(), 5.0)
            optimizer.step()
            scheduler.step()
            optimizer.zero_grad()
            global_step += 1
            notes.end_step(model)
            if notes.steps % 4 == 0:  # each read waits for the GPU
                scales.append(accelerator.scaler.get_scale())
            if global_step >= max_train_steps:
                break

    notes.write(overflows=sum(new < old for old, new in zip(scales, scales[1:])))
    accelerator.wait_for_everyone()
    if accelerator.is_main_process:
        notes.save_and_evaluate(accelerator.unwrap_model(model), tasks.mlp())("model.pt")


if __name__ == "__main__":
    main()
