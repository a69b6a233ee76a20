"""Ends a training in which parameters change that Dpwa does not average.

Each worker would end with its own values of them, which fit no final model. That happens to layers
that are unfrozen, added or resized after the join, to a teacher that follows the model, and to
whatever an optimizer trains outside the model.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable, Sequence
from typing import Callable, NoReturn

import torch

from .._native.engine import ConfigurationError
from .changes import elements_of
from .exchanged import ExchangedTensors
from .model import TorchModel
from .names import named_parameters
from .optimizers import memory_of
from .shards import is_distributed
from .warnings import listed

# A frozen parameter has not really changed by less than this share of its largest value. Programs
# convert theirs to bfloat16 and back, or merge a LoRA into them for an evaluation.
ROUNDING = 0.004
ROUNDINGS_OF_DTYPE = 4

# The work of up to this many steps is not worth a file.
FEW_STEPS = 4

OUTSIDE = "a tensor of shape {shape} that the optimizer has and the model has not"

FOR_FROZEN = (
    "To average parameters that are frozen at first, pass include_frozen=True where you pass the "
    "model to Dpwa, or set DPWA_INCLUDE_FROZEN=1."
)
FOR_NEW = "Finish building the model before you pass it to Dpwa."
FOR_OUTSIDE = (
    "Make the module that has such tensors a part of the model, or pass Dpwa a list of both. In "
    "place of master weights, use torch.autocast."
)
FOR_OWN = "To give each worker its own values, name them in exclude=[...] or DPWA_EXCLUDE."


class UnaveragedWatch:
    """Compares samples of the parameters that are not averaged with their first ones.

    Args:
        frozen: The names of the parameters that were left out only because they were frozen.
        accepts: Returns whether the user's patterns select a name.
    """

    def __init__(
        self,
        model: TorchModel,
        exchanged: ExchangedTensors,
        frozen: Iterable[str],
        accepts: Callable[[str], bool],
    ) -> None:
        self._model = model
        self._exchanged = exchanged
        self._frozen = set(frozen)
        self._accepts = accepts
        self._first: dict[str, torch.Tensor] = {}
        #: Whether the last check has seen a new tensor, so that another one should follow.
        self.is_pending = False

    def forget(self) -> None:
        """Accepts the current values, after weights have been loaded."""
        self._first = {}
        self.is_pending = True

    def find_changed(self) -> dict[str, tuple[int, ...]]:
        """Returns the name and the shape of each parameter that has changed, or is about to."""
        self.is_pending = False
        optimized = {memory_of(one): one for one in self._model.optimizers.parameters()}
        return {
            name: tuple(tensor.shape)
            for name, tensor in self._find(optimized.values()).items()
            if self._has_changed(name, tensor)
            or (memory_of(tensor) in optimized and _has_gradient(tensor))
        }

    def has_trainable(self) -> bool:
        """Returns whether a check is likely to find something. Unlike that, it reads no values."""
        tensors = self._find(self._model.optimizers.parameters())
        return any(tensor.requires_grad for tensor in tensors.values())

    def _find(self, optimized: Iterable[torch.Tensor]) -> dict[str, torch.Tensor]:
        parameters = dict(named_parameters(self._model.net))
        # Pruning renames a parameter, for example, but the engine still averages its memory.
        averaged = set(map(memory_of, self._exchanged.values.values()))
        # An embedding with max_norm shortens its rows when it reads them, alike in all workers.
        layers = [one for one in self._model.net.modules() if isinstance(one, torch.nn.Embedding)]
        averaged |= {memory_of(one.weight) for one in layers if _only_renormalizes(one)}
        found: dict[str, torch.Tensor] = {
            name: one
            for name, one in parameters.items()
            if one.is_floating_point()
            and name not in self._exchanged.present
            and memory_of(one) not in averaged
            and self._accepts(name)
        }
        known = averaged | set(map(memory_of, parameters.values()))
        outside = [one for one in optimized if memory_of(one) not in known]
        return {**found, **{f"#{id(one)}": one for one in outside}}

    def _has_changed(self, name: str, tensor: torch.Tensor) -> bool:
        new = elements_of(tensor)
        if new is None:
            return False
        old = self._first.get(name)
        if old is None or old.dtype != new.dtype:  # a conversion is no change
            self._first[name] = new
            self.is_pending = True
            return False
        rounding = max(ROUNDING, ROUNDINGS_OF_DTYPE * torch.finfo(new.dtype).eps)
        old, new = old.double().nan_to_num(0, 0, 0), new.double().nan_to_num(0, 0, 0)
        return bool((new - old).abs().max() > rounding * old.abs().max())

    def fail(self, changed: dict[str, tuple[int, ...]], steps: int, writes: bool) -> NoReturn:
        """Saves the trained weights, and raises the error. In an island, all ranks call it.

        Args:
            changed: The result of :meth:`find_changed`.
            steps: The number of steps that this worker has taken.
            writes: Whether this process writes the file.
        """
        inside = [name for name in changed if not name.startswith("#")]
        outside = [OUTSIDE.format(shape=changed[name]) for name in changed if name not in inside]
        sentences = [
            "These parameters change in the training, but are not averaged, so each worker would "
            f"end with other values: {listed([*inside, *outside])}.",
            *_remedies(inside, self._frozen, has_outside=bool(outside)),
        ]
        if steps > FEW_STEPS:
            weights = self._gather_weights(inside)
            if writes:
                sentences.append(_try_save(weights))
        raise ConfigurationError(" ".join(sentences))

    def _gather_weights(self, changed: Sequence[str]) -> dict[str, torch.Tensor]:
        # A sample can miss a change, so each trainable parameter counts.
        names = {*self._exchanged.present, *changed}
        return {
            name: (one.full_tensor() if is_distributed(one) else one).detach().cpu()
            for name, one in self._model.tensors().items()
            if name in names or one.requires_grad
        }


def _only_renormalizes(layer: torch.nn.Embedding) -> bool:
    return layer.max_norm is not None and not layer.weight.requires_grad


def _has_gradient(tensor: torch.Tensor) -> bool:
    # A frozen parameter may still have a gradient from an earlier training.
    gradient = tensor.grad if tensor.is_leaf and tensor.requires_grad else None
    if gradient is None:
        return False
    # The gradient of a shard would need the other ranks of an island.
    return type(gradient) is not torch.Tensor or gradient.is_sparse or bool(gradient.any())


def _remedies(inside: Sequence[str], frozen: set[str], has_outside: bool) -> list[str]:
    applies = {
        FOR_FROZEN: any(name in frozen for name in inside),
        FOR_NEW: any(name not in frozen for name in inside),
        FOR_OWN: bool(inside),
        FOR_OUTSIDE: has_outside,
    }
    return [remedy for remedy, is_needed in applies.items() if is_needed]


def _try_save(tensors: dict[str, torch.Tensor]) -> str:
    """Saves the trained weights. Returns a sentence that says where, or why that has failed."""
    try:
        descriptor, path = tempfile.mkstemp(prefix="dpwa-weights-", suffix=".pt", dir=os.curdir)
        with open(descriptor, "wb") as file:
            torch.save(tensors, file)
    except (OSError, RuntimeError) as error:
        return f"This worker's weights could not be saved: {error}."
    return (
        "To continue from this worker's weights, call "
        f"model.load_state_dict(torch.load({os.path.abspath(path)!r}), strict=False) before the "
        "training."
    )
