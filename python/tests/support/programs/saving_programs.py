"""Programs that save at every opportunity, for test_estimate.py. The argument chooses one."""

import atexit
import signal
import sys
import time
from pathlib import Path

import torch
from torch.utils.data import DataLoader

SAMPLES = [{"inputs": torch.full([4], number / 640)} for number in range(640)]


class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.frozen = torch.nn.Linear(4, 4).requires_grad_(False)
        self.layer = torch.nn.Linear(4, 2)

    def forward(self, inputs, labels=None):
        if not self.training:
            time.sleep(2)  # SECONDS_PER_EVALUATION of the test
        return {"loss": self.layer(self.frozen(inputs)).square().mean()}


def with_trainer(net, checkpoint=None):
    from transformers import Trainer, TrainingArguments

    args = TrainingArguments(
        "out",
        use_cpu=True,
        num_train_epochs=3,
        per_device_train_batch_size=2,
        gradient_accumulation_steps=8,
        save_steps=1,
        logging_steps=1,
        report_to="tensorboard",
    )
    trainer = Trainer(net, args, train_dataset=SAMPLES)
    trainer.train(resume_from_checkpoint=checkpoint)
    trainer.save_model()


def with_evaluating_trainer(net):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    class SavesBest(TrainerCallback):
        def on_evaluate(self, *_, **__):
            save("best")

    args = TrainingArguments(
        "out", use_cpu=True, max_steps=4000, eval_strategy="steps", eval_steps=400, eval_delay=1000
    )
    Trainer(
        net, args, train_dataset=SAMPLES, eval_dataset={"a": SAMPLES[:8]}, callbacks=[SavesBest]
    ).train()


def with_repeats(net):
    """Trains on each batch for three steps, as GRPO does with num_iterations=3."""
    from transformers import Trainer, TrainingArguments

    class Repeating(Trainer):
        def _get_train_sampler(self, *_):
            batches = [[first, first + 1] for first in range(0, len(SAMPLES), 2)]
            return [index for batch in batches for index in 3 * batch]

    args = TrainingArguments("out", use_cpu=True, max_steps=1000, per_device_train_batch_size=2)
    Repeating(net, args, train_dataset=SAMPLES).train()


def with_lightning(net, validation=None, resumed=None, **options):
    import lightning as L

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            loss = self.net(**batch)["loss"]
            self.log("loss", loss)
            return loss

        def validation_step(self, batch):
            self.net(**batch)

        def on_validation_end(self):
            save("best")

        def configure_optimizers(self):
            return torch.optim.SGD(net.layer.parameters(), 0.01)

    checkpoint = L.pytorch.callbacks.ModelCheckpoint("out", every_n_train_steps=1, save_last=True)
    options.setdefault("max_epochs", 2)
    trainer = L.Trainer(accelerator="cpu", log_every_n_steps=1, callbacks=checkpoint, **options)
    trainer.fit(Module(), DataLoader(SAMPLES, 8), validation, ckpt_path=resumed)


def with_lightning_checkpoint(net):
    with_lightning(net, max_steps=5)


def with_validating_lightning(net, resumed=None):
    schedule = dict(max_epochs=14, check_val_every_n_epoch=5, val_check_interval=0.25)
    with_lightning(net, DataLoader(SAMPLES[:8], 8), resumed, num_sanity_val_steps=0, **schedule)


def with_five_samples(net):
    """DreamBooth's recipe: each epoch has a step of four samples, and one of one."""
    from accelerate import Accelerator

    accelerator = Accelerator(cpu=True, gradient_accumulation_steps=4)
    optimizer = torch.optim.AdamW(net.layer.parameters())
    net, optimizer, loader = accelerator.prepare(net, optimizer, DataLoader(SAMPLES[:5]))
    max_train_steps = 1000
    global_step = 0
    for _ in range(500):
        for batch in loader:
            with accelerator.accumulate(net):
                accelerator.backward(net(**batch)["loss"])
                optimizer.step()
                optimizer.zero_grad()
            if accelerator.sync_gradients:
                global_step += 1
            if global_step >= max_train_steps:
                break


def with_join(net, batch_size="8"):
    import dpwa

    optimizer = torch.optim.AdamW(net.layer.parameters())
    loader = dpwa.join(net, optimizer, DataLoader(SAMPLES, int(batch_size)), epochs=1)
    for batch in loader:
        net(**batch)["loss"].backward()
        optimizer.step()
        if loader.training.is_main:
            save("checkpoint")
    loader.finish().save("model", save)


def with_two_calls(net, name):
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    adapter = DpwaPyTorchAdapter(net, name, "dpwa.yaml")
    optimizer = torch.optim.SGD(net.layer.parameters(), 0.01)
    for batch in DataLoader(SAMPLES, 8):
        adapter.update_send(1.0)
        net(**batch)["loss"].backward()
        optimizer.step()
        adapter.update_wait(1.0)


def save(path):
    Path(path).write_text("untrained")


if __name__ == "__main__":
    atexit.register(save, "at-exit")
    signal.signal(signal.SIGTERM, lambda *_: save("on-sigterm"))
    try:
        globals()[f"with_{sys.argv[1]}"](Net(), *sys.argv[2:])
    finally:
        save("finally")
