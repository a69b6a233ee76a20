"""Hashes by which workers compare samples and tensors that should be equal."""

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
SPREAD = 2654435761  # a prime, so that the elements of a matrix do not lie in one column

# A sample that is a longer sequence counts as one field.
MAX_FIELDS = 8

Fields = dict[tuple[Any, ...], int]


class StableHash(NamedTuple):
    """A hash of the fields that were equal in two local reads. Workers compare ``values`` only if ``parts`` is equal and not 0."""

    parts: int = 0
    values: int = 0


def stable_hash(
    first: Sequence[Fields], second: Sequence[Fields], must_vary: bool = False
) -> StableHash:
    """Hashes the fields that are equal in two reads of the same items, which leaves out whatever is augmented at random.

    Args:
        must_vary: Whether to leave out fields that are equal in all items, because they say nothing about the order.
    """
    columns = {
        name: [item.get(name) for item in first]
        for name in sorted({name for item in first for name in item}, key=repr)
    }
    stable = {
        name: column
        for name, column in columns.items()
        if column == [item.get(name) for item in second]
        and not (must_vary and len(set(column)) == 1 < len(column))
    }
    return (
        StableHash(_crc(list(stable)) | 1, _crc(list(stable.values()))) if stable else StableHash()
    )


def combined(hashes: Sequence[StableHash]) -> StableHash:
    """Returns one hash for the data of several loaders."""
    if not any(one.parts for one in hashes):
        return StableHash()
    return StableHash(_crc([one.parts for one in hashes]) | 1, _crc([one.values for one in hashes]))


def fields_of(sample: object) -> Fields:
    """Returns a hash of each tensor, array, list, number and string in a sample, by its place and type."""
    if isinstance(sample, (list, tuple)) and len(sample) <= MAX_FIELDS:
        sample = dict(enumerate(sample))
    elif _is_plain_object(sample):
        sample = vars(sample)
    return dict(_fields(sample, ()))


def _is_plain_object(value: object) -> bool:
    if isinstance(value, (Mapping, Sequence)):
        return False
    return hasattr(value, "__dict__") and _summary(value) is None


def _unpacked(value: Any) -> Any:
    is_record = dataclasses.is_dataclass(value) and not isinstance(value, type)
    return (
        {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        if is_record
        else value
    )


def _fields(value: Any, path: tuple[Any, ...]) -> Iterator[tuple[tuple[Any, ...], int]]:
    value = _unpacked(value)
    if isinstance(value, Mapping):
        for key, part in value.items():
            yield from _fields(part, (*path, str(key)))
    elif isinstance(value, (list, tuple)):
        # A list is one field, because hashes are compared only if they have the same fields, and texts differ in length.
        stride = 1 + len(value) // (1 + ELEMENTS)
        hashes = [sorted(digest for _, digest in _fields(part, ())) for part in value[::stride]]
        yield path, _crc([len(value), hashes])
    elif (summary := _summary(value)) is not None:
        yield (*path, str(getattr(value, "dtype", ""))), _crc(summary)


def _summary(value: Any) -> Any:
    """Returns some content of a value, without the last bits of floats and the folders of paths, in which machines may differ."""
    if isinstance(value, (str, os.PathLike)):
        text = os.fspath(value)
        is_path = re.fullmatch(r"(\w+:)?/\S*|\S*\.[a-zA-Z]\w{1,7}", text) or os.path.exists(
            text[:4096]
        )
        return text.replace("\\", "/").rpartition("/")[2] if is_path else text
    if isinstance(value, (bytes, int)):
        return value
    if isinstance(value, float):
        return f"{value:.3g}"
    if hasattr(value, "__array_interface__") and not isinstance(value, torch.Tensor):
        import numpy

        array = numpy.asarray(value)
        if array.dtype.kind not in "biuf":
            return None
        spread = array.flat[
            numpy.arange(ELEMENTS if array.size else 0) * SPREAD % max(1, array.size)
        ]
        return array.shape, _summary(torch.tensor(spread.tolist(), device="cpu"))
    return summary_of_tensor(value) if isinstance(value, torch.Tensor) else None


def summary_of_tensor(tensor: torch.Tensor) -> Any:
    """Returns the shape and some rounded elements, or ``None`` if the tensor cannot be read."""
    if (
        type(tensor) not in (torch.Tensor, torch.nn.Parameter)
        or tensor.layout != torch.strided
        or tensor.is_meta
        or tensor.is_nested
    ):
        return None
    indices = (
        torch.arange(ELEMENTS if tensor.numel() else 0, device=tensor.device)
        * SPREAD
        % max(1, tensor.numel())
    )
    try:
        values = tensor.detach().reshape(-1)[indices].cpu()
        return tuple(tensor.shape), (
            values.bfloat16() if values.is_floating_point() else values
        ).tolist()
    except RuntimeError:  # not implemented for this type
        return None


def _crc(value: Any) -> int:
    return zlib.crc32(repr(value).encode())
