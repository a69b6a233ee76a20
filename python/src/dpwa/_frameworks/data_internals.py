"""The private members of the streams, samplers and loader wrappers of other libraries.

A plain training loop can use these objects too, so they do not belong to an integration. They are
recognized without importing their packages. ``private_members`` lists each of these members.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, TypeVar, cast

if TYPE_CHECKING:
    from torch.utils.data import DistributedSampler

T = TypeVar("T")

#: The attributes in which the wrappers of accelerate, Fabric and timm keep their ``DataLoader``.
INNER_LOADERS = ("base_dataloader", "_dataloader", "loader")

POSITIONAL_STEPS = {
    "SkipExamplesIterable",
    "TakeExamplesIterable",
    "RepeatExamplesIterable",
    "StepExamplesIterable",
}


def sampler_wrapped_by_lightning(sampler: object, ranks: int) -> Iterable[Any] | None:
    """Returns the script's sampler if Lightning has wrapped it to shard it among ``ranks``."""
    if type(sampler).__name__ != "DistributedSamplerWrapper":
        return None
    wrapper = cast("DistributedSampler", sampler)
    if wrapper.num_replicas != ranks:
        return None
    return getattr(wrapper.dataset, "_sampler", None)


def node_split_of(stream: object) -> object:
    """Returns the settings that ``datasets.split_dataset_by_node`` gave a stream, or ``None``."""
    return getattr(stream, "_distributed", None)


def without_node_split(stream: T) -> T:
    """Returns a copy of a stream in which ``split_dataset_by_node`` is undone."""
    whole = copy.copy(stream)
    vars(whole)["_distributed"] = None
    return whole


def selects_by_position(stream: object) -> bool:
    """Returns whether a Hugging Face stream has a step such as ``skip()`` or ``take()``."""
    return not POSITIONAL_STEPS.isdisjoint(_steps_of(stream))


def has_shuffle_buffer(stream: object) -> bool:
    """Returns whether ``shuffle()`` has been called on a Hugging Face stream."""
    return "BufferShuffledExamplesIterable" in _steps_of(stream)


def _steps_of(stream: object) -> set[str]:
    """Returns the class names of the steps of a Hugging Face stream. Other streams have none."""
    names = set()
    pending = [getattr(stream, "_ex_iterable", None)]
    while pending:
        step = pending.pop()
        if step is None:
            continue
        names.add(type(step).__name__)
        pending.append(getattr(step, "ex_iterable", None))
        pending.extend(getattr(step, "ex_iterables", ()))
    return names
