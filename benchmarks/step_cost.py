"""Compares the CPU time of a training step between two installations of Dpwa.

Install each version into its own folder, for example with ``pip install --no-deps --target``::

    python benchmarks/step_cost.py old/ new/

The model is tiny and the peer is absent, so this measures the bookkeeping on the training thread,
not the exchanges. The versions train in alternating blocks of steps, so that other load on the
machine affects both alike.
"""

import argparse
import itertools
import multiprocessing
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

import torch
from torch.utils.data import DataLoader, StackDataset

WARMUP_BLOCKS = 10
BLOCKS = 120
STEPS_PER_BLOCK = 50
BATCH_SIZE = 4
WIDTH = 8
# More than the blocks consume, so that no epoch ends.
SAMPLES = 400_000
FIRST_PORT = 29100


class BlockTimer:
    """Times blocks of steps, and waits for the parent's signal before each block."""

    def __init__(self, parent):
        self._parent = parent
        self._steps = itertools.count()
        self._start = None

    def begin_step(self):
        if next(self._steps) % STEPS_PER_BLOCK != 0:
            return
        if self._start is not None:
            self._parent.send((time.thread_time() - self._start) / STEPS_PER_BLOCK)
        should_continue = self._parent.recv()
        if not should_continue:
            sys.exit()
        self._start = time.thread_time()


class Model(torch.nn.Module):
    def __init__(self, timer):
        super().__init__()
        self.timer = timer
        self.layers = torch.nn.Sequential(*(torch.nn.Linear(WIDTH, WIDTH) for _ in range(4)))

    def forward(self, inputs):
        self.timer.begin_step()
        return {"loss": self.layers(inputs).square().mean()}


def step_adapter(model, _dataset, options):
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    worker = DpwaPyTorchAdapter(model, **options)
    while True:
        model.timer.begin_step()
        worker.step(1.0)


def train_with_loop(model, dataset, options):
    import dpwa

    loader = DataLoader(dataset, BATCH_SIZE, shuffle=True)
    optimizer = torch.optim.AdamW(model.parameters())
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, len(loader))
    loader = dpwa.join(model, optimizer, loader, epochs=1, scheduler=scheduler, **options)
    for batch in loader:
        optimizer.zero_grad()
        loss = model(**batch)["loss"]
        loader.training.loss = loss
        loss.backward()
        optimizer.step()
        scheduler.step()


def train_with_trainer(model, dataset, options):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    args = TrainingArguments(
        "out",
        per_device_train_batch_size=BATCH_SIZE,
        use_cpu=True,
        save_strategy="no",
        logging_strategy="no",
        report_to=[],
        disable_tqdm=True,
    )
    prepare_trainer(Trainer(model, args, train_dataset=dataset), **options).train()


def train_with_lightning(model, dataset, options):
    import lightning

    from dpwa.lightning import DpwaStrategy

    class Module(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.model = model

        def training_step(self, batch):
            return self.model(**batch)

        def configure_optimizers(self):
            return torch.optim.AdamW(self.parameters())

    trainer = lightning.Trainer(
        strategy=DpwaStrategy(**options),
        accelerator="cpu",
        max_epochs=1,
        logger=False,
        enable_checkpointing=False,
        enable_model_summary=False,
        enable_progress_bar=False,
    )
    trainer.fit(Module(), DataLoader(dataset, BATCH_SIZE, shuffle=True))


PROGRAMS = {
    "adapter": step_adapter,
    "loop": train_with_loop,
    "Trainer": train_with_trainer,
    "Lightning": train_with_lightning,
}


def run_worker(program, installation, port, folder, parent):
    sys.path.insert(0, str(installation))
    os.chdir(folder)
    torch.set_num_threads(1)
    config = (
        "workers:\n"
        f"- {{name: w1, host: 127.0.0.1, port: {port}}}\n"
        f"- {{name: w2, host: 127.0.0.1, port: {port + 1}}}\n"
    )
    dataset = StackDataset(inputs=torch.randn(SAMPLES, WIDTH))
    program(Model(BlockTimer(parent)), dataset, {"name": "w1", "config_file": config})


class WorkerProcess:
    """A process that trains with one installation, one block at a time."""

    def __init__(self, program, installation, port):
        self.seconds_per_step = []
        self._folder = tempfile.TemporaryDirectory()
        context = multiprocessing.get_context("spawn")
        self._pipe, child_end = context.Pipe()
        arguments = (program, installation, port, self._folder.name, child_end)
        self._process = context.Process(target=run_worker, args=arguments)
        self._process.start()
        child_end.close()

    def time_block(self):
        self._pipe.send(True)
        self.seconds_per_step.append(self._pipe.recv())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self._process.is_alive():
            self._pipe.send(False)
        self._process.join()
        self._folder.cleanup()


def measure(program, old_installation, new_installation):
    """Returns the seconds per step in each block, for the old and for the new installation."""
    with (
        WorkerProcess(program, old_installation, FIRST_PORT) as old,
        WorkerProcess(program, new_installation, FIRST_PORT + 2) as new,
    ):
        order = [old, new]
        for _ in range(WARMUP_BLOCKS + BLOCKS):
            for worker in order:
                worker.time_block()
            order.reverse()
    return old.seconds_per_step[WARMUP_BLOCKS:], new.seconds_per_step[WARMUP_BLOCKS:]


def installation_folder(text):
    folder = Path(text).resolve()
    if not (folder / "dpwa" / "__init__.py").is_file():
        raise argparse.ArgumentTypeError(f"{folder} does not contain the dpwa package")
    return folder


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("old", type=installation_folder)
    parser.add_argument("new", type=installation_folder)
    args = parser.parse_args()

    results = {name: measure(program, args.old, args.new) for name, program in PROGRAMS.items()}
    print(f"{'Median':<10}{'old, µs':>10}{'new, µs':>10}{'new / old':>12}")
    for name, (old, new) in results.items():
        old_us = 1e6 * statistics.median(old)
        new_us = 1e6 * statistics.median(new)
        ratio = statistics.median(after / before for before, after in zip(old, new))
        print(f"{name:<10}{old_us:10.1f}{new_us:10.1f}{ratio:12.2f}")


if __name__ == "__main__":
    main()
