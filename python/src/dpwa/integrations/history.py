"""Passes a framework's log and the state of its callbacks to the workers that join later. It is JSON, so nothing is unpickled."""

from __future__ import annotations

import base64
import contextlib
import json
import zlib
from collections.abc import Iterable
from typing import Any, Callable

import torch

from .._native.abi import HISTORY
from .._native.engine import LOGGER

CONTAINERS: dict[str, Any] = {"dict": dict, "list": list, "tuple": tuple, "set": set}


class History:
    """The parts of a framework's state that consist of numbers and text. One with weights or other objects stays with its worker.

    Args:
        parts: The name of each part, and the functions that save and load it.
    """

    def __init__(
        self, training: Any, parts: Iterable[tuple[str, Callable[[], Any], Callable[[Any], Any]]]
    ) -> None:
        self._worker = training.worker
        self._parts = (
            {name: (save, load) for name, save, load in parts} if training.world_size > 1 else {}
        )

    def load(self) -> None:
        """Takes the state that has come from a peer or the relay. All ranks of an island must call it."""
        text = self._worker.core.take_state(HISTORY)
        for name, state in unpack(text).items() if text else ():
            try:
                if name in self._parts:
                    self._parts[name][1](_decode(state))
            except Exception as error:
                LOGGER.warning(
                    "%s begins again in this worker, because it cannot load the state of the run: %r",
                    name,
                    error,
                )

    def publish(self) -> None:
        states = {}
        for name, (save, _) in list(self._parts.items()):
            with contextlib.suppress(Exception):  # a callback may have no state yet
                try:
                    states[name] = _encode(save())
                except TypeError:
                    del self._parts[name]  # saving it may copy a whole model
        self._worker.core.publish_state(
            HISTORY,
            pack({name: state for name, state in states.items() if state != {"dict": []}}),
        )


def pack(value: Any) -> bytes:
    return base64.b64encode(zlib.compress(json.dumps(value, default=float).encode()))


def unpack(text: str | bytes) -> Any:
    return json.loads(zlib.decompress(base64.b64decode(text)))


def _encode(value: Any) -> Any:
    if value is None or isinstance(value, (int, float, str)):
        return value
    if getattr(value, "shape", None) == ():
        return {"tensor": [value.item()]} if torch.is_tensor(value) else _encode(value.item())
    if type(value) not in CONTAINERS.values():
        raise TypeError(type(value))
    return {
        type(value).__name__: [
            _encode(part) for part in (value.items() if isinstance(value, dict) else value)
        ]
    }


def _decode(value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    ((kind, parts),) = value.items()
    return (
        torch.tensor(parts[0], device="cpu")
        if kind == "tensor"
        else CONTAINERS[kind](map(_decode, parts))
    )
