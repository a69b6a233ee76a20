"""The adapter for models that are stored in NumPy arrays."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

import numpy

from .._adapters.arrays import describe_arrays, named_arrays
from .._native.abi import Memory
from .._native.staging import Range
from .._worker.core import WorkerCore
from .._worker.handle import WorkerOptions
from ..methods import OneWayMethod
from ..worker import Worker

__all__ = ["DpwaNumpyAdapter"]


class DpwaNumpyAdapter(Worker):
    """Averages NumPy arrays in place with other workers.

    Update the arrays in place, because the adapter keeps references to them. If you overwrite them
    with other weights, call :meth:`~dpwa.Worker.weights_loaded`. See :class:`dpwa.Worker` for all
    methods.

    Args:
        arrays: A mapping from names to arrays, or a single array. Each must be C-contiguous and
            writeable.
        name: The name of this worker in the configuration. Default: taken from the launcher's
            environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else
            ``dpwa.yaml``. Without a file and without a launcher, the worker trains alone.
        method: The gossip method: the name of a built-in one, such as ``"sparse"``, or an instance
            of your own :class:`dpwa.OneWayMethod`. Default: the ``method`` of the configuration,
            which is ``"auto"``.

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
        options = WorkerOptions(name, config_file, method=method)
        super().__init__(_NumpyCore(named_arrays(arrays), options))


class _NumpyCore(WorkerCore):
    def __init__(self, arrays: Mapping[str, numpy.ndarray], options: WorkerOptions) -> None:
        self._arrays = arrays
        super().__init__(describe_arrays(arrays), options)
        self.weights_loaded()

    def _load(self, ranges: Sequence[Range]) -> None:
        for index in {one.tensor for one in ranges}:
            array = self._arrays[self._selection.exchanged[index]]
            self._handle.memory[index] = Memory(array.ctypes.data, array.nbytes)
