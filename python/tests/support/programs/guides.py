"""The Python blocks of the guides that are in no example.

test_examples.py runs this program in an empty folder.

test_code_blocks.py checks that each line of a guide's block is a line of a
program that is run.
"""

# ruff: noqa: B007
import collections
import copy
import glob
import importlib.util
import math
import os
import signal
import sys
from unittest import mock

import torch
from torch import nn
from torch.utils.data import DataLoader, DistributedSampler, TensorDataset

import dpwa

EPOCHS = 2
dataset = TensorDataset(torch.linspace(-1, 1, 512).view(-1, 2))


def create():
    model = nn.Linear(2, 1)
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
    loader = DataLoader(dataset, batch_size=8, shuffle=True)
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, EPOCHS * len(loader))
    return model, optimizer, loader, scheduler


def compute_loss(model, batch):
    return model(batch[0]).square().mean()


def train_step(model, optimizer, batch):
    optimizer.zero_grad()
    compute_loss(model, batch).backward()
    optimizer.step()


def train_epoch(model, optimizer, scheduler, loader):
    for batch in loader:
        train_step(model, optimizer, batch)
        scheduler.step()


def plain_loop():
    model, optimizer, loader, scheduler = create()
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler)
    for epoch in range(loader.training.epoch, EPOCHS):
        for batch in loader:
            optimizer.zero_grad()
            loss = compute_loss(model, batch)
            loss.backward()
            optimizer.step()
            scheduler.step()
    result = loader.finish()
    result.save("model.pt", lambda path: torch.save(model.state_dict(), path))
    assert result.summary.outcome == "completed"


def one_curve():
    model, optimizer, loader, _ = create()
    loader = dpwa.join(model, optimizer, loader, steps=30)
    writer = mock.Mock()
    training = loader.training
    logged = training.metrics
    for batch in loader:
        optimizer.zero_grad()
        loss = compute_loss(model, batch)
        training.loss = loss
        loss.backward()
        optimizer.step()
        if step := training.every(10):
            if training.is_main:
                writer.add_scalar("loss", training.metrics.loss_since(logged), step)
            logged = training.metrics
    points = [(call.args[1] > 0, call.args[2]) for call in writer.add_scalar.call_args_list]
    assert points == [(True, 10), (True, 20), (True, 30)]


def accumulation_and_mixed_precision(device="cpu"):
    model, optimizer, loader, _ = create()
    scaler = torch.amp.GradScaler(device, init_scale=2)
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, accumulation=4, ddp_ranks=4)
    batches = 0
    for epoch in range(loader.training.epoch, EPOCHS):
        for batch in loader:
            with torch.autocast(device, dtype=torch.float16):
                loss = compute_loss(model, batch) / 4
            scaler.scale(loss).backward()
            batches += 1
            if batches % 4 == 0:
                loader.training.loss = 4 * loss
                scaler.step(optimizer)
                scaler.update()
                optimizer.zero_grad()
    assert loader.finish().summary.outcome == "completed"


def divided_batch():
    model, *_ = create()
    d = 4
    max_norm = 1.0
    squares = collections.deque(maxlen=d)

    def clip_whole_batch():
        norm = nn.utils.get_total_norm([p.grad for p in model.parameters() if p.grad is not None])
        squares.append(norm.square().nan_to_num(math.nan, posinf=math.nan))
        whole_norm = (torch.stack(list(squares)).nanmean() / d).sqrt()
        nn.utils.clip_grads_with_norm_(model.parameters(), max_norm, whole_norm)

    for gradient in math.inf, 0.0, 0.0, 0.0, 8.0:
        model.bias.grad = torch.tensor([gradient])
        clip_whole_batch()
    # The mean of the last four has the norm 2.
    assert math.isclose(model.bias.grad.item(), 4, rel_tol=1e-4)


def early_stopping():
    model, optimizer, loader, scheduler = create()
    target_loss = math.inf
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler)
    for epoch in range(loader.training.epoch, EPOCHS):
        train_epoch(model, optimizer, scheduler, loader)
        if evaluate(model) < target_loss:
            loader.stop("reached the target loss")
            break
    result = loader.finish()
    assert result.summary.stop_reason == "reached the target loss"


def evaluate(model):
    return compute_loss(model, dataset[:]).item()


def without_a_loader():
    model, optimizer, _, _ = create()

    def get_batch(rank, world_size):
        return (torch.randn(8, 2),)

    def cosine(progress):
        return 0.5 * (1 + math.cos(math.pi * progress))

    with dpwa.Training(model, optimizer, steps=1000, scheduler=cosine) as training:
        while not training.done:
            batch = get_batch(training.rank, training.world_size)
            train_step(model, optimizer, batch)
    assert optimizer.param_groups[0]["lr"] < 1e-4


def checkpoints():
    model, optimizer, loader, scheduler = create()
    parts = {"model": model, "optimizer": optimizer, "scheduler": scheduler}

    def save_checkpoint():
        temporary = f"checkpoint.{loader.training.rank}.tmp"
        torch.save({name: part.state_dict() for name, part in parts.items()}, temporary)
        os.replace(temporary, "checkpoint.pt")  # a crash cannot leave a partial checkpoint

    if os.path.exists("checkpoint.pt"):
        for name, state in torch.load("checkpoint.pt", map_location="cpu").items():
            parts[name].load_state_dict(state)

    signal.signal(signal.SIGTERM, lambda *_: None)  # keeps the process alive
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler)
    is_new = loader.training.progress == 0
    for epoch in range(loader.training.epoch, EPOCHS):
        for batch in loader:
            train_step(model, optimizer, batch)
            scheduler.step()
            if is_new and loader.training.steps_taken == 10:
                signal.raise_signal(signal.SIGTERM)
            if loader.training.is_terminated:
                save_checkpoint()
                loader.training.close()  # leaves the run; the other workers continue
                sys.exit(143)
        if loader.training.is_main:
            save_checkpoint()
    assert loader.finish().summary.outcome == "completed"


