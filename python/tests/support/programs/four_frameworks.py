"""One training in four frameworks, with the lines of docs/guides/frameworks.md.

A tiny Llama learns the characters of a text.

test_launchers.py starts it with a launcher. Each worker writes a report into the
current folder.
"""

import argparse
import hashlib
import json
import os
import signal
import time
from pathlib import Path

import torch
from torch.optim.optimizer import register_optimizer_step_pre_hook
from torch.utils.data import DataLoader, IterableDataset
from transformers import LlamaConfig, LlamaForCausalLM

import dpwa
from dpwa._process.identity import current_training

TEXT = Path(__file__).resolve().parents[4] / "docs/internals/protocol.md"
LENGTH = 32
SAMPLES = 480
BATCH = 4
RATE = 1e-3
ME = int(os.environ.get("DPWA_RANK") or os.environ.get("RANK") or 0)
WORKERS = int(os.environ.get("DPWA_WORLD_SIZE") or os.environ.get("WORLD_SIZE") or 1)


def with_trainer():
    from transformers import EarlyStoppingCallback, Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    dpwa.init()
    model = create_model()
    if options.lora:
        from peft import LoraConfig, get_peft_model

        model = get_peft_model(
            model, LoraConfig(r=8, target_modules="all-linear", task_type="CAUSAL_LM")
        )
    best = (
        dict(eval_strategy="steps", eval_steps=options.save_every, load_best_model_at_end=True)
        if options.best
        else {}
    )
    args = TrainingArguments(
        "out",
        use_cpu=True,
        num_train_epochs=options.epochs,
        max_steps=options.steps or -1,
        learning_rate=RATE,
        bf16=options.bf16,
        per_device_train_batch_size=BATCH,
        gradient_accumulation_steps=options.accumulation,
        save_steps=options.save_every,
        seed=0,
        disable_tqdm=True,
        **best,
    )
    # No improvement is large enough for this threshold.
    callbacks = (
        [EarlyStoppingCallback(2, early_stopping_threshold=100)]
        if options.stop_early and ME == WORKERS - 1
        else []
    )
    trainer = Trainer(model, args, train_dataset=train, eval_dataset=test, callbacks=callbacks)
    trainer = prepare_trainer(trainer)
    trainer.train(resume_from_checkpoint=True)
    trainer.save_model()
    return model


def with_lightning():
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.model = create_model()

        def training_step(self, batch):
            return self.model(**batch).loss

        def configure_optimizers(self):
            optimizer = torch.optim.AdamW(self.parameters(), RATE)
            scheduler = torch.optim.lr_scheduler.LinearLR(
                optimizer, 1, 0, self.trainer.estimated_stepping_batches
            )
            return {
                "optimizer": optimizer,
                "lr_scheduler": {"scheduler": scheduler, "interval": "step"},
            }

    module = Module()
    loader = create_loader()
    settings = dict(
        accelerator="cpu",
        max_epochs=options.epochs,
        max_steps=options.steps or -1,
        accumulate_grad_batches=options.accumulation,
        precision="bf16-mixed" if options.bf16 else 32,
        logger=False,
        enable_progress_bar=False,
        enable_model_summary=False,
        callbacks=ModelCheckpoint(every_n_train_steps=options.save_every, save_last=True),
    )
    trainer = L.Trainer(strategy=DpwaStrategy(), **settings)
    trainer.fit(module, loader, ckpt_path="last")
    trainer.save_checkpoint("final.ckpt")
    return module.model


def with_accelerate():
    from accelerate import Accelerator

    dpwa.init()
    accelerator = Accelerator(
        cpu=True,
        gradient_accumulation_steps=options.accumulation,
        mixed_precision="bf16" if options.bf16 else "no",
    )
    model = create_model()
    loader = create_loader()
    optimizer, scheduler = create_optimizer(model, loader)
    model, optimizer, loader, scheduler = accelerator.prepare(model, optimizer, loader, scheduler)
    loader = dpwa.join(
        model, optimizer, loader, **limit(), scheduler=scheduler, accumulation=options.accumulation
    )
    if os.path.exists("checkpoint"):
        accelerator.load_state("checkpoint")
    for _ in range(loader.training.epoch, options.epochs):
        for batch in loader:
            with accelerator.accumulate(model):
                accelerator.backward(model(**batch).loss)
                optimizer.step()
                scheduler.step()
                optimizer.zero_grad()
        accelerator.save_state("checkpoint")
    model = accelerator.unwrap_model(model)
    loader.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    return model


def with_loop():
    model = create_model()
    loader = create_loader()
    optimizer, scheduler = create_optimizer(model, loader)
    parts = (model, optimizer, scheduler)
    epochs = options.epochs
    if options.steps:
        loader = dpwa.join(model, optimizer, loader, steps=options.steps, scheduler=scheduler)
        train_epoch(model, optimizer, scheduler, loader)
        return model
    if os.path.exists("checkpoint.pt"):
        for part, state in zip(parts, torch.load("checkpoint.pt")):
            part.load_state_dict(state)
    loader = dpwa.join(model, optimizer, loader, epochs=epochs, scheduler=scheduler)
    with loader.training as training:
        for epoch in range(training.epoch, epochs):  # noqa: B007
            train_epoch(model, optimizer, scheduler, loader)
            if training.is_main:
                torch.save([part.state_dict() for part in parts], "checkpoint.pt")
    training.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    return model


