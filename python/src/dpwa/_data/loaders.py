"""Inspects, copies and modifies loaders.

A *loader* is whatever the script iterates over to get its batches. It is usually a ``DataLoader``,
or a wrapper around one from accelerate, Fabric or timm.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sized
from typing import Any, TypeVar, cast

from torch.utils.data import DataLoader, IterableDataset

from .._frameworks import data_internals, require_members, torch_internals
from .samplers import layers_of
from .share import Share

LoaderT = TypeVar("LoaderT")

# The attributes that Dpwa adds to its copy of a loader.
ORIGINAL = "_dpwa_whole"
SHARE = "_dpwa_share"


def length_of(loader: object) -> int | None:
    """Returns the length of a loader, a sampler or a dataset, or ``None`` if it is unknown."""
    try:
        return len(cast(Sized, loader))
    except (TypeError, NotImplementedError):
        return None


def steps_per_epoch(loader: object, accumulation: int) -> int | None:
    """Returns the optimizer steps in one pass, or ``None`` if the loader has no length."""
    batches = length_of(loader)
    if batches is None:
        return None
    return math.ceil(batches / accumulation)


def innermost(loader: object) -> object:
    """Returns a loader without its wrappers."""
    name = _inner_name(loader)
    if name is None:
        return loader
    return innermost(vars(loader)[name])


def data_loader_of(loader: object) -> DataLoader:
    """Returns the ``DataLoader`` inside a loader that is known to have one."""
    return cast(DataLoader, innermost(loader))


def share_of(loader: object) -> Share | None:
    """Returns the sampler of a divided loader if the engine can choose its samples."""
    return attributes_of(innermost(loader)).get(SHARE)


def original_of(loader: LoaderT) -> LoaderT:
    """Returns the script's own loader, even if it has already been divided."""
    return attributes_of(loader).get(ORIGINAL, loader)


def sampler_of(loader: DataLoader) -> Iterable[Any]:
    """Returns the batch sampler, or the sampler if the loader does not form batches."""
    return getattr(loader, _sampler_name(loader))


def batch_size_of(loader: object) -> int:
    """Returns the batch size that a loader declares, or 0."""
    size = getattr(loader, "batch_size", None)
    if not isinstance(size, int):
        return 0
    return max(0, size)


def prefetch_factor_of(loader: DataLoader, default: int = 0) -> int:
    return loader.prefetch_factor or default


def processes_of(loader: DataLoader) -> dict[str, Any]:
    """Returns the arguments that give another loader the same processes, if this one has any."""
    if not loader.num_workers:
        return {}
    return {
        "num_workers": loader.num_workers,
        "worker_init_fn": loader.worker_init_fn,
        "multiprocessing_context": loader.multiprocessing_context,
        "timeout": loader.timeout,
    }


def require_members_of(loader: object) -> None:
    """Checks that a loader and its parts have the private members that Dpwa uses."""
    require_members(loader)
    inner = innermost(loader)
    if isinstance(inner, DataLoader):
        wrapped_by_accelerate = attributes_of(inner.dataset).get("dataset")
        require_members(*layers_of(inner), inner.dataset, wrapped_by_accelerate)


def why_indivisible(loader: object) -> str | None:
    """Returns the reason why the sampler of a loader cannot be replaced, or ``None``."""
    inner = innermost(loader)
    if not isinstance(inner, DataLoader):
        return "it is not a torch.utils.data.DataLoader"
    # The iterator of persistent workers does no harm, because the copy creates a new one.
    harmless = (torch_internals.LOADER_ITERATOR, "dataset", "sampler")
    for name, value in vars(inner).items():
        if name not in harmless and isinstance(value, Iterator):
            return "it keeps an iterator that already reads the whole dataset"
    return None


def copy_of(loader: LoaderT) -> LoaderT:
    """Returns a shallow copy of a loader, and of the loaders that it wraps."""
    copy = object.__new__(type(loader))
    attributes = vars(copy)
    attributes.update(vars(loader))
    attributes[ORIGINAL] = loader
    inner_name = _inner_name(copy)
    if inner_name is None:
        attributes[torch_internals.LOADER_ITERATOR] = None
    else:
        attributes[inner_name] = copy_of(attributes[inner_name])
    return copy


def attach(loader: DataLoader, share: Share | None) -> None:
    """Stores the share of a loader. It has no effect on the batches until :func:`install`."""
    vars(loader)[SHARE] = share


def install(loader: object) -> None:
    """Makes a divided loader read from its share."""
    share = share_of(loader)
    if share is None:
        return
    inner = data_loader_of(loader)
    # A DataLoader forbids setting these attributes, because only its constructor validates them.
    attributes = vars(inner)
    attributes[_sampler_name(inner)] = share
    if isinstance(inner.dataset, IterableDataset):
        # The share reads the stream, with its own processes, so this loader only collates.
        torch_internals.make_map_style(inner)
        attributes.update(
            dataset=Items(inner.dataset),
            num_workers=0,
            prefetch_factor=None,
            persistent_workers=False,
            timeout=0,
        )


class Items:
    """The dataset of a loader whose sampler yields the items of a stream instead of indices.

    Indexing it returns the "index" itself. Unknown attributes are forwarded to the stream.
    """

    def __init__(self, whole: IterableDataset) -> None:
        self.whole = whole

    def __getattr__(self, name: str) -> object:
        if name == "whole":  # It does not exist yet while the object is being unpickled.
            raise AttributeError(name)
        return getattr(self.whole, name)

    def __getitem__(self, item: object) -> object:
        return item

    def __getitems__(self, items: list[object]) -> list[object]:
        return items

    def __iter__(self) -> Iterator[object]:
        return iter(self.whole)

    def __len__(self) -> int:
        return len(cast(Sized, self.whole))

    def __bool__(self) -> bool:
        return True  # Python would otherwise call __len__, which can fail.

    def set_epoch(self, epoch: int) -> None:
        """Does nothing, because each pass over the stream gets the run's epoch."""


def attributes_of(value: object) -> dict[str, Any]:
    """Returns an object's own attributes, without those that a wrapper forwards."""
    return getattr(value, "__dict__", {})


def _inner_name(loader: object) -> str | None:
    """Returns the attribute in which a wrapper keeps its loader."""
    attributes = attributes_of(loader)
    for name in data_internals.INNER_LOADERS:
        if name in attributes:
            return name
    return None


def _sampler_name(loader: DataLoader) -> str:
    return "sampler" if loader.batch_sampler is None else "batch_sampler"
