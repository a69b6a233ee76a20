"""Passes a framework's log and the state of its callbacks to the workers that join later.

After a resume, a framework restores these from its checkpoint. A worker that joins late has no
checkpoint, so its early stopping, for example, would begin again. Each worker therefore publishes
its *history*, and the engine sends that along with the model. It is JSON, so that nothing from the
network is unpickled.

Any text from a peer could be a path that a callback then writes to or deletes. So a worker takes
only the numbers from a history, and only for the entries that its own callback has. Text could also
be a secret, so only its hash is sent, which is enough to warn of a difference.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import math
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Callable, NamedTuple

import torch

from .._native import received
from .._native.abi import HISTORY
from .._native.log import LOGGER
from .._native.received import MalformedError, pack, unpack

if TYPE_CHECKING:
    from ..training import Training

CONTAINERS: dict[str, type] = {"dict": dict, "list": list, "tuple": tuple, "set": set}

# Lightning's EarlyStopping only shows this text, so its loss is not worth a warning.
DESCRIPTIONS = {"stopping_reason_message"}

# Stands for an entry that only the peer's state has.
MISSING = object()


class HistoryPart(NamedTuple):
    """One piece of a framework's state, such as its log or a callback."""

    #: The same in all workers. It also begins the warning if the part cannot be loaded.
    name: str
    save: Callable[[], object]
    #: Receives what ``save`` has returned in another worker. It must not trust that value.
    load: Callable[[Any], object]


def callback_part(
    name: str, callback: object, save: Callable[[], Any], load: Callable[[Any], object]
) -> HistoryPart:
    """Returns the part for a callback. ``load`` gets its own state with the numbers of the peer."""

    def load_numbers(peer_state: dict[Any, Any]) -> None:
        state = dict(save())
        for key in peer_state.keys() - received.settings_of(callback):
            with contextlib.suppress(KeyError, MalformedError):
                state[key] = _with_numbers(state[key], peer_state[key])
        as_sent = _with_hashed_text(state)
        skipped = [
            key
            for key, value in peer_state.items()
            if key not in DESCRIPTIONS and not _is_same(as_sent.get(key, MISSING), value)
        ]
        load(state)
        if skipped:
            LOGGER.warning(
                "%s does not continue these entries of the run's state: %.200a. A worker takes "
                "only numbers from its peers, and only for entries that its own callback has and "
                "that are no arguments of its constructor.",
                name,
                skipped,
            )

    return HistoryPart(name, lambda: _with_hashed_text(save()), load_numbers)


def metrics_in(entry: dict[Any, Any]) -> dict[str, Any]:
    """Returns the numbers among a peer's metrics. Scripts put names and values into file names."""
    return {
        key: value for key, value in entry.items() if received.is_name(key) and _is_number(value)
    }


class History:
    """Shares the parts that consist of plain values, but none with weights or other objects."""

    def __init__(self, training: Training, parts: Iterable[HistoryPart]) -> None:
        self._engine = training.core.engine
        self._parts = {part.name: part for part in parts} if training.core.has_peers else {}

    def load(self) -> None:
        """Loads the history that came with the model. All ranks of an island must call it."""
        text = self._engine.take_state(HISTORY)
        if not text:
            return
        try:
            states = unpack(text)
        except MalformedError as error:
            LOGGER.warning("Ignoring the run's log and the state of its callbacks: %s.", error)
            return
        for name, state in states.items():
            if name not in self._parts:
                continue
            try:
                self._parts[name].load(_decode(state))
            except Exception as error:
                LOGGER.warning(
                    "%s begins again in this worker, because it cannot load the state of the run: "
                    "%.200a",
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
        return torch.tensor(received.scalar(items[0]), device="cpu")
    return CONTAINERS[tag](map(_decode, items))


def _with_hashed_text(value: Any) -> Any:  # noqa: ANN401 (a state can hold anything)
    """Replaces all text in a state with its hash, except for the keys of dicts."""
    if isinstance(value, str):
        return hashlib.sha256(value.encode(errors="surrogatepass")).hexdigest()[:16]
    if type(value) is dict:
        return {key: _with_hashed_text(item) for key, item in value.items()}
    if type(value) in CONTAINERS.values():
        return type(value)(map(_with_hashed_text, value))
    return value


def _is_number(value: object) -> bool:
    if isinstance(value, int):
        return value.bit_length() <= 64  # a larger one cannot be converted to a float or a tensor
    return isinstance(value, float) or getattr(value, "shape", None) == ()


def _with_numbers(own: Any, peer: Any) -> object:  # noqa: ANN401 (a state can hold anything)
    """Returns this worker's value with the numbers of the peer's. All text stays as it is.

    Raises:
        MalformedError: If the peer's value has another structure, or text in a new place.
    """
    is_unset = own is None or own is MISSING
    if peer is None or isinstance(peer, str):
        if own is MISSING and peer is not None:
            raise MalformedError("it has text")
        return None if is_unset else own
    if _is_number(peer) and is_unset:
        return peer
    if _is_number(peer) and _is_number(own):
        return _number_like(own, peer)
    if type(peer) not in CONTAINERS.values() or not (is_unset or type(own) is type(peer)):
        raise MalformedError("it has another type")

    if isinstance(peer, dict):
        return _dict_with_numbers({} if is_unset else own, peer)
    own_items = [] if is_unset else list(own)
    if not all(map(_is_number, own_items[len(peer) :])):
        raise MalformedError("it would remove more than numbers")
    counterparts = itertools.chain(own_items, itertools.repeat(MISSING))
    return type(peer)(map(_with_numbers, counterparts, peer))


def _number_like(own: object, peer: float | torch.Tensor) -> object:
    """Returns a tensor for a tensor and a float for a float, because the callback relies on that.

    An integer can become a float, because a sum or a best score often begins as 0.
    """
    value = peer.item() if isinstance(peer, torch.Tensor) else peer
    if isinstance(own, torch.Tensor):
        return torch.tensor(value, dtype=torch.result_type(own, value), device=own.device)
    return float(value) if isinstance(own, float) else value


def _is_same(own: Any, peer: Any) -> bool:  # noqa: ANN401 (a state can hold anything)
    """Compares two values of a state. Unlike ``==``, it takes NaN for equal to itself."""
    if isinstance(peer, dict) and isinstance(own, dict):
        return own.keys() == peer.keys() and all(_is_same(own[key], peer[key]) for key in peer)
    if isinstance(peer, (list, tuple)) and isinstance(own, type(peer)):
        return len(own) == len(peer) and all(map(_is_same, own, peer))
    if _is_number(peer) and _is_number(own) and math.isnan(peer):
        return math.isnan(own)
    return bool(own == peer)


def _dict_with_numbers(own: dict[Any, Any], peer: dict[Any, Any]) -> dict[Any, Any]:
    """A peer may add and remove keys that are numbers, such as epochs, but no others."""
    result = {key: value for key, value in own.items() if key in peer or not _is_number(key)}
    for key, value in peer.items():
        if key not in own and not _is_number(key):
            raise MalformedError("it has another key")
        result[key] = _with_numbers(own.get(key, MISSING), value)
    return result