def train_epoch(model, optimizer, scheduler, loader):
    for batch in loader:
        optimizer.zero_grad()
        model(**batch).loss.backward()
        optimizer.step()
        scheduler.step()


def limit():
    return {"steps": options.steps} if options.steps else {"epochs": options.epochs}


def create_model():
    model = LlamaForCausalLM(
        LlamaConfig(
            vocab_size=256,
            hidden_size=48,
            intermediate_size=96,
            num_hidden_layers=2,
            num_attention_heads=2,
            max_position_embeddings=LENGTH,
            use_cache=False,
        )
    )
    model.get_input_embeddings().register_forward_pre_hook(probe.before_batch)
    return model


def create_loader():
    return DataLoader(train, BATCH, shuffle=not options.stream, num_workers=options.loader_workers)


def create_optimizer(model, loader):
    optimizer = torch.optim.AdamW(model.parameters(), RATE)
    steps = options.steps or options.epochs * len(loader) // options.accumulation
    return optimizer, torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, steps)


def read_text():
    """Returns rows to train on and to test with, all different."""
    text = TEXT.read_bytes()
    rows = torch.tensor(
        list(
            dict.fromkeys(
                tuple(text[at : at + LENGTH]) for at in range(0, len(text) - LENGTH, LENGTH)
            )
        )
    )
    order = torch.randperm(len(rows), generator=torch.Generator().manual_seed(0))
    rows = rows[order][: SAMPLES + 128]
    items = [{"input_ids": row, "labels": row} for row in rows]
    return Stream(items[128:]) if options.stream else items[128:], items[:128]


class Stream(IterableDataset):
    def __init__(self, items):
        self.items = items

    def __iter__(self):
        return iter(self.items)


class Probe:
    """Watches the batches of a model.

    It keeps the workers in step, and kills those that the options name.
    """

    def __init__(self):
        self.rows = []
        self.batches = 0
        self.rates = []
        self.has_group = False
        register_optimizer_step_pre_hook(
            lambda optimizer, *_: self.rates.append(optimizer.param_groups[0]["lr"])
        )

    def before_batch(self, _, inputs):
        if not torch.is_grad_enabled():
            return
        self.batches += 1
        self.rows += [digest([row]) for row in inputs[0]]
        self.has_group |= torch.distributed.is_initialized()
        if self.batches == 1 or self.batches <= options.in_step:
            self.wait_for_others()
        if f"{ME}:{self.batches}" in options.kill:
            Path(f"progress{ME}").write_text("x" * 100_000)
            os.kill(os.getpid(), signal.SIGKILL)

    def wait_for_others(self):
        """Lets the workers begin together, and keeps them equally fast on a busy machine."""
        with open(f"progress{ME}", "a") as file:
            file.write("x")
        others = [Path(f"progress{worker}") for worker in range(WORKERS)]
        while any(
            not file.exists() or file.stat().st_size < max(1, self.batches - 1) for file in others
        ):
            time.sleep(0.002)

    @torch.no_grad()
    def report(self, model):
        ids = torch.stack([item["input_ids"] for item in test])
        Path(f"report{ME}.json").write_text(
            json.dumps(
                {
                    "rows": self.rows,
                    "rates": self.rates,
                    "has_group": self.has_group,
                    "summary": str(current_training().result.summary),
                    "loss": model.eval()(input_ids=ids, labels=ids).loss.item(),
                    "model": digest(model.parameters()),
                    "trained": digest(p for p in model.parameters() if p.requires_grad),
                }
            )
        )


def digest(tensors):
    """Returns a hash that does not depend on the order of the tensors."""
    hashes = sorted(
        hashlib.sha256(tensor.detach().double().numpy().tobytes()).digest() for tensor in tensors
    )
    return hashlib.sha256(b"".join(hashes)).hexdigest()[:16]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("framework", choices=["trainer", "lightning", "accelerate", "loop"])
    parser.add_argument("--epochs", type=int, default=1)
    parser.add_argument("--steps", type=int, default=0)
    parser.add_argument("--accumulation", type=int, default=1)
    parser.add_argument("--save-every", type=int, default=500)
    parser.add_argument("--loader-workers", type=int, default=0)
    parser.add_argument("--in-step", type=int, default=0, help="the batches to take in lockstep")
    for name in ("bf16", "lora", "best", "stop-early", "stream"):
        parser.add_argument(f"--{name}", action="store_true")
    parser.add_argument("--kill", nargs="*", default=[], metavar="WORKER:BATCH")
    options = parser.parse_args()

    torch.set_num_threads(1)
    train, test = read_text()
    probe = Probe()
    programs = {
        "trainer": with_trainer,
        "lightning": with_lightning,
        "accelerate": with_accelerate,
        "loop": with_loop,
    }
    probe.report(programs[options.framework]())
