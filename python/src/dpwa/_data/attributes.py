"""Reads what a dataset keeps in its attributes, for the differences that its samples do not show.

If classes are equally large, the order of ``os.listdir`` changes no label, only the images. An
augmentation with random numbers of its own hides even that, but the list of the files does not.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from typing import Any, cast

import torch
from torch.utils.data import Dataset, Subset

from .fields import Field, elements_of, fields_in, list_as_field
from .hashes import is_path, without_folders
from .loaders import attributes_of, length_of

# The usual names of attributes.
CLASS_LIST_NAMES = ("classes", "class_names", "class_to_idx")
EPOCH_NAMES = ("epoch", "_epoch", "current_epoch", "cur_epoch")

# The number of datasets that may be wrapped in each other.
MAX_DEPTH = 4


def class_fields(dataset: object) -> Iterator[Field]:
    """Yields the names of the classes, in their order."""
    attributes = attributes_of(_without_subsets(dataset))
    for key in CLASS_LIST_NAMES:
        names = attributes.get(key)
        if isinstance(names, dict) and all(isinstance(one, int) for one in names.values()):
            names = sorted(names, key=names.__getitem__)
        if isinstance(names, (list, tuple)) and all(isinstance(one, str) for one in names):
            yield list_as_field(key, [without_folders(one) for one in names])


def epochs_of(dataset: object) -> list[int]:
    """Returns the epoch that the script has told its dataset, which may seed the samples."""
    attributes = attributes_of(_without_subsets(dataset))
    return [attributes[key] for key in EPOCH_NAMES if type(attributes.get(key)) is int]


def stored_fields(dataset: object, indices: Sequence[int], depth: int = 0) -> Iterator[Field]:
    """Yields some entries of each list that has one for every sample, before any augmentation."""
    if depth > MAX_DEPTH:
        return
    if isinstance(dataset, Subset):
        inner = [int(dataset.indices[index]) for index in indices]
        yield from stored_fields(dataset.dataset, inner, depth + 1)
        return
    if hasattr(type(dataset), "with_format"):  # a dataset of Hugging Face without its transform
        rows = cast(Any, dataset).with_format(None)
        yield from _as_fields("row", [rows[index] for index in indices])
        return

    for key, value in attributes_of(dataset).items():
        is_list = isinstance(value, (list, tuple, torch.Tensor)) or _is_array(value)
        is_dataset = isinstance(value, Dataset) or hasattr(type(value), "with_format")
        if not (is_list or is_dataset) or length_of(value) != length_of(dataset):
            continue
        if is_dataset:
            yield from stored_fields(value, indices, depth + 1)
            continue
        entries = [value[index] for index in indices]
        is_cache = any(entry is None for entry in entries)
        if not is_cache:
            yield from _as_fields(key, entries)


def _as_fields(key: str, entries: list[Any]) -> Iterator[Field]:
    samples = [elements_of({f"dataset.{key}": _with_keys(one)}) for one in entries]
    yield from fields_in(samples)

    # The files of all classes may have the same names, so the folders within the dataset count.
    paths = [_path_in(entry) for entry in entries]
    if all(paths):
        root = os.path.commonprefix(paths).rpartition("/")[0]
        yield list_as_field(f"order of dataset.{key}", [path[len(root) :] for path in paths])


def _with_keys(entry: object) -> object:
    """Gives each part of an entry such as (path, label) a field of its own."""
    return dict(enumerate(entry)) if isinstance(entry, tuple) else entry


def _path_in(entry: object) -> str:
    """Returns the entry or its first part if that is a path, and otherwise an empty string."""
    first = entry[0] if isinstance(entry, (tuple, list)) and entry else entry
    text = os.fsdecode(first) if isinstance(first, (str, os.PathLike)) else ""
    return text.replace("\\", "/") if text and is_path(text) else ""


def _is_array(value: object) -> bool:
    return hasattr(type(value), "__array_interface__") and hasattr(value, "ndim")


def _without_subsets(dataset: object) -> object:
    while isinstance(dataset, Subset):
        dataset = dataset.dataset
    return dataset
