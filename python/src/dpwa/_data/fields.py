"""Reads the tensors, numbers and strings of samples, so that the engine can compare workers' data.

A sample is split into *fields*, such as its tokens and its label. The engine judges each field by
its similarity, so this module only turns them into numbers, and leaves out what is random.
"""

from __future__ import annotations

import array
import ctypes
import dataclasses
import math
import os
import platform
import re
import sys
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import torch

from .._native import abi
from .hashes import MAX_FIELDS, PRIME_STRIDE, is_path, is_plain_object, without_folders

# The most elements of a field that are read: the first tokens, or numbers from all over a tensor.
MAX_TOKENS = 16_384
MAX_NUMBERS = 4096

# A float32 holds the whole numbers up to this one.
TOKEN_RANGE = 2**24

# The number of samples that the workers compare. If a tenth of the labels differ, they notice that
# with a probability of 97%.
COMPARED = 32

# Scripts may give each sample a new UUID when they load it.
UUID_PATTERN = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")

# Integers up to this one, in more than one dimension, are an image or a segmentation mask.
MAX_PIXEL = 255

WORD_PATTERN = re.compile(r"[a-zA-Z]+|\d+|\S")

# Another version of these may draw another augmentation from the same seed.
AUGMENTING_LIBRARIES = (
    "torch",
    "torchvision",
    "torchaudio",
    "numpy",
    "PIL",
    "cv2",
    "albumentations",
    "kornia",
    "timm",
    "ultralytics",
)


class Elements(NamedTuple):
    """One field of one sample."""

    is_numeric: bool = False  #: whether these are measurements, and not tokens, words or classes
    values: bytes = b""  #: as float32
    dtype: str = ""


class Field(NamedTuple):
    """One field of several samples."""

    name: str
    samples: list[Elements]
    is_random: bool = False  #: whether it depends on the seed

    @property
    def is_numeric(self) -> bool:
        return any(one.is_numeric for one in self.samples)

    def only_with(self, *conditions: object) -> Field:
        """Renames the field, so that only workers with the same conditions compare it."""
        return self._replace(name=f"{self.name} #{zlib.crc32(repr(conditions).encode()):08x}")

    def as_random(self) -> Field:
        """Marks a field that depends on the seed, and so on the libraries that draw from it."""
        modules = [sys.modules.get(name) for name in AUGMENTING_LIBRARIES]
        versions = [str(getattr(one, "__version__", "")).split(".")[:2] for one in modules]
        dtypes = sorted({one.dtype for one in self.samples})
        return self.only_with(versions, dtypes, platform.machine())._replace(is_random=True)

    def to_native(self) -> abi.Field:
        values = array.array("f", b"".join(one.values for one in self.samples))
        lengths = [len(one.values) // values.itemsize for one in self.samples]
        return abi.Field(
            self.is_numeric,
            len(lengths),
            self.name.encode(errors="replace"),
            (ctypes.c_int32 * len(lengths))(*lengths),
            (ctypes.c_float * len(values)).from_buffer(values),
        )


Sample = dict[str, Elements]


def elements_of(sample: object) -> Sample:
    """Returns the elements of each field of a sample. The entries of a list share one field."""
    if isinstance(sample, (list, tuple)) and len(sample) <= MAX_FIELDS:
        sample = {f"[{index}]": part for index, part in enumerate(sample)}
    elif is_plain_object(sample):
        sample = vars(sample)

    parts: dict[str, list[Elements]] = {}
    for name, elements in _leaves(sample, name=""):
        parts.setdefault(name or "sample", []).append(elements)
    return {name: _joined(some) for name, some in parts.items()}


def fields_in(samples: Sequence[Sample]) -> list[Field]:
    names = sorted({name for sample in samples for name in sample})
    return [Field(name, [sample.get(name, Elements()) for sample in samples]) for name in names]


def list_as_field(name: str, entries: Sequence[object]) -> Field:
    """Returns a field that has the hash of a part of the list in place of each sample."""
    length = max(1, math.ceil(len(entries) / COMPARED))
    parts = [entries[start : start + length] for start in range(0, len(entries), length)]
    return Field(name, [tokens([zlib.crc32(repr(part).encode())]) for part in parts])


def tokens(values: Iterable[int]) -> Elements:
    return Elements(False, array.array("f", [value % TOKEN_RANGE for value in values]).tobytes())


def _numbers(values: Iterable[float], dtype: str = "") -> Elements:
    return Elements(True, array.array("f", values).tobytes(), dtype)


def _joined(parts: Sequence[Elements]) -> Elements:
    values = b"".join(one.values for one in parts)[: MAX_TOKENS * ctypes.sizeof(ctypes.c_float)]
    return Elements(any(one.is_numeric for one in parts), values, parts[0].dtype)


def _leaves(value: object, name: str) -> Iterator[tuple[str, Elements]]:
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}

    if isinstance(value, Mapping):
        for key, part in value.items():
            yield from _leaves(part, f"{name}.{key}" if name else str(key))
    elif isinstance(value, (list, tuple)):
        entries = value[:MAX_TOKENS]
        if all(type(entry) is int for entry in entries):
            yield name, tokens(entries)
        else:
            for entry in entries:
                yield from _leaves(entry, name)
    else:
        elements = _read(value)
        if elements is not None:
            yield name, elements


def _read(value: object) -> Elements | None:
    """Returns content that is the same on every machine, or ``None`` for an unknown type."""
    if isinstance(value, (str, os.PathLike)):
        text = os.fsdecode(value)
        if UUID_PATTERN.fullmatch(text):
            return None
        words = [without_folders(text)] if is_path(text) else WORD_PATTERN.findall(text)
        return tokens(zlib.crc32(word.encode(errors="replace")) for word in words[:MAX_TOKENS])
    if isinstance(value, bytes):
        return tokens([zlib.crc32(value)])
    if isinstance(value, int):
        return tokens([value])
    if isinstance(value, float):
        return _numbers([value])
    if isinstance(value, torch.Tensor):
        return _read_tensor(value)
    if hasattr(value, "__array_interface__"):
        return _read_array(value)
    return None


def _read_tensor(tensor: torch.Tensor) -> Elements | None:
    if tensor.layout != torch.strided or tensor.is_meta or tensor.is_nested:
        return None
    if tensor.is_complex() or tensor.is_quantized:
        return None
    tensor = tensor.detach().as_subclass(torch.Tensor).squeeze()
    flat = tensor.reshape(-1)
    if not tensor.is_floating_point():
        is_image = tensor.dim() > 1 and len(flat) > 0 and flat.long().max() <= MAX_PIXEL
        if not is_image:
            return tokens(flat[:MAX_TOKENS].tolist())
    if len(flat) > MAX_NUMBERS:
        flat = flat[torch.arange(MAX_NUMBERS, device=flat.device) * PRIME_STRIDE % len(flat)]
    return _numbers(flat.tolist(), str(tensor.dtype))


def _read_array(value: object) -> Elements | None:
    import numpy

    values = numpy.asarray(value)
    if values.dtype.kind not in "biuf":  # Boolean, integer, unsigned or float
        return None
    # PyTorch lacks some of NumPy's integers, and takes only arrays that are writable.
    dtype = "int64" if values.dtype.kind in "iu" and values.itemsize > 1 else values.dtype.name
    return _read_tensor(torch.from_numpy(numpy.array(values, dtype=dtype, order="C")))
