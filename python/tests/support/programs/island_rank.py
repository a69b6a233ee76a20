"""The program of one rank in the tests of islands.

It runs a small training in one of four frameworks, with DDP or FSDP2.

The ranks meet through files, so that it also runs as a script under torchrun. It then gets its
settings as JSON.
"""

from tests.support import devices

# isort: split
import json
import os
import pickle
import signal
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import torch
import torch.distributed as dist
from torch import nn
from torch.utils.data import DataLoader, DistributedSampler

import dpwa
from dpwa._process.identity import current_training, rank_in_island

SAMPLES = 481
EPOCHS = 2
BATCH = 4
RATE = 0.02


@dataclass
class Island:
    """The program of one worker."""

    ranks: int  #: 0 for an ordinary worker, without a process group
    is_sharded: bool = False
    framework: str = "loop"
    workers: int = 2
    together: int = 10  #: the number of batches that the workers take in lockstep
    #: before each step, which leaves gathered copies of the shards in the model
    evaluates: bool = False
    nan_at: int = 0  #: the batch after which the last rank gets a NaN
    save_at: int = 0  #: the step after which the main process writes a checkpoint, and all die
    has_nan_at_save: bool = False  #: whether a NaN appears just before a framework's checkpoint
    resumes: bool = False
    #: the batch before which the last rank of w1 dies, and the others wait for its return
    kill_at: int = 0


def wait_for(pattern, count=1):
    while len(list(Path().glob(pattern))) < count:
        time.sleep(0.005)


def whole(tensor):
    return (tensor.full_tensor() if hasattr(tensor, "full_tensor") else tensor).detach().cpu()


class Net(nn.Module):
    """No number of ranks divides its rows evenly, and one rank has nothing of its head.

    It notes the samples that it trains on.
    """

    def __init__(self, island):
        super().__init__()
        torch.manual_seed(1)
        self.body = nn.Sequential(nn.Linear(4, 7), nn.Tanh())
        self.head = nn.Linear(7, 1)
        self.body[0].bias.requires_grad_(False)
        self.island = island
        self.name = os.environ["DPWA_NAME"]
        self.batches = 0
        self.notes = {}
        self.is_restarted = os.environ.get("DPWA_RESTART_COUNT", "0") != "0"

    def forward(self, number, labels=None):
        if self.training and torch.is_grad_enabled():
            self._before_batch(number.tolist())
        inputs = (number[:, None] * torch.arange(1.0, 5, device=number.device)).sin()
        return {
            "loss": (self.head(self.body(inputs)) - inputs.sum(1, keepdim=True)).square().mean()
        }

    def _before_batch(self, numbers):
        self.batches += 1
        island = self.island
        rank = rank_in_island()
        if self.batches == 1:
            self.notes.update(
                first_progress=current_training().position.progress, random=torch.rand(()).item()
            )
        if self.is_restarted:
            Path("restarted").touch()
        elif self.batches <= island.together:
            Path(f"met-{self.batches}-{self.name}").touch()
            wait_for(f"met-{self.batches}-*", island.workers)
        elif self.batches == island.kill_at and (self.name, rank) == ("w1", island.ranks - 1):
            os.kill(os.getpid(), signal.SIGKILL)
        elif self.batches == 4 * island.kill_at and self.name != "w1":
            Path("ahead").touch()
            wait_for("restarted")
        if island.save_at and self.batches > island.save_at:
            wait_for("saved")
            os._exit(0)
        with open(f"samples-{self.name}-{rank}", "a") as file:
            print(*numbers, file=file)


def train(island):
    """Trains, and writes a report."""
    dpwa.init()
    if island.ranks:
        # NCCL needs a GPU for each rank.
        dist.init_process_group(
            "nccl"
            if devices.DEVICE == "cuda" and island.ranks <= torch.cuda.device_count()
            else "gloo"
        )
    if devices.DEVICE == "cuda":
        torch.cuda.set_device(rank_in_island() % torch.cuda.device_count())
    net = Net(island)
    data = [{"number": number} for number in range(SAMPLES)]
    if net.is_restarted:
        wait_for("ahead")
    training = globals()[f"_with_{island.framework}"](net, data, island)
    report = dict(
        net.notes,
        weights=[whole(one).tolist() for one in net.parameters()],
        summary=training.summary,
        is_main=training.is_main,
        is_main_worker=training.is_main_worker,
        state=training.core.resumption.state(),
        steps=training.steps_taken,
    )
    devices.assert_no_races()
    Path(f"report-{net.name}-{rank_in_island()}").write_bytes(pickle.dumps(report))
    training.close()
    if dist.is_initialized():
        dist.destroy_process_group()


