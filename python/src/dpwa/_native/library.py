"""Loads the engine's shared library, and fills in the structures that several functions take."""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Sequence
from typing import NamedTuple

from . import abi

#: the endings of the names of the buffers that are averaged, as for DPWA_BUFFER in dpwa.h
STATISTICS = ("running_mean", "running_var", "moving_mean", "moving_variance")


#: the flags in /proc/cpuinfo that the faster build for x86-64-v3 needs
V3_FLAGS = {"avx2", "bmi1", "bmi2", "fma", "f16c", "abm", "movbe"}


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

    def for_engine(self) -> abi.Tensor:
        return abi.Tensor(
            kind=self.kind,
            name=self.name.encode(),
            type=self.type.encode(),
            shape=_longs(self.shape),
            strides=_longs(self.strides),
            rank=len(self.shape),
            is_frozen=self.is_frozen,
            data=self.address,
            problem=self.problem and self.problem.encode(),
            has_optimizer=self.has_optimizer,
        )


def describe(tensors: Sequence[ModelTensor]) -> ctypes.Array[abi.Tensor]:
    return (abi.Tensor * len(tensors))(*(tensor.for_engine() for tensor in tensors))


def create_plan(
    data: int, unit: int, length: float, samples: int, batch: int, seed: int = 0
) -> abi.Plan:
    # ctypes would silently truncate a number that is too large. Such a number is replaced with one
    # that fits, and that the engine rejects.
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
    null_terminated = (ctypes.c_char_p * (len(entries) + 1))(*entries)
    result = abi.Options(environment=null_terminated)
    if name is not None:
        result.name = os.fsencode(name)
    if config is not None:
        result.config = os.fsencode(config)
    return result


def load() -> ctypes.CDLL:
    """Loads the engine."""
    path = os.environ.get("DPWA_LIBRARY") or _path()
    library = ctypes.CDLL(path)
    if library.dpwa_abi() != abi.ABI:
        raise ImportError(
            f"{path} has ABI version {library.dpwa_abi()}, but this package requires version "
            f"{abi.ABI}. Reinstall dpwa, or unset DPWA_LIBRARY if you have set it."
        )
    for name, (result, parameters) in abi.FUNCTIONS.items():
        function = getattr(library, name)
        function.restype = result
        function.argtypes = parameters
    return library


def _longs(numbers: Sequence[int]) -> ctypes.Array[ctypes.c_int64]:
    return (ctypes.c_int64 * len(numbers))(*numbers)


def _path() -> str:
    folder = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    # The x86-64-v3 build would crash with an illegal instruction on an older processor.
    faster = os.path.join(folder, "libdpwa-v3.so")
    if os.path.exists(faster) and V3_FLAGS <= _cpu_flags():
        return faster
    name = {"win32": "dpwa.dll", "darwin": "libdpwa.dylib"}.get(sys.platform, "libdpwa.so")
    return os.path.join(folder, name)


def _cpu_flags() -> set[str]:
    with open("/proc/cpuinfo", encoding="ascii", errors="replace") as file:
        for line in file:
            if line.startswith("flags"):
                return set(line.split())
    return set()
