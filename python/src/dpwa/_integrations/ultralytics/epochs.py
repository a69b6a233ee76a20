"""Keeps YOLO's epochs at those of the run."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

import torch
from torch.utils.data import DataLoader
from ultralytics.engine.trainer import BaseTrainer
from ultralytics.utils.torch_utils import unwrap_model

from ...loop import Loader
from ..session import Session
from . import internals
from .arguments import refuse


def plain_loader(loader: DataLoader) -> DataLoader:
    """Returns a loader like YOLO's, which cannot be sharded because it keeps its iterator."""
    if not isinstance(loader, DataLoader) or loader.batch_size is None:
        refuse(
            f"Cannot shard this trainer's {type(loader).__name__} among the workers. Let "
            "get_dataloader() return a DataLoader with a batch_size. It may have any sampler."
        )
    return DataLoader(
        loader.dataset,
        loader.batch_size,
        sampler=loader.sampler,
        num_workers=loader.num_workers,
        collate_fn=loader.collate_fn,
        pin_memory=loader.pin_memory,
        drop_last=loader.drop_last,
        worker_init_fn=loader.worker_init_fn,
        prefetch_factor=loader.prefetch_factor,
    )


class EpochLoader:
    """Takes the place of YOLO's training loader, and forwards its attributes to Dpwa's.

    Trick: YOLO counts its epochs in a local variable, by which it steps the scheduler and ends the
    mosaic. So a worker that has fallen behind goes through the epochs that it skips, without a
    batch.
    """

    def __init__(self, trainer: BaseTrainer, session: Session) -> None:
        self._loader = Loader(session.training)
        self._trainer = trainer
        self._session = session
        #: Whether the run has gone beyond the trainer's epoch without this worker.
        self._is_behind = False

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 (any attribute of a loader)
        return getattr(vars(self).get("_loader"), name)

    def __len__(self) -> int:
        return len(self._loader)

    def __iter__(self) -> Iterator[Any]:
        trainer = self._trainer
        training = self._loader.training
        self._is_behind = training.done or trainer.epoch < training.epoch
        if self._is_behind:
            trainer.tloss = torch.full_like(trainer.loss_items, math.nan)
        else:
            yield from self._loader

        self._session.stand_by()
        if training.summary is not None:
            self._is_behind = True
            trainer.stop |= training.summary.outcome != "completed"

    @property
    def skips_epoch(self) -> bool:
        """Whether there is nothing to validate and save. The last epoch is never skipped."""
        trainer = self._trainer
        is_last = trainer.stop or trainer.epoch + 1 >= trainer.epochs
        return self._is_behind and not is_last


def close_mosaic_if_past(trainer: BaseTrainer, epoch: int) -> None:
    """YOLO's loop ends the mosaic only in one certain epoch, which a new dataset has missed."""
    if 0 <= trainer.epochs - trainer.args.close_mosaic < epoch:
        internals.close_mosaic(trainer)


def start_at(trainer: BaseTrainer, epoch: int) -> None:
    """Gives a trainer, before its loop, the state in which one process starts an epoch."""
    trainer.start_epoch = epoch
    trainer.scheduler.last_epoch = epoch - 1
    close_mosaic_if_past(trainer, epoch)

    # The loss of an end-to-end model shifts from one head to the other in each epoch.
    model = unwrap_model(trainer.model)
    if getattr(model, "criterion", None) is None:
        model.criterion = model.init_criterion()
    for _ in range(getattr(model.criterion, "updates", epoch), epoch):
        model.criterion.update()

    # The run has no average of frozen layers, but a peer's callback may have unfrozen them.
    with torch.no_grad():
        for weight, average in zip(model.parameters(), trainer.ema.ema.parameters()):
            if not weight.requires_grad:
                average.copy_(weight)

    # A worker that joins at the very end validates without having trained on a batch.
    trainer.loss = torch.zeros((), device=trainer.device)
    trainer.loss_items = torch.zeros(len(trainer.loss_names), device=trainer.device)
