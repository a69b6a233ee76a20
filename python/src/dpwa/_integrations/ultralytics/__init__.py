"""Turns the trainer of an unchanged Ultralytics YOLO program into a worker.

YOLO keeps its own loop, and behaves as if it trained alone. ``worker`` overrides some methods of
its trainer, and gives it the loader of :func:`dpwa.join`. One ``train()`` goes like this:

1. ``arguments`` refuses what cannot work, before YOLO has created a folder.
2. After the callbacks of ``on_train_start``, the worker joins the run, and starts at its epoch.
3. YOLO computes its warm-up, accumulation and moving average from its own count of batches, which
   covers only this worker's share. ``steps`` computes them from the position of the run instead.
4. After each epoch, every worker validates and saves, so any of them can take over with a best.pt
   and a results.csv. Only the main process does so in the run folder; see ``folder``. ``callbacks``
   keeps the others from logging and uploading.
5. The last step performs the final merge. The saver then ends the training as one process does.

Ultralytics is under the AGPL. This package contains none of its code, and is imported only by
programs that use it.
"""

from __future__ import annotations

from ultralytics.engine.trainer import BaseTrainer

from ..overrides import Overrides
from .worker import YoloWorker


def prepare_unchanged_trainer(trainer: BaseTrainer) -> None:
    """Makes a trainer a worker. Call it before its constructor, which creates the run folder."""
    Overrides(trainer, YoloWorker(trainer).overrides(), reentrant=set()).install()
