"""Programs that do not mention Dpwa and handle no signal, for test_stop.py.

Each notes the global step of each batch. With --pause, it hangs halfway, in an evaluation for which
it has swapped other weights in.
"""

import argparse
import os
import time
from pathlib import Path

import torch
from torch.utils.data import DataLoader

STEPS = 300
BATCH = 4
SWAPPED_IN = 77.0

# One upload of the model takes 300 steps at this rate, in Mbit/s.
SLOW_UPLOAD = 0.5
WIDTH = 313
STEP_TIME = 0.02


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.base = torch.nn.Linear(8, WIDTH).requires_grad_(False)
        self.base.weight += options.base
        self.layer = torch.nn.Linear(WIDTH, WIDTH)
        self.layer.lora_alpha = {"default": options.alpha}

    def forward(self, number, labels=None):
        time.sleep(options.step_time)
        features = self.base((number[:, None] * torch.arange(1.0, 9)).sin())
        return {"loss": (self.layer(features) - features).square().mean()}


def stepped(net, step):
    with open("steps", "a") as file:
        print(int(step), file=file)
    if step >= options.steps // 2 and options.pause:
        net.layer.weight.data.fill_(SWAPPED_IN)
        Path("paused").touch()
        time.sleep(3600)


def with_trainer(net, data):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    class Notes(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            stepped(net, state.global_step)

    args = TrainingArguments(
        "out",
        use_cpu=True,
        report_to="none",
        disable_tqdm=True,
        max_steps=options.steps,
        learning_rate=1e-3,
        per_device_train_batch_size=BATCH,
        dataloader_num_workers=options.loaders,
    )
    trainer = Trainer(net, args, train_dataset=data, callbacks=[Notes()])
    trainer.train()
    if options.halve:
        net.layer.weight.data /= 2
        trainer.save_model("final")


def with_lightning(net, data):
    import lightning as L

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            return self.net(**batch)["loss"]

        def on_train_batch_end(self, *_):
            stepped(net, self.global_step)

        def configure_optimizers(self):
            return torch.optim.AdamW(net.layer.parameters())

    trainer = L.Trainer(
        accelerator="cpu",
        max_steps=options.steps,
        logger=False,
        enable_checkpointing=False,
        enable_progress_bar=False,
    )
    trainer.fit(Module(), DataLoader(data, BATCH, num_workers=options.loaders))


def with_accelerate(net, data):
    from accelerate import Accelerator

    args = argparse.Namespace(max_train_steps=options.steps)
    accelerator = Accelerator(cpu=True)
    loader = DataLoader(data, BATCH, num_workers=options.loaders)
    optimizer = torch.optim.AdamW(net.layer.parameters())
    net, optimizer, loader = accelerator.prepare(net, optimizer, loader)
    global_step = 0
    for _epoch in range(-(-args.max_train_steps // len(loader))):
        for batch in loader:
            accelerator.backward(net(**batch)["loss"])
            optimizer.step()
            optimizer.zero_grad()
            global_step += 1
            stepped(net, global_step)
            if global_step >= args.max_train_steps:
                break


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("framework")
    parser.add_argument("--steps", type=int, default=STEPS)
    parser.add_argument("--samples", type=int, default=400)
    parser.add_argument("--step-time", type=float, default=STEP_TIME)
    parser.add_argument("--loaders", type=int, default=0)
    parser.add_argument("--base", type=float, default=0, help="changes the frozen weights")
    parser.add_argument("--alpha", type=int, default=16)
    parser.add_argument("--halve", action="store_true", help="changes the weights before a save")
    parser.add_argument("--pause", action="store_true")
    options = parser.parse_args()
    assert "DPWA_NAME" in os.environ

    model = Net()
    samples = [{"number": number} for number in range(options.samples)]
    globals()[f"with_{options.framework}"](model, samples)
    torch.save(model.layer.state_dict(), "result.pt")
