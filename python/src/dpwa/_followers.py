"""State that follows the weights, and would keep the old ones after a worker has received the run's."""
from __future__ import annotations

import contextlib
import difflib
import gc
import logging
import math
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import torch

from ._native.abi import STALE_AVERAGES
from ._native.engine import LOGGER, tell
from .adapters._changes import sample_of
from .adapters.pytorch import SEARCH_EVERY, DpwaPyTorchAdapter
from .data._hashes import summary_of_tensor

# The keys under which schedule-free optimizers and Lookahead keep the weights that they pull the model towards.
OPTIMIZER_COPIES = ("z", "slow_buffer", "lookahead_slow_buff")

PLAIN = (torch.Tensor, torch.nn.Parameter)

# A list with more items is a dataset, and no copy of a model.
MAX_TENSORS = 20_000


class Copy(NamedTuple):
    """A module, list or dictionary with the old weights. An update may replace its tensors, so they are known by their places."""

    owner: Any
    size: int
    places: list[tuple[int, torch.Tensor]]  #: the index of each tensor, and the weight that it copies
    sample: Any  #: exact elements of the first of them
    key: Any  #: its rounded elements

    def pairs(self) -> list[tuple[torch.Tensor, torch.Tensor]]:
        tensors = _tensors_of(self.owner)
        return [(tensors[place], weight) for place, weight in self.places]


class Followers:
    """Restarts moving averages from the received weights.

    A script need not declare its average, so this class searches the process for copies of the old weights. It restarts only
    those that begin to drift, because a teacher or a reference model must stay as it is.
    """

    def __init__(self, worker: DpwaPyTorchAdapter) -> None:
        self.copies: list[Copy] = []
        self._worker = worker

    def enter(self, optimizers: Sequence[torch.optim.Optimizer]) -> None:
        """Lets the engine enter the run, which may replace the weights."""
        worker, tensors = self._worker, self._worker._tensors()
        trained = {id(tensors.get(name)) for name in worker._names if name not in worker._averages.names}
        weights = [one for one in _tensors_of(worker._net) if id(one) in trained]
        keys = [_key(one) for one in weights]
        if not (received := worker._ask("enter")):
            return
        stale = [(state[key], weight) for one in optimizers for weight, state in one.state.items() if isinstance(state, dict)
                 for key in OPTIMIZER_COPIES if torch.is_tensor(state.get(key)) and state[key].shape == weight.shape]
        _restart(stale, "The optimizer's copy of the weights")
        if received == STALE_AVERAGES:
            sources = worker._averages.sources
            _restart([(tensors[average], tensors[weight]) for average, weight in sources.items() if weight in tensors],
                     "The relay's moving average is out of date, so it")
            if worker._averages.names - sources.keys():
                LOGGER.warning("The relay's moving average is out of date, and stays so because it matches no single trained submodule.")
        self.copies += _find_copies(weights, keys, seen={id(tensors.get(name)) for name in worker._names})

    def stepped(self, steps: int) -> None:
        # A check waits for the device.
        if steps & (steps - 1) == 0 or steps % SEARCH_EVERY == 0:
            self.copies = [one for one in self.copies if _watch(one)]

    def end(self, is_rerun: bool) -> None:
        """In a rerun, no step shows which copy is an average. One that stayed untrained could overwrite the saved model."""
        self.stepped(0)
        if self.copies and is_rerun:
            _restart([pair for copy in self.copies for pair in copy.pairs()], "Each copy of the initial weights")
            LOGGER.warning("This worker has taken no step, so it cannot tell a moving average from a reference model. Both now have the "
                           "final weights, so do not compare with such a copy, or reset the model from it.")
        self.copies = []


def _find_copies(weights: list[torch.Tensor], keys: list[Any], seen: set[int]) -> Iterator[Copy]:
    """Aligns each collection of tensors with the old weights' ``keys``, because constant tensors, such as zeros, all look alike."""
    shapes, known = {one.shape for one in weights}, set(keys) - {None}
    for owner, tensors in sorted(_collections(), key=lambda found: -len(found[1])):
        equal = [(place, key) for place, one in enumerate(tensors)
                 if id(one) not in seen and not one.is_nested and one.shape in shapes and (key := _key(one)) in known]
        seen.update(map(id, tensors))
        blocks = difflib.SequenceMatcher(None, [key for _, key in equal], keys, autojunk=False).get_matching_blocks() if equal else []
        places = [(equal[own + i][0], weights[old + i]) for own, old, size in blocks if any(map(_varies, keys[old:old + size]))
                  for i in range(size)]
        # The weight that the run has moved most shows a drift first. Many averages copy their buffers instead.
        places.sort(key=lambda pair: -pair[1].requires_grad * _distance(tensors[pair[0]], _key(pair[1])))
        if places and _key(first := tensors[places[0][0]]) != _key(places[0][1]):
            yield Copy(owner, len(tensors), places, sample_of(first), _key(first))


def _watch(copy: Copy) -> bool:
    """Restarts a copy that has drifted. Returns whether it is unchanged, and so must be watched on."""
    tensors, (place, weight) = _tensors_of(copy.owner), copy.places[0]
    if len(tensors) != copy.size or any(tensors[own].shape != one.shape for own, one in copy.places):
        return False
    first, now = tensors[place], sample_of(tensors[place])
    if not now or now[0] != copy.sample[0] or now == copy.sample:
        return now == copy.sample
    # A copy that has jumped to the present weights, as for the best model so far, needs no help.
    if first.grad is None and _distance(first, copy.key) < _distance(first, _key(weight)):
        _restart(copy.pairs(), "A moving average of the program")
    return False


@torch.no_grad()
def _restart(pairs: list[tuple[torch.Tensor, torch.Tensor]], subject: str) -> None:
    for copy, weight in pairs:
        copy.data.copy_(weight)
    if pairs:
        tell(logging.INFO, "%s begins again from the weights that this worker has received.", subject)


def _collections() -> Iterator[tuple[Any, list[torch.Tensor]]]:
    for one in gc.get_objects():
        kind = type(one)  # isinstance would run the code of proxies
        is_module = issubclass(kind, torch.nn.Module)
        if is_module or (kind in (list, dict, OrderedDict) and 0 < len(one) < MAX_TENSORS):
            with contextlib.suppress(Exception):  # the object may be half built, or in use by another thread
                if (is_module or type(one[0] if kind is list else next(iter(one.values()))) in PLAIN) and (tensors := _tensors_of(one)):
                    yield one, tensors


def _tensors_of(owner: Any) -> list[torch.Tensor]:
    """Returns the tensors of a collection. Those of a module have the order of its ``state_dict()``."""
    if isinstance(owner, torch.nn.Module):
        owner = [one for part in owner.modules() for one in (*part._parameters.values(), *part._buffers.values())]
    return [one for one in (owner.values() if isinstance(owner, dict) else owner) if type(one) in PLAIN]


def _distance(tensor: torch.Tensor, key: Any) -> float:
    return math.dist(_key(tensor)[1], key[1])


def _key(tensor: torch.Tensor) -> Any:
    summary = summary_of_tensor(tensor) if tensor.is_floating_point() else None
    return summary and (summary[0], tuple(summary[1]))


def _varies(key: Any) -> bool:
    return len(set(key[1])) > 1
