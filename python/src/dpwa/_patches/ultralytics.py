"""Keeps YOLO on the worker's GPU, and stops a trainer that has not joined the run."""

from __future__ import annotations

import os
import re
from types import ModuleType
from typing import Any, Callable

from .joining import require_joined
from .members import wrap

# Matches 0, "cuda:0", "0,1" and [0, 1], but not "cpu" or "mps".
GPU_INDICES = re.compile(r"(cuda:?|[-\d,\[\]() '])+", re.IGNORECASE)

REMEDY = (
    "YOLO joins only below dpwa run, in a program that imports none of Dpwa's adapters: "
    "dpwa run --join TOKEN yolo train ..."
)


def patch_devices(module: ModuleType) -> None:
    wrap(module, "select_device", _select_device)


def _select_device(
    select: Callable[..., object], device: object = "", *args: Any, **kwargs: Any
) -> object:
    """Replaces GPU indices such as ``device=0`` if the launcher has given this worker one GPU.

    YOLO writes them to ``CUDA_VISIBLE_DEVICES``, which would put all workers on the same GPU.
    """
    assigned = os.environ.get("CUDA_VISIBLE_DEVICES", "")
    has_one_gpu = bool(assigned) and "," not in assigned
    is_selected = not isinstance(device, (str, int, list, tuple))  # as a torch.device is
    if has_one_gpu and not is_selected and GPU_INDICES.fullmatch(str(device)):
        device = ""
    return select(device, *args, **kwargs)


def patch_trainer(module: ModuleType) -> None:
    wrap(module.BaseTrainer, "run_callbacks", _run_callbacks)


def _run_callbacks(run: Callable[..., None], trainer: object, event: str) -> None:
    run(trainer, event)
    if event == "on_train_batch_start":
        require_joined(REMEDY)
