"""Divides a gradient accumulation into parts, each of which gets its own optimizer step.

For example, 4 workers turn an accumulation of 8 into 4 parts of 2 batches. Each worker then takes
as many optimizer steps as one process would. The number of parts is the *split*. ``Session.split``
chooses it, and docs/concepts/recipes.md says when it keeps the whole accumulation.
"""

from __future__ import annotations

import contextlib
import functools
import sys
from types import ModuleType
from typing import Any

import torch

from .._data import share_of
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
        """Clips by the norm of the whole batch until ``patches`` is closed.

        Trick: the framework or the program may call ``clip_grad_norm_`` from anywhere. So it is
        replaced in PyTorch, and in each module that has imported it by name.
        """
        original = torch.nn.utils.clip_grad_norm_

        @functools.wraps(original)
        def clip(*arguments: Any, **options: Any) -> torch.Tensor:
            return self.clipping.clip(original, *arguments, **options)

        _replace_clipping(original, clip)
        # A second search also finds the modules that have imported the replacement meanwhile.
        patches.callback(_replace_clipping, clip, original)

    def _divide(self, accumulation: int) -> None:
        self.whole = accumulation
        self.split = choose_split(accumulation, self._planned_split)
        self.part = accumulation // self.split
        self.tokens = WholeBatchTokens(self.split)
        self.clipping = WholeBatchClipping(self._model, self.split)


def choose_split(accumulation: int, workers: float) -> int:
    """Returns the smallest divisor of the accumulation that is at least the number of workers.

    Each worker then takes at least as many optimizer steps as one process would. If there are more
    workers than batches, each batch is a part.
    """
    for split in range(1, accumulation):
        if accumulation % split == 0 and split >= workers:
            return split
    return accumulation


def why_loader_keeps(loader: object) -> str | None:
    """Returns why the accumulation cannot be divided with this loader, or ``None`` if it can."""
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
