"""Loads the engine's shared library, and fills in the structures that several of its functions take."""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Sequence
from typing import NamedTuple

from . import abi

#: the endings of the names of the buffers that are averaged, as for DPWA_BUFFER in dpwa.h
STATISTICS = ("running_mean", "running_var")


class ModelTensor(NamedTuple):
    """The description of a model's tensor that is passed to the engine."""

    name: str
    kind: int
    type: str
    shape: Sequence[int]
    strides: Sequence[int]
    address: int
    is_frozen: bool = False
    problem: str | None = None  #: why it cannot be averaged, such as "is sparse"
    has_optimizer: bool = False  #: whether one of the adapter's optimizers trains it


def describe(tensors: Sequence[ModelTensor]) -> ctypes.Array[abi.Tensor]:
    return (abi.Tensor * len(tensors))(
        *(
            abi.Tensor(
                t.kind,
                t.name.encode(),
                t.type.encode(),
                _longs(t.shape),
                _longs(t.strides),
                len(t.shape),
                t.is_frozen,
                t.address,
                t.problem and t.problem.encode(),
                t.has_optimizer,
            )
            for t in tensors
        )
    )


def create_plan(
    data: int, unit: int, length: float, samples: int, batch: int, seed: int = 0
) -> abi.Plan:
    # ctypes would silently truncate a number that is too large. The engine refuses these limits.
    return abi.Plan(
        data,
        unit,
        batch=batch if batch < 2**31 else 0,
        samples=min(samples, 2**62),
        length=length,
        seed=seed,
    )


def options(
    name: str | None, config: str | os.PathLike[str] | None, environment: dict[str, str]
) -> abi.Options:
    """Returns the options with which the engine identifies this worker."""
    entries = [os.fsencode(f"{variable}={value}") for variable, value in environment.items()]
    return abi.Options(
        0,
        *(None if text is None else os.fsencode(text) for text in (name, config)),
        environment=(ctypes.c_char_p * (len(entries) + 1))(*entries),
    )


def load() -> ctypes.CDLL:
    """Loads the engine."""
    library = ctypes.CDLL(os.environ.get("DPWA_LIBRARY") or _path())
    if library.dpwa_abi() != abi.ABI:
        raise ImportError(
            f"{library._name} has ABI version {library.dpwa_abi()}, but this package requires version {abi.ABI}. "
            "Reinstall dpwa, or unset DPWA_LIBRARY if you have set it."
        )
    for name, (result, parameters) in abi.FUNCTIONS.items():
        function = getattr(library, name)
        function.restype, function.argtypes = result, parameters
    return library


def _longs(numbers: Sequence[int]) -> ctypes.Array[ctypes.c_int64]:
    return (ctypes.c_int64 * len(numbers))(*numbers)


def _path() -> str:
    folder = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    # The x86-64-v3 build would crash with an illegal instruction on an older processor.
    newer = os.path.join(folder, "libdpwa-v3.so")
    if os.path.exists(newer):
        with open("/proc/cpuinfo", encoding="ascii", errors="replace") as file:
            flags = next((line for line in file if line.startswith("flags")), "").split()
        if {"avx2", "bmi1", "bmi2", "fma", "f16c", "abm", "movbe"} <= set(flags):
            return newer
    return os.path.join(
        folder, {"win32": "dpwa.dll", "darwin": "libdpwa.dylib"}.get(sys.platform, "libdpwa.so")
    )
