"""Workers in processes of their own, and one small training in four frameworks, which notes each sample that it trains on."""
import contextlib
import multiprocessing
import os
import signal
import sys
import traceback
from dataclasses import dataclass
from pathlib import Path

import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa

RATE, TIMEOUT = 0.01, 300

# The test's own process has the engine's threads, so it cannot fork. The server imports the frameworks only once.
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload([__name__, "torch._dynamo", "dpwa.transformers", "dpwa.lightning"])


@dataclass
class Settings:
    """The program of one worker."""

    framework: str = "loop"
    samples: range = range(960)
    epochs: int = 2
    batch: int = 8
    accumulation: int = 1
    loader_workers: int = 0
    seed: int = 0
    divide_data: bool = True
    starts_alone: bool = False  #: False if all workers take their first batch together
    save_at: int = 0  #: the step after which it writes a checkpoint
    resume_from: str = ""
    stop_at: int = 0  #: the step after which it stops early
    #: an event, and the batch before which it happens: "kill", "terminate", "suspend", or "meet" for a barrier of all workers
    events: tuple = ()


class Team:
    """Workers w1, w2, … in one folder."""

    def __init__(self, test, folder, config, workers):
        self._test, self._folder, self._config, self.processes, self._pipes = test, folder, config, {}, {}
        self.barrier, self.event = PROCESSES.Barrier(workers), PROCESSES.Event()

    def start(self, rank, function, *arguments):
        self._pipes[rank], pipe = PROCESSES.Pipe(duplex=False)
        shared = rank, self._folder, self._config, self.barrier, self.event
        self.processes[rank] = PROCESSES.Process(target=_work, args=(pipe, *shared, function, arguments))
        self.processes[rank].start()
        pipe.close()
        self._test.addCleanup(self.processes[rank].kill)

    def result(self, rank):
        """Returns the result of a worker's function; None if the worker was killed."""
        self._test.assertTrue(self._pipes[rank].poll(TIMEOUT), f"w{rank + 1} has not ended")
        try:
            result, error = self._pipes[rank].recv()
        except EOFError:
            return None
        self._test.assertIsNone(error, error)
        return result

    def run(self, function, *arguments_by_rank):
        for rank, argument in enumerate(arguments_by_rank):
            self.start(rank, function, argument)
        results = [self.result(rank) for rank in range(len(arguments_by_rank))]
        for process in self.processes.values():
            process.join(TIMEOUT)
        return results


@dataclass
class Me:
    rank: int
    barrier: object
    event: object


def _work(pipe, rank, folder, config, barrier, event, function, arguments):
    os.chdir(folder)
    os.environ.update(DPWA_NAME=f"w{rank + 1}", DPWA_CONFIG=str(config))
    torch.set_num_threads(1)
    with open(f"output{rank}", "w") as output:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(output.fileno(), stream.fileno())
    try:
        pipe.send((function(Me(rank, barrier, event), *arguments), None))
    except Exception:
        pipe.send((None, traceback.format_exc() + Path(f"output{rank}").read_text()))


class Net(nn.Module):
    """Appends the numbers of its training samples to a file, so that those of a killed worker are known too."""

    def __init__(self, me, settings):
        super().__init__()
        torch.manual_seed(1)
        self.layer, self.me, self.settings, self.batches = nn.Linear(4, 1), me, settings, 0

    def forward(self, number, labels=None):
        if self.training and torch.is_grad_enabled():
            self._before_batch(number.tolist())
        inputs = (number[:, None] * torch.arange(1.0, 5)).sin()
        return {"loss": (self.layer(inputs) - inputs.sum(1, keepdim=True)).square().mean()}

    def _before_batch(self, numbers):
        self.batches += 1
        if self.batches == 1 and not self.settings.starts_alone:
            self.me.barrier.wait(TIMEOUT)
        for event in (event for event, batch in self.settings.events if batch == self.batches):
            if event == "meet":
                self.me.barrier.wait(TIMEOUT)
            else:
                os.kill(os.getpid(), {"kill": signal.SIGKILL, "terminate": signal.SIGTERM, "suspend": signal.SIGSTOP}[event])
        with open(f"samples{self.me.rank}", "a") as file:
            print(*numbers, file=file)


def train(me, settings):
    """Returns the summary, the final weights, and the last learning rate as a part of the first."""
    dpwa.init()
    net, data = Net(me, settings), [{"number": number} for number in settings.samples]
    training, optimizer = globals()[f"_with_{settings.framework}"](net, data, settings)
    return training.finish().summary, net.layer.weight.tolist(), optimizer.param_groups[0]["lr"] / RATE


