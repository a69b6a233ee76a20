"""The warnings about a PyTorch model that is not averaged as its user probably expects."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence

import torch

from .._frameworks import torch_internals
from .._native.log import LOGGER

MAX_LISTED_NAMES = 5


class Problem(enum.Enum):
    """The text of each warning. Its name becomes the ``event_name`` of the log record."""

    OwnBuffers = (
        "These buffers changed during training, but are not averaged, so each worker keeps its own "
        "values: %s. To average a learned buffer such as a codebook, name it in `include`, as in "
        '["*", "codebook"].'
    )
    OptimizerKeepsWeights = (
        "The optimizer keeps a copy of the weights, which Dpwa does not average: %s. If it pulls "
        "the model towards that copy, as schedule-free optimizers do, it gradually undoes the "
        "averaging. Prefer an optimizer such as AdamW."
    )
    UnknownOptimizer = (
        "Dpwa has restored the model after a NaN, but cannot repair the state of the optimizer "
        "%s, so the NaN may return in every step. If it does, restart this worker. If you use "
        "the adapter directly, create a new optimizer when UpdateResult.model_was_replaced is "
        "True."
    )


class ModelWarnings:
    """Warns only once about each name, although the model is checked throughout the training."""

    def __init__(self) -> None:
        self._reported: set[str] = set()

    def report(self, problem: Problem, names: Iterable[str]) -> None:
        new = [name for name in names if name not in self._reported]
        if not new:
            return
        self._reported.update(new)
        LOGGER.warning(problem.value, listed(new), extra={"event_name": problem.name})


def listed(names: Sequence[str]) -> str:
    """Returns the first few names, and the number of the others."""
    text = ", ".join(names[:MAX_LISTED_NAMES])
    others = len(names) - MAX_LISTED_NAMES
    return f"{text} and {others} more" if others > 0 else text


def warn_of_all_reduce(nets: Iterable[torch.nn.Module], workers: int) -> None:
    """Warns if DistributedDataParallel spans all workers.

    Using it within one of several machines is fine.
    """
    groups = [
        module.process_group
        for net in nets
        for module in (net, torch_internals.uncompiled(net))
        if isinstance(module, torch.nn.parallel.DistributedDataParallel)
    ]
    if workers > 1 and any(torch.distributed.get_world_size(group) >= workers for group in groups):
        LOGGER.warning(
            "The model is wrapped in DistributedDataParallel over all %d workers, so each step "
            "waits for the slowest worker and averaging has no effect. Remove the wrapper. If a "
            "framework added it, call dpwa.init() first.",
            workers,
        )
