"""The adapter for models that are stored in NumPy arrays."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

import numpy

from .._native.abi import PARAMETER, Memory
from .._native.library import ModelTensor
from .._native.staging import Range
from ..methods import OneWayMethod
from ..worker import Worker


class DpwaNumpyAdapter(Worker):
    """Averages NumPy arrays in place with other workers.

    Update the arrays in place, because the adapter keeps references to them. If you overwrite them with other weights,
    call :meth:`~dpwa.Worker.weights_loaded`. See :class:`dpwa.Worker` for all methods.

    Args:
        arrays: A mapping from names to arrays, or a single array. Each must be C-contiguous and writeable.
        name: The name of this worker in the configuration. Default: taken from the launcher's environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else ``dpwa.yaml``. Without a
            file and without a launcher, the worker trains alone.
        method: The gossip method: the name of a built-in one, such as ``"sparse"``, or an instance of your own
            :class:`dpwa.OneWayMethod`. Default: the ``method`` of the configuration, which is ``"auto"``.

    Raises:
        TypeError: If a value is not a NumPy array.
        ValueError: If an array is not C-contiguous or is read-only.

    Example::

        from dpwa.adapters.numpy import DpwaNumpyAdapter

        with DpwaNumpyAdapter({"weights": weights}) as worker:
            for _ in worker.steps(1000):
                weights -= 0.1 * gradient(weights)
                worker.step()
            worker.final_merge()
    """

    def __init__(
        self,
        arrays: Mapping[str, numpy.ndarray] | numpy.ndarray,
        name: str | None = None,
        config_file: str | os.PathLike[str] | None = None,
        *,
        method: str | OneWayMethod | None = None,
    ) -> None:
        self._arrays = _named(arrays)
        super().__init__(_describe(self._arrays), name, config_file, method=method)
        self.weights_loaded()

    def _load(self, ranges: Sequence[Range]) -> None:
        for index in {r.tensor for r in ranges}:
            array = self._arrays[self._names[index]]
            self._memory[index] = Memory(array.ctypes.data, array.nbytes)


def _named(arrays: Mapping[str, numpy.ndarray] | numpy.ndarray) -> dict[str, numpy.ndarray]:
    named = dict(arrays) if isinstance(arrays, Mapping) else {"parameters": arrays}
    for key, array in named.items():
        if not isinstance(array, numpy.ndarray):
            raise TypeError(
                f"Expected '{key}' to be a NumPy array, but got {type(array).__name__}."
            )
        if not (array.flags.c_contiguous and array.flags.writeable):
            raise ValueError(
                f"The array '{key}' must be C-contiguous and writeable, because it is averaged in place."
            )
    return named


def _describe(arrays: Mapping[str, numpy.ndarray]) -> list[ModelTensor]:
    return [
        ModelTensor(
            key,
            PARAMETER,
            a.dtype.name,
            a.shape,
            [s // a.itemsize for s in a.strides],
            a.ctypes.data,
        )
        for key, a in arrays.items()
    ]