def _loader(data, settings):
    return DataLoader(data, settings.batch, shuffle=True, num_workers=settings.loader_workers,
                      multiprocessing_context="fork" if settings.loader_workers else None)


def _with_trainer(net, data, settings):
    from transformers import Trainer, TrainerCallback, TrainingArguments
    from dpwa.transformers import prepare_trainer

    class Events(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            control.should_save = state.global_step == settings.save_at
            control.should_training_stop |= state.global_step == settings.stop_at or bool(signals)

    signals = []
    signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
    multiprocessing.set_start_method("fork", force=True)
    args = TrainingArguments("out", use_cpu=True, disable_tqdm=True, save_strategy="no", optim="sgd", learning_rate=RATE, seed=settings.seed,
                             num_train_epochs=settings.epochs, per_device_train_batch_size=settings.batch,
                             gradient_accumulation_steps=settings.accumulation, dataloader_num_workers=settings.loader_workers)
    trainer = prepare_trainer(Trainer(net, args, train_dataset=data, callbacks=[Events()]), divide_data=settings.divide_data)
    trainer.train(next(map(str, Path().glob(f"out/**/checkpoint-{settings.resume_from}")), None))
    trainer.save_model("final")
    return trainer.dpwa, trainer.optimizer


def _with_lightning(net, data, settings):
    import lightning as L
    from lightning.pytorch.utilities.exceptions import SIGTERMException
    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            return self.net(**batch)["loss"]

        def on_train_batch_end(self, *_):
            if 0 < settings.save_at == self.global_step:
                self.trainer.save_checkpoint(f"{settings.save_at}.ckpt")
            self.trainer.should_stop |= 0 < settings.stop_at == self.global_step

        def configure_optimizers(self):
            optimizer = torch.optim.SGD(self.parameters(), RATE)
            scheduler = torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, self.trainer.estimated_stepping_batches)
            return {"optimizer": optimizer, "lr_scheduler": {"scheduler": scheduler, "interval": "step"}}

    strategy = DpwaStrategy(divide_data=settings.divide_data, seed=settings.seed)
    trainer = L.Trainer(strategy=strategy, accelerator="cpu", max_epochs=settings.epochs, accumulate_grad_batches=settings.accumulation,
                        logger=False, enable_progress_bar=False, enable_model_summary=False, enable_checkpointing=False)
    try:
        trainer.fit(Module(), _loader(data, settings), ckpt_path=f"{settings.resume_from}.ckpt" if settings.resume_from else None)
    except SIGTERMException:
        sys.exit()
    trainer.save_checkpoint("final")
    return strategy.training, trainer.optimizers[0]


def _with_accelerate(net, data, settings):
    from accelerate import Accelerator

    return _with_loop(net, data, settings, Accelerator(cpu=True, gradient_accumulation_steps=settings.accumulation))


def _with_loop(net, data, settings, accelerator=None):
    loader, optimizer, signals = _loader(data, settings), torch.optim.SGD(net.parameters(), RATE), []
    scheduler = torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, settings.epochs * -(-len(loader) // settings.accumulation))
    signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
    if accelerator:
        net, optimizer, loader, scheduler = accelerator.prepare(net, optimizer, loader, scheduler)
    loader = dpwa.join(net, optimizer, loader, settings.epochs, scheduler=scheduler, accumulation=settings.accumulation,
                       divide_data=settings.divide_data, seed=settings.seed)
    parts, first = (net, optimizer, scheduler), 0
    if settings.resume_from:
        first, *states = torch.load(f"{settings.resume_from}.pt")
        for part, state in zip(parts, states):
            part.load_state_dict(state)
    for count, (epoch, batch) in enumerate(((epoch, batch) for epoch in range(first, settings.epochs) for batch in loader), 1):
        with accelerator.accumulate(net) if accelerator else contextlib.nullcontext():
            net(**batch)["loss"].backward()
            if accelerator or count % settings.accumulation == 0:
                optimizer.step()
                scheduler.step()
                optimizer.zero_grad()
        if 0 < settings.save_at == loader.training.steps_taken:
            torch.save([epoch, *(part.state_dict() for part in parts)], f"{settings.save_at}.pt")
        if 0 < settings.stop_at == loader.training.steps_taken:
            loader.stop("its loop stopped early")
        if signals or loader.training.done:
            break
    loader.finish().save("final", lambda path: torch.save(net.state_dict(), path))
    return loader.training, optimizer
