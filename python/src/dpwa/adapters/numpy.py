"""Workers that train NumPy arrays."""
from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

import numpy

from .._native.callback import Range
from .._native.library import PARAMETER, Memory
from ..worker import ModelTensor, Worker


class DpwaNumpyAdapter(Worker):
    """Averages arrays in place with other workers. See :class:`dpwa.worker.Worker` for the methods.

    :param arrays: the arrays by name, or a single one; C-contiguous and writeable. Change their values, not the arrays,
        and call ``weights_loaded`` after you have loaded others.
    :param name: the worker's name in the configuration; by default, found in the environment (``dpwa run`` sets it)
    :param config_file: the configuration; by default ``dpwa.yaml``. Without one, the worker trains alone.
    """

    def __init__(self, arrays: Mapping[str, numpy.ndarray] | numpy.ndarray, name: str | None = None,
                 config_file: str | os.PathLike[str] | None = None) -> None:
        self._arrays = dict(arrays) if isinstance(arrays, Mapping) else {"parameters": arrays}
        for key, array in self._arrays.items():
            if not isinstance(array, numpy.ndarray):
                raise TypeError(f"'{key}' is a {type(array).__name__}, not a NumPy array")
            if not (array.flags.c_contiguous and array.flags.writeable):
                raise ValueError(f"'{key}' is not contiguous, or cannot be written")
        super().__init__([ModelTensor(key, PARAMETER, a.dtype.name, a.shape, [s // a.itemsize for s in a.strides], a.ctypes.data)
                          for key, a in self._arrays.items()], name, config_file)
        self.weights_loaded()

    def _load(self, ranges: Sequence[Range]) -> None:
        for index in {r.tensor for r in ranges}:
            array = self._arrays[self._names[index]]
            self._memory[index] = Memory(array.ctypes.data, array.nbytes)
