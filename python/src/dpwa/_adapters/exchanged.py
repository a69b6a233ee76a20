"""Keeps track of the exchanged tensors while the program changes its model."""

from __future__ import annotations

from collections.abc import Sequence

import torch

from .._native.staging import Range
from .._worker.handle import Selection, WorkerHandle
from .model import TorchModel
from .names import find
from .warnings import ModelWarnings, Problem

# Stands for a tensor that a lookup by name does not find correctly, and is identical to no tensor.
_NEEDS_SCAN = object()


class ExchangedTensors:
    """Maps the engine's tensor indices to the tensors that the model has now.

    The engine selects its tensors once, but a program may replace, move, reshape or remove them at
    any time. A scan of the whole model finds all such changes, and is too slow for every step. So
    :meth:`for_ranges` looks up only the requested tensors, and scans if one of them has changed.
    """

    def __init__(
        self, model: TorchModel, selection: Selection, handle: WorkerHandle, warnings: ModelWarnings
    ) -> None:
        self._model = model
        self._names = selection.exchanged
        self._handle = handle
        self._warnings = warnings
        self._paths = [name.split(".") for name in self._names]

        tensors = model.tensors()
        #: The memory that the engine uses. A tensor that has left the model keeps its last memory,
        #: because peers may still train it.
        self.values = {name: _held(tensors[name]) for name in self._names}
        #: the exchanged tensors that were still in the model at the last scan
        self.present: dict[str, torch.Tensor] = {}
        self._initial_forms = {name: _form_of(tensor) for name, tensor in self.values.items()}
        #: the name, identity, ``requires_grad`` and shape of all tensors at the last scan
        self._structure: list[tuple[str, int, bool, torch.Size]] = []
        #: the object and shape that a lookup of each exchanged tensor returned at the last scan
        self._found: list[tuple[object, torch.Size | None]] = []

    def for_ranges(self, ranges: Sequence[Range]) -> dict[int, torch.Tensor]:
        """Returns the current tensors of the ranges, by index."""
        indices = dict.fromkeys(one.tensor for one in ranges)
        if not all(map(self._is_unchanged, indices)):
            self.scan()
        tensors = {}
        for index in indices:
            name = self._names[index]
            if name in self.present:
                # An assignment to .data, as in net.to(), gives the same object other memory.
                self.values[name] = _held(self.present[name])
            tensors[index] = self.values[name]
        return tensors

    def scan(self) -> None:
        """Finds all exchanged tensors again, and warns about state that is not averaged."""
        if not self._handle.is_open:
            return
        tensors = self._model.tensors()
        structure = [(name, id(one), one.requires_grad, one.shape) for name, one in tensors.items()]
        if structure != self._structure:
            self._follow_changes(tensors)
            self._structure = structure
        for name, tensor in self.present.items():
            self.values[name] = _held(tensor)
        self._found = [self._expected_lookup(index) for index in range(len(self._names))]
        self._warnings.report(Problem.OptimizerKeepsWeights, self._model.optimizers.weight_copies())

    def release(self) -> None:
        """Drops all references to the tensors, so that the program can free their memory."""
        self.values = {}
        self.present = {}
        self._found = []

    def reacquire(self) -> bool:
        """Undoes :meth:`release`. Returns ``False`` if a tensor has been converted or removed."""
        tensors = self._model.tensors()
        forms = {name: _form_of(tensors[name]) for name in self._names if name in tensors}
        if forms != self._initial_forms:
            return False
        self.values = {name: _held(tensors[name]) for name in self._names}
        self._structure = []
        self.scan()
        return True

    def _look_up(self, index: int) -> torch.Tensor | None:
        get_average = self._model.averages.outside.get(self._names[index])
        if get_average:
            return get_average()
        return find(self._model.net, self._paths[index])

    def _expected_lookup(self, index: int) -> tuple[object, torch.Size | None]:
        tensor = self._look_up(index)
        if self.present.get(self._names[index], tensor) is not tensor:
            # The model names its tensors differently from its attributes, so only a scan works.
            return _NEEDS_SCAN, None
        return tensor, getattr(tensor, "shape", None)

    def _is_unchanged(self, index: int) -> bool:
        tensor = self._look_up(index)
        found, shape = self._found[index]
        return tensor is found and (tensor is None or tensor.shape == shape)

    def _follow_changes(self, tensors: dict[str, torch.Tensor]) -> None:
        """Updates ``present``, which leaves out the tensors that cannot be averaged any more."""
        remaining = {name: tensors[name] for name in self._names if name in tensors}
        sharded = [name for name, one in remaining.items() if self._model.problem_of_shards(one)]
        reshaped = [name for name, one in remaining.items() if one.shape != self._shape_of(name)]
        for name in reshaped:
            self.values[name] = _with_shape(self.values[name], self._shape_of(name))
        unusable = {*sharded, *reshaped}
        self.present = {name: one for name, one in remaining.items() if name not in unusable}

    def _shape_of(self, name: str) -> torch.Size:
        return self._initial_forms[name][0]


def _form_of(tensor: torch.Tensor) -> tuple[torch.Size, torch.dtype]:
    return tensor.shape, tensor.dtype


def _held(tensor: torch.Tensor) -> torch.Tensor:
    """Returns the object by which to keep a tensor between two steps.

    An alias survives an assignment to ``.data``. On a device, it would keep the memory that
    ``model.cpu()`` is meant to free.
    """
    return tensor.detach() if tensor.is_cpu else tensor


def _with_shape(tensor: torch.Tensor, shape: torch.Size) -> torch.Tensor:
    """Returns what is left of a tensor that was resized in place, such as a grown embedding."""
    if tensor.shape == shape:
        return tensor
    old = tensor.new_zeros(shape)
    if tensor.dim() == len(shape):
        common = tuple(slice(min(sizes)) for sizes in zip(tensor.shape, shape))
        old[common] = tensor.detach()[common]
    return old
