"""Decides into how many parts the workers divide a gradient accumulation. docs/concepts/recipes.md lists the cases that keep it."""

from __future__ import annotations

import contextlib
import functools
import sys
from types import ModuleType
from typing import Any

import torch

from ..data import share_of
from .whole_batch import WholeBatchClipping, WholeBatchTokens


class DividedBatch:
    """A batch of the recipe, of which each optimizer step of a worker takes one part.

    Attributes:
        whole: The program's accumulation.
        split: The number of parts.
        part: The accumulation of one part.
        tokens: The estimate of the tokens in a whole batch.
        clipping: The estimate of its gradient norm.
    """

    def __init__(self, model: torch.nn.Module, accumulation: int, split: int) -> None:
        self._model = model
        self._planned_split = split
        self._divide(accumulation)

    def follow(self, accumulation: int) -> None:
        """Divides the accumulation anew if the program has changed it."""
        if accumulation != self.whole:
            self._divide(accumulation)

    def patch_clipping(self, patches: contextlib.ExitStack) -> None:
        """Replaces ``clip_grad_norm_`` until ``patches`` is closed: in PyTorch, and in each module that has imported it by name."""
        original = torch.nn.utils.clip_grad_norm_

        @functools.wraps(original)
        def clip(*arguments: Any, **options: Any) -> torch.Tensor:
            return self.clipping.clip(original, *arguments, **options)

        _replace_clipping(original, clip)
        patches.callback(
            _replace_clipping, clip, original
        )  # this also finds the modules that were imported in the meantime

    def _divide(self, accumulation: int) -> None:
        self.whole = accumulation
        self.split = choose_split(accumulation, self._planned_split)
        self.part = accumulation // self.split
        self.tokens = WholeBatchTokens(self.split)
        self.clipping = WholeBatchClipping(self._model, self.split)


def choose_split(accumulation: int, workers: float) -> int:
    """Returns the smallest divisor of the accumulation that is at least the number of workers, or else the accumulation itself.

    With at least as many parts as workers, each worker takes at least as many optimizer steps as one process would.
    """
    for split in range(1, accumulation):
        if accumulation % split == 0 and split >= workers:
            return split
    return accumulation


def why_loader_keeps(loader: object) -> str | None:
    """Returns the reason why the accumulation cannot be divided with this loader, or ``None``."""
    share = share_of(loader)
    if share is None or share.is_own:
        return "each worker reads its own data"
    if share.order.repeats > 1:
        return "the sampler repeats its batches"
    return None


def _replace_clipping(old: object, new: object) -> None:
    for module in list(sys.modules.values()):
        # A lazy module has its own class, and would load if its members were read.
        if type(module) is ModuleType and vars(module).get("clip_grad_norm_") is old:
            vars(module)["clip_grad_norm_"] = new