def _shard(net, mesh=None):
    from torch.distributed.fsdp import fully_shard

    mesh = mesh or dist.device_mesh.init_device_mesh(devices.DEVICE, (dist.get_world_size(),))
    fully_shard(net.body, mesh=mesh)
    return fully_shard(net, mesh=mesh)


def _before_checkpoint(net):
    if net.island.has_nan_at_save:
        net.head.weight.data.fill_(torch.nan)


def _note_checkpoint(training):
    if training.is_main:  # two ranks would race for the temporary file
        Path("saved.tmp").write_text(str(training.progress))
        Path("saved.tmp").replace("saved")


@torch.no_grad()
def _evaluate(model):
    return model(torch.arange(64, device=devices.DEVICE))["loss"].item()


def _with_loop(net, data, island):
    import torch.distributed.checkpoint as dcp
    from torch.distributed.algorithms._checkpoint.checkpoint_wrapper import checkpoint_wrapper
    from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict

    model = net.to(devices.DEVICE)
    if island.is_sharded:
        net.body = checkpoint_wrapper(net.body)
        _shard(net)
    elif island.ranks:
        model = nn.parallel.DistributedDataParallel(net)
    average = _Average(net)
    optimizer = torch.optim.SGD(net.parameters(), RATE, momentum=0.5)
    sampler = DistributedSampler(data) if island.ranks else None
    loader = dpwa.join(
        model,
        optimizer,
        DataLoader(data, BATCH, shuffle=sampler is None, sampler=sampler),
        EPOCHS,
        ema=average,
    )
    training = loader.training

    def state():
        return dict(zip(("model", "optimizer"), get_state_dict(model, optimizer)))

    if island.resumes:
        dcp.load(loaded := state(), checkpoint_id="checkpoint")
        set_state_dict(
            model, optimizer, model_state_dict=loaded["model"], optim_state_dict=loaded["optimizer"]
        )
    optimizer.register_step_pre_hook(
        lambda *_: net.notes.update(
            factor=optimizer.param_groups[0]["lr"] / RATE / training.core.rates._scale.learning_rate
            or net.notes["factor"]
        )
    )
    net.notes["initial_loss"] = _evaluate(model)
    training.begin()
    net.notes["first_loss"] = _evaluate(model)
    for _ in range(training.epoch, EPOCHS):
        for batch in loader:
            training.loss = model(batch["number"].to(devices.DEVICE))["loss"]
            training.loss.backward()
            if net.batches == island.together:
                net.notes["early_loss"] = training.loss.item()
            if net.batches == island.nan_at and dist.get_rank() == island.ranks - 1:
                net.body[0].weight.grad.to_local().fill_(torch.nan)
            if island.evaluates:
                _evaluate(model)
            average.update()
            optimizer.step()
            optimizer.zero_grad()
            net.notes["is_asynchronous"] = (
                net.notes.get("is_asynchronous") or training.worker.core._async_staging.is_active
            )
            if training.is_main:
                optimizer.state_dict()  # the other ranks need not take part
            if training.is_main_worker and training.steps_taken == island.save_at:
                dcp.save(state(), checkpoint_id="checkpoint")
                _note_checkpoint(training)
    result = loader.finish()
    net.notes.update(
        last_loss=_evaluate(model), average=[whole(one).tolist() for one in average.shadow_params]
    )
    if island.is_sharded:
        net.reshard()

    def write(path):
        weights = [whole(one) for one in net.parameters()]
        if training.is_main:
            torch.save(weights, path)

    net.notes["path"] = result.save("out/final.pt", write, all_ranks=island.is_sharded)
    return training


class _Average:
    """A moving average of the weights, which is sharded as they are."""

    def __init__(self, net):
        self._parameters = [one for one in net.parameters() if one.requires_grad]
        self.shadow_params = [one.detach().clone() for one in self._parameters]

    def update(self):
        for shadow, parameter in zip(self.shadow_params, self._parameters):
            shadow.lerp_(parameter.detach(), 0.1)


