"""Hashes that tell whether a stream repeats itself, and whether frozen tensors are equal.

Equal data do not always have equal bytes. Samples are augmented at random, floats differ in their
last bits between machines, and paths differ in their folders. A sample is therefore split into
*fields*, of which only a rough summary is hashed, and only if it is the same in two local reads.
"""

from __future__ import annotations

import dataclasses
import os
import re
import zlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import torch

# The number of elements of a tensor that are hashed.
ELEMENTS = 64

# The distance between these elements. It is a prime, so that they do not lie in one column.
PRIME_STRIDE = 2654435761

# A short sequence, such as (image, label), has a field for each element. A longer one is one field.
MAX_FIELDS = 8

# Matches a URL, an absolute path, or a name with a file extension.
PATH_PATTERN = re.compile(r"(\w+:)?/\S*|\S*\.[a-zA-Z]\w{1,7}")
MAX_PATH_LENGTH = 4096

#: The keys that lead to a field within its sample, followed by its dtype unless it is a list.
FieldName = tuple[Any, ...]

#: The hash of each field of a sample.
Fields = dict[FieldName, int]


class StableHash(NamedTuple):
    """A hash of the fields that were equal in two local reads.

    Attributes:
        parts: A hash of the names of these fields, or 0 if there are none.
        values: A hash of their content. Workers compare it only if ``parts`` is equal and not 0.
    """

    parts: int = 0
    values: int = 0


def stable_hash(
    first: Sequence[Fields], second: Sequence[Fields], must_vary: bool = False
) -> StableHash:
    """Hashes the fields that are equal in two reads of the same items.

    Args:
        must_vary: Whether to leave out fields that are equal in all items, because they say nothing
            about the order.
    """
    names = {name for item in first for name in item}
    stable = {}
    for name in sorted(names, key=repr):
        column = [item.get(name) for item in first]
        if column != [item.get(name) for item in second]:
            continue
        is_constant = len(column) > 1 and len(set(column)) == 1
        if must_vary and is_constant:
            continue
        stable[name] = column
    if not stable:
        return StableHash()
    return StableHash(_crc(list(stable)) | 1, _crc(list(stable.values())))


def fields_of(sample: object) -> Fields:
    """Returns a hash of each tensor, array, list, number and string in a sample."""
    if isinstance(sample, (list, tuple)) and len(sample) <= MAX_FIELDS:
        sample = dict(enumerate(sample))
    elif is_plain_object(sample):
        sample = vars(sample)
    return dict(_fields(sample, path=()))


def summary_of_tensor(tensor: torch.Tensor) -> tuple[tuple[int, ...], list[float]] | None:
    """Returns the shape and some rounded elements, or ``None`` if the tensor cannot be read."""
    if type(tensor) not in (torch.Tensor, torch.nn.Parameter):
        return None
    if tensor.layout != torch.strided or tensor.is_meta or tensor.is_nested:
        return None

    count = ELEMENTS if tensor.numel() else 0
    indices = torch.arange(count, device=tensor.device) * PRIME_STRIDE % max(1, tensor.numel())
    try:
        values = tensor.detach().reshape(-1)[indices].cpu()
        if values.is_floating_point():
            values = values.bfloat16()
        return tuple(tensor.shape), values.tolist()
    except RuntimeError:  # PyTorch does not implement these operations for every dtype.
        return None


def is_plain_object(value: object) -> bool:
    """Returns whether a sample keeps its fields in attributes."""
    if isinstance(value, (Mapping, Sequence)):
        return False
    return hasattr(value, "__dict__") and _summary(value) is None


def _fields(value: object, path: FieldName) -> Iterator[tuple[FieldName, int]]:
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}

    if isinstance(value, Mapping):
        for key, part in value.items():
            yield from _fields(part, (*path, str(key)))
    elif isinstance(value, (list, tuple)):
        # Lists of tokens differ in length. With a field for each token, different texts would have
        # different fields, and the workers would not compare them.
        yield path, _hash_of_list(value)
    else:
        summary = _summary(value)
        if summary is not None:
            dtype = str(getattr(value, "dtype", ""))
            yield (*path, dtype), _crc(summary)


def _hash_of_list(values: Sequence[object]) -> int:
    stride = 1 + len(values) // (1 + ELEMENTS)
    hashes = [sorted(digest for _, digest in _fields(part, path=())) for part in values[::stride]]
    return _crc([len(values), hashes])


def _summary(value: object) -> object:
    """Returns content that is the same on every machine, or ``None`` for an unknown type."""
    if isinstance(value, (str, os.PathLike)):
        text = os.fspath(value)
        return without_folders(text) if is_path(text) else text
    if isinstance(value, (bytes, int)):
        return value
    if isinstance(value, float):
        return f"{value:.3g}"
    if isinstance(value, torch.Tensor):
        return summary_of_tensor(value)
    if hasattr(value, "__array_interface__"):
        return _summary_of_array(value)
    return None


def is_path(text: str) -> bool:
    return bool(PATH_PATTERN.fullmatch(text)) or os.path.exists(text[:MAX_PATH_LENGTH])


def without_folders(path: str) -> str:
    return path.replace("\\", "/").rpartition("/")[2]


def _summary_of_array(value: object) -> object:
    import numpy

    array = numpy.asarray(value)
    if array.dtype.kind not in "biuf":  # Boolean, integer, unsigned or float
        return None
    count = ELEMENTS if array.size else 0
    elements = array.flat[numpy.arange(count) * PRIME_STRIDE % max(1, array.size)]
    return array.shape, summary_of_tensor(torch.tensor(elements.tolist(), device="cpu"))


def _crc(value: object) -> int:
    return zlib.crc32(repr(value).encode())
