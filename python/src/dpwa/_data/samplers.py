"""Inspects and configures the script's samplers, which are often wrapped in one another."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

import torch
from torch.utils.data import RandomSampler


class SizedSampler(Protocol):
    """A sampler or a batch sampler that has a length."""

    def __iter__(self) -> Iterator[Any]: ...

    def __len__(self) -> int: ...


def layers_of(sampler: object) -> Iterator[object]:
    """Yields a sampler and those that it wraps, from the outside in."""
    while sampler is not None:
        yield sampler
        inner = getattr(sampler, "batch_sampler", None)
        if inner is None:
            inner = getattr(sampler, "sampler", None)
        sampler = inner


def generators_of(sampler: object) -> list[torch.Generator]:
    """Returns the random number generators of a sampler and of those inside it."""
    generators = (getattr(layer, "generator", None) for layer in layers_of(sampler))
    return [generator for generator in generators if isinstance(generator, torch.Generator)]


def is_length_grouped(sampler: object) -> bool:
    """Recognizes the sampler of transformers whose order depends on the batch size."""
    return type(sampler).__name__ == "LengthGroupedSampler"


def set_epoch(sampler: object, epoch: int) -> None:
    for layer in layers_of(sampler):
        if hasattr(layer, "set_epoch"):
            layer.set_epoch(epoch)


@contextlib.contextmanager
def common_settings(samplers: Iterable[object], seed: int, batch_size: int) -> Iterator[None]:
    """Temporarily overrides the settings that could give each worker a different order.

    Args:
        seed: The seed of the worker that created the plan.
        batch_size: The batch size of that worker, or 0 to leave it unchanged.
    """
    with contextlib.ExitStack() as restore:
        for sampler in samplers:
            if type(sampler) is RandomSampler and sampler.generator is None:
                # In an island, accelerate gives this sampler a generator, which changes how it
                # shuffles. A worker with a single process must shuffle in the same way.
                restore.callback(setattr, sampler, "generator", None)
                sampler.generator = torch.default_generator

            settings = {"seed": seed % 2**32, "initial_seed": seed % 2**32}
            if batch_size and is_length_grouped(sampler):
                settings["batch_size"] = batch_size
            for name, value in settings.items():
                original = getattr(sampler, "__dict__", {}).get(name)
                if isinstance(original, int):
                    restore.callback(setattr, sampler, name, original)
                    setattr(sampler, name, value)
        yield