def _with_accelerate(net, data, island):
    from accelerate import Accelerator

    accelerator = Accelerator(cpu=devices.DEVICE == "cpu")
    optimizer = torch.optim.SGD(net.parameters(), RATE)
    loader = DataLoader(data, BATCH, shuffle=True)
    scheduler = torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, EPOCHS * len(loader))
    model, optimizer, loader, scheduler = accelerator.prepare(net, optimizer, loader, scheduler)
    loader = dpwa.join(model, optimizer, loader, EPOCHS, scheduler=scheduler)
    for _ in range(EPOCHS):
        for batch in loader:
            net.notes["last_rate"] = (
                net.notes.get("last_rate")
                if loader.training.done
                else scheduler.get_last_lr()[0] / RATE
            )
            accelerator.backward(model(**batch)["loss"])
            optimizer.step()
            scheduler.step()
            optimizer.zero_grad()
    loader.finish().save(
        "out/final.pt", lambda path: accelerator.save(list(net.parameters()), path)
    )
    return loader.training


def _with_trainer(net, data, island):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    from dpwa.transformers import prepare_trainer

    class Checkpoint(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            if island.save_at == trainer.dpwa.steps_taken:
                _before_checkpoint(net)
                control.should_save = True

        def on_save(self, args, state, control, **_):
            if island.save_at:
                _note_checkpoint(trainer.dpwa)

    if devices.DEVICE == "cpu":
        # With several processes it is "cpu:0", to which the Trainer cannot load.
        os.environ["ACCELERATE_TORCH_DEVICE"] = "cpu"
    state_type = "SHARDED_STATE_DICT" if island.save_at or island.resumes else "FULL_STATE_DICT"
    sharding = (
        dict(fsdp=True, fsdp_config={"version": 2, "state_dict_type": state_type})
        if island.is_sharded
        else {}
    )
    args = TrainingArguments(
        "out",
        use_cpu=devices.DEVICE == "cpu",
        ddp_backend=str(dist.get_backend()) if island.ranks else None,
        learning_rate=RATE,
        num_train_epochs=EPOCHS,
        per_device_train_batch_size=BATCH,
        save_steps=10**6,
        **sharding,
    )
    trainer = prepare_trainer(Trainer(net, args, train_dataset=data, callbacks=[Checkpoint()]))
    trainer.train(resume_from_checkpoint=island.resumes)
    if island.is_sharded:
        trainer.accelerator.state.fsdp_plugin.set_state_dict_type("FULL_STATE_DICT")
    trainer.save_model()
    return trainer.dpwa


def _with_lightning(net, data, island):
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint
    from lightning.pytorch.strategies import ModelParallelStrategy

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def prepare_data(self):
            Path(f"prepared-{net.name}-{rank_in_island()}").touch()

        def configure_model(self):
            if island.is_sharded:
                _shard(net, self.device_mesh["data_parallel"])

        def training_step(self, batch):
            return self.net(**batch)["loss"]

        def on_train_batch_end(self, *_):
            if island.save_at == strategy.training.steps_taken:
                _before_checkpoint(net)
                self.trainer.save_checkpoint("saved.ckpt")
                _note_checkpoint(strategy.training)

        def configure_optimizers(self):
            return torch.optim.AdamW([one for one in self.parameters() if one.requires_grad], RATE)

    strategy = DpwaStrategy(ModelParallelStrategy(island.ranks, 1) if island.is_sharded else None)
    trainer = L.Trainer(
        strategy=strategy,
        accelerator=devices.DEVICE,
        devices=max(1, island.ranks),
        max_epochs=EPOCHS,
        logger=False,
        enable_progress_bar=False,
        enable_model_summary=False,
        callbacks=ModelCheckpoint("out", every_n_train_steps=10**6, save_last=True, save_top_k=0),
    )
    trainer.fit(
        Module(),
        DataLoader(data, BATCH, shuffle=True),
        ckpt_path="saved.ckpt" if island.resumes else None,
    )
    return strategy.training


if __name__ == "__main__":
    train(Island(**json.loads(sys.argv[1])))
