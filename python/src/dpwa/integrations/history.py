"""Passes a framework's log and the state of its callbacks to the workers that join later.

After a resume, a framework restores these from its checkpoint. A worker that joins late has no
checkpoint, so its early stopping, for example, would begin again. Each worker therefore publishes
its *history*, and the engine sends that along with the model. It is JSON, so that nothing from the
network is unpickled.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Callable, NamedTuple

import torch

from .._native.abi import HISTORY
from .._native.engine import LOGGER
from .received import pack, unpack

if TYPE_CHECKING:
    from ..training import Training

CONTAINERS: dict[str, type] = {"dict": dict, "list": list, "tuple": tuple, "set": set}


class HistoryPart(NamedTuple):
    """One piece of a framework's state, such as its log or a callback."""

    #: The same in all workers. It also begins the warning if the part cannot be loaded.
    name: str
    save: Callable[[], object]
    #: Receives what ``save`` has returned in another worker.
    load: Callable[[Any], object]


class History:
    """Shares the parts that consist of numbers and text, but none with weights or other objects."""

    def __init__(self, training: Training, parts: Iterable[HistoryPart]) -> None:
        self._engine = training.core.engine
        self._parts = {part.name: part for part in parts} if training.core.has_peers else {}

    def load(self) -> None:
        """Loads the history that came with the model. All ranks of an island must call it."""
        text = self._engine.take_state(HISTORY)
        if not text:
            return
        for name, state in unpack(text).items():
            if name not in self._parts:
                continue
            try:
                self._parts[name].load(_decode(state))
            except Exception as error:
                LOGGER.warning(
                    "%s begins again in this worker, because it cannot load the state of the run: "
                    "%r",
                    name,
                    error,
                )

    def publish(self) -> None:
        """Gives the engine the current state of the parts."""
        states = {}
        for part in list(self._parts.values()):
            try:
                state = _encode(part.save())
            except TypeError:
                # The part holds other objects. Do not ask again: saving may copy a whole model.
                del self._parts[part.name]
                continue
            except Exception:
                continue  # a callback may have no state yet
            is_empty = state == {"dict": []}
            if not is_empty:
                states[part.name] = state
        self._engine.publish_state(HISTORY, pack(states))


def _encode(value: Any) -> object:  # noqa: ANN401 (a callback's state can hold anything)
    """Tags each container with its type, which JSON would lose: ``(1,)`` is ``{"tuple": [1]}``.

    Raises:
        TypeError: If the value holds anything but scalars, text and the built-in containers.
    """
    if value is None or isinstance(value, (int, float, str)):
        return value
    if getattr(value, "shape", None) == ():  # a scalar of PyTorch or NumPy
        return {"tensor": [value.item()]} if torch.is_tensor(value) else _encode(value.item())
    if type(value) not in CONTAINERS.values():
        raise TypeError(type(value))
    items = value.items() if isinstance(value, dict) else value
    return {type(value).__name__: [_encode(item) for item in items]}


def _decode(value: object) -> object:
    if not isinstance(value, dict):
        return value
    ((tag, items),) = value.items()
    if tag == "tensor":
        return torch.tensor(items[0], device="cpu")
    return CONTAINERS[tag](map(_decode, items))
