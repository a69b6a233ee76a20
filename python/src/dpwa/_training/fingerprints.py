"""Samples of what defines an experiment: its optimizer, its frozen weights and its batch. The engine compares them with the run's."""

from __future__ import annotations

import ctypes
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import torch

from .._native import abi
from ..data import Feed
from ..data._hashes import ELEMENTS, summary_of_tensor
from .resumption import KEY

# The number of frozen matrices that are sampled.
MATRICES = 8

# The other settings, such as eps, fused and the class of an Adam, often depend on the device.
SETTINGS = {
    "lr": (abi.LEARNING_RATE, "learning rate"),
    "weight_decay": (abi.SETTING, "weight decay"),
    "betas": (abi.SETTING, "betas"),
    "momentum": (abi.SETTING, "momentum"),
}


def of_optimizers(optimizers: Sequence[torch.optim.Optimizer]) -> Iterator[abi.Fingerprint]:
    """Yields the initial settings. A checkpoint restores the groups as the schedules have left them, but not the defaults."""
    groups = [group for one in optimizers for group in one.param_groups]
    is_fresh = not any(one.state or one.param_groups[0].get(KEY) for one in optimizers)
    for key, (kind, name) in SETTINGS.items():
        yield _create(
            kind, name, _numbers(getattr(one, "defaults", {}).get(key) for one in optimizers)
        )
        if is_fresh:
            yield _create(
                kind,
                f"{name} by group",
                _numbers(group.get(f"initial_{key}", group.get(key)) for group in groups),
            )


def of_weights(
    frozen: Mapping[str, torch.Tensor], trained: Iterable[torch.Tensor]
) -> Iterator[abi.Fingerprint]:
    """Leaves out packed weights, and copies of the trained ones, such as a moving average, which each worker may initialize at random."""
    matrices = [
        (name, one)
        for name, one in frozen.items()
        if isinstance(one, torch.nn.Parameter) and one.dim() > 1
    ]
    copies = [None, *(summary_of_tensor(one) for one in trained if matrices and one.dim() > 1)]
    for name, matrix in matrices[:: 1 + len(matrices) // MATRICES]:
        if (
            matrix.is_floating_point()
            and matrix.element_size() > 1
            and summary_of_tensor(matrix) not in copies
        ):
            start = matrix.numel() // (2 * ELEMENTS) * ELEMENTS
            yield _create(
                abi.FROZEN_WEIGHTS,
                name,
                matrix.detach().reshape(-1)[start : start + ELEMENTS].tolist(),
            )


def of_adapters(net: torch.nn.Module) -> Iterator[abi.Fingerprint]:
    """The scale of PEFT's LoRA layers changes what their weights mean."""
    alphas = (
        own.values()
        for one in net.modules()
        if isinstance(own := vars(one).get("lora_alpha"), dict)
    )
    yield _create(abi.SETTING, "lora_alpha", _numbers(map(list, alphas)))


def of_batch(feed: Feed) -> Iterator[abi.Fingerprint]:
    accumulation = feed.accumulation * feed.split
    yield _create(
        abi.BATCH,
        "batch",
        [sum(one.batch_size() for one in feed.parts or [feed]) * accumulation, accumulation],
    )


def _numbers(values: Iterable[Any]) -> list[float]:
    parts = (
        part
        for value in values
        for part in (value if isinstance(value, (list, tuple)) else [value])
    )
    return list(
        dict.fromkeys(
            float(one) for one in parts if isinstance(one, (int, float, torch.Tensor)) and one
        )
    )


def _create(kind: int, name: str, values: Sequence[float]) -> abi.Fingerprint:
    return abi.Fingerprint(
        kind, len(values), name.encode(), (ctypes.c_float * len(values))(*values)
    )
