"""Checks and describes a model of NumPy arrays, for its adapter and for the simulator."""

from __future__ import annotations

from collections.abc import Mapping

import numpy

from .._native.abi import PARAMETER
from .._native.library import ModelTensor


def named_arrays(arrays: Mapping[str, numpy.ndarray] | numpy.ndarray) -> dict[str, numpy.ndarray]:
    named = dict(arrays) if isinstance(arrays, Mapping) else {"parameters": arrays}
    for key, array in named.items():
        if not isinstance(array, numpy.ndarray):
            raise TypeError(
                f"Expected '{key}' to be a NumPy array, but got {type(array).__name__}."
            )
        if not (array.flags.c_contiguous and array.flags.writeable):
            raise ValueError(
                f"The array '{key}' must be C-contiguous and writeable, because it is averaged in "
                "place."
            )
    return named


def describe_arrays(arrays: Mapping[str, numpy.ndarray]) -> list[ModelTensor]:
    return [_describe(name, array) for name, array in arrays.items()]


def _describe(name: str, array: numpy.ndarray) -> ModelTensor:
    strides = [stride // array.itemsize for stride in array.strides]
    return ModelTensor(name, PARAMETER, array.dtype.name, array.shape, strides, array.ctypes.data)
