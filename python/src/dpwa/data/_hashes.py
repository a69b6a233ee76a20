"""Hashes by which workers compare samples and tensors that should be equal."""
from __future__ import annotations

import dataclasses
import math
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


def stable_hash(first: Sequence[Fields], second: Sequence[Fields], must_vary: bool = False) -> StableHash:
    """Hashes the fields that are equal in two reads of the same items, which leaves out whatever is augmented at random.

    Args:
        must_vary: Whether to leave out fields that are equal in all items, because they say nothing about the order.
    """
    columns = {name: [item.get(name) for item in first] for name in sorted({name for item in first for name in item}, key=repr)}
    stable = {name: column for name, column in columns.items()
              if column == [item.get(name) for item in second] and not (must_vary and len(set(column)) == 1 < len(column))}
    return StableHash(_crc(list(stable)) | 1, _crc(list(stable.values()))) if stable else StableHash()


def probe(sample: Any) -> tuple[Fields, dict[str, float]]:
    return fields_of(sample), digests_of(sample)


def fields_of(sample: Any) -> Fields:
    """Returns a hash of each tensor, array, number and string in a sample, by its place and type."""
    return dict(_fields(sample, ()))


def digests_of(value: Any, name: str = "sample") -> dict[str, float]:
    """Returns a number for each field of a sample, whatever its dtype: a weighted sum of its floats, or else a hash, as an ``int``."""
    is_object = name == "sample" and not isinstance(value, (Mapping, Sequence)) and hasattr(value, "__dict__") and _summary(value) is None
    value = vars(value) if is_object else _unpacked(value)
    if isinstance(value, Mapping) or (isinstance(value, (list, tuple)) and name == "sample" and len(value) <= MAX_FIELDS):
        parts = value.items() if isinstance(value, Mapping) else enumerate(value)
        return {path: one for key, part in parts for path, one in digests_of(part, f"{name}[{key!r}]").items()}
    leaves = list(_leaves(value))
    floats = [one for one in leaves if isinstance(one, float)]
    return {name: math.fsum(one * math.cos(i * i) for i, one in enumerate(floats) if math.isfinite(one)) if floats else _crc(leaves)}


def _unpacked(value: Any) -> Any:
    is_record = dataclasses.is_dataclass(value) and not isinstance(value, type)
    return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)} if is_record else value


def _leaves(value: Any) -> Iterator[Any]:
    if isinstance(value, (Mapping, list, tuple)):
        for part in value.values() if isinstance(value, Mapping) else value[::1 + len(value) // (1 + ELEMENTS)]:
            yield from _leaves(part)
    else:
        summary = value if isinstance(value, float) else _summary(value)
        yield from _leaves(summary) if isinstance(summary, tuple) else [summary]


def _fields(value: Any, path: tuple[Any, ...]) -> Iterator[tuple[tuple[Any, ...], int]]:
    value = _unpacked(value)
    if isinstance(value, (list, tuple)) and len(value) > ELEMENTS:
        yield path, _crc([len(value), sorted(_fields(value[::1 + len(value) // ELEMENTS], ()), key=repr)])
    elif isinstance(value, (Mapping, list, tuple)):
        for key, part in value.items() if isinstance(value, Mapping) else enumerate(value):
            yield from _fields(part, (*path, str(key)))
    elif (summary := _summary(value)) is not None:
        yield (*path, str(getattr(value, "dtype", ""))), _crc(summary)


def _summary(value: Any) -> Any:
    """Returns some content of a value, without the last bits of floats and the folders of paths, in which machines may differ."""
    if isinstance(value, (str, os.PathLike)):
        text = os.fspath(value)
        is_path = re.fullmatch(r"(\w+:)?/\S*|\S*\.[a-zA-Z]\w{1,7}", text) or os.path.exists(text[:4096])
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
        spread = array.flat[numpy.arange(ELEMENTS if array.size else 0) * SPREAD % max(1, array.size)]
        return array.shape, _summary(torch.tensor(spread.tolist(), device="cpu"))
    return summary_of_tensor(value) if isinstance(value, torch.Tensor) else None


def summary_of_tensor(tensor: torch.Tensor) -> Any:
    """Returns the shape and some rounded elements, or ``None`` if the tensor cannot be read."""
    if type(tensor) not in (torch.Tensor, torch.nn.Parameter) or tensor.layout != torch.strided or tensor.is_meta or tensor.is_nested:
        return None
    indices = torch.arange(ELEMENTS if tensor.numel() else 0, device=tensor.device) * SPREAD % max(1, tensor.numel())
    try:
        values = tensor.detach().reshape(-1)[indices].cpu()
        return tuple(tensor.shape), (values.bfloat16() if values.is_floating_point() else values).tolist()
    except RuntimeError:  # not implemented for this type
        return None


def _crc(value: Any) -> int:
    return zlib.crc32(repr(value).encode())