def preemption_and_resume():
    try:
        checkpoints()
    except SystemExit:
        checkpoints()
    else:
        raise AssertionError("SIGTERM did not end the loop.")


def best_model():
    model, optimizer, loader, scheduler = create()
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler)

    def save_if_best(loss):
        best = math.inf
        if os.path.exists("best.pt"):
            best = torch.load("best.pt", map_location="cpu")["loss"]
        if loss < best:
            temporary = f"best.{loader.training.rank}.tmp"
            torch.save({"model": model.state_dict(), "loss": loss}, temporary)
            os.replace(temporary, "best.pt")

    for epoch in range(loader.training.epoch, EPOCHS):
        train_epoch(model, optimizer, scheduler, loader)
        if loader.training.is_main:
            save_if_best(evaluate(model))
    loader.finish()
    save_if_best(1e6)
    assert torch.load("best.pt")["loss"] <= evaluate(model)


def adapter_checkpoint():
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    model, optimizer, _, _ = create()
    with DpwaPyTorchAdapter(model, optimizer=optimizer) as worker:
        parts = {"model": model, "optimizer": optimizer, "dpwa": worker}
        for indices in worker.batches(len(dataset), 32, epochs=2):
            loss = compute_loss(model, dataset[indices])
            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
            worker.step(loss)
        result = worker.final_merge()
        result.save("model.pt", lambda path: torch.save(model.state_dict(), path))
        checkpoint = copy.deepcopy({name: part.state_dict() for name, part in parts.items()})
        for name, state in checkpoint.items():
            parts[name].load_state_dict(state)


def original_library():
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    net, optimizer, batches, _ = create()
    name = None
    config_file = None
    loss = 0.0

    def train(batch):
        train_step(net, optimizer, batch)
        return evaluate(net)

    conn = DpwaPyTorchAdapter(net, name, config_file)
    for batch in batches:
        conn.update_send(loss)
        loss = train(batch)
        conn.update_wait(loss)
    conn.close()


def safetensors_file():
    import safetensors.torch
    from safetensors.torch import load_file

    model = nn.Linear(2, 1)
    safetensors.torch.save_file(
        {**model.state_dict(), "dpwa.sha256": torch.zeros(32, dtype=torch.uint8)}, "w1.safetensors"
    )
    tensors = load_file("w1.safetensors")
    model.load_state_dict({k: v for k, v in tensors.items() if not k.startswith("dpwa.")})


def island():
    import torch.distributed.checkpoint as dcp
    from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
    from torch.distributed.fsdp import fully_shard

    model = nn.Linear(2, 1)
    model = fully_shard(model)  # or DistributedDataParallel(model)
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
    loader = DataLoader(dataset, batch_size=32, sampler=DistributedSampler(dataset))
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, EPOCHS * len(loader))
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler)

    def state():
        weights, moments = get_state_dict(model, optimizer)
        return {"model": weights, "optimizer": moments, "scheduler": scheduler}

    if found := sorted(glob.glob("checkpoint-*/.metadata")):
        loaded = state()
        dcp.load(loaded, checkpoint_id=os.path.dirname(found[-1]))
        set_state_dict(
            model, optimizer, model_state_dict=loaded["model"], optim_state_dict=loaded["optimizer"]
        )
        assert loader.training.epoch == 1

    for epoch in range(loader.training.epoch, EPOCHS):
        train_epoch(model, optimizer, scheduler, loader)
        if loader.training.is_main_worker:
            dcp.save(state(), checkpoint_id=f"checkpoint-{epoch:04}")
        if not found:
            return loader.training.close()

    result = loader.finish()
    result.save("final", lambda path: dcp.save(state(), checkpoint_id=path), all_ranks=True)
    assert os.path.exists("final/.metadata")


def with_fabric():
    import lightning as L

    model, optimizer, loader, _ = create()
    dpwa.init()
    fabric = L.Fabric(devices=1)
    model, optimizer = fabric.setup(model, optimizer)
    loader = dpwa.join(model, optimizer, fabric.setup_dataloaders(loader), epochs=EPOCHS)
    for _ in range(loader.training.epoch, EPOCHS):
        for batch in loader:
            optimizer.zero_grad()
            fabric.backward(compute_loss(model, batch))
            optimizer.step()

    loader.finish()
    fabric.save("final.ckpt", {"model": model})
    assert os.path.exists("final.ckpt")


if __name__ == "__main__":
    for guide in (
        plain_loop,
        one_curve,
        accumulation_and_mixed_precision,
        divided_batch,
        early_stopping,
        without_a_loader,
        preemption_and_resume,
        best_model,
        adapter_checkpoint,
        original_library,
        safetensors_file,
    ):
        guide()
    if importlib.util.find_spec("lightning"):
        with_fabric()
    torch.distributed.init_process_group(
        "gloo", store=torch.distributed.HashStore(), rank=0, world_size=1
    )
    dpwa.init(island=True)
    island()
    island()  # resumes
    torch.distributed.destroy_process_group()
