"""Seeds and swaps the global random number generators of PyTorch, Python and NumPy."""

from __future__ import annotations

import contextlib
import random
import sys
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import torch


def seed_all(seed: int) -> None:
    """Seeds all generators, including those of the GPUs."""
    torch.manual_seed(seed % 2**32)
    seed_host(seed)


class _State(NamedTuple):
    pytorch: torch.Tensor
    python: tuple[Any, ...]
    numpy: object  #: ``None`` if NumPy had not been imported
    others: list[torch.Tensor]


class Generators:
    """A separate state of the CPU generators, for code that must draw alike in all workers.

    Args:
        others: Further generators that the code draws from, such as a sampler's.
    """

    def __init__(self, seed: int, others: Sequence[torch.Generator] = ()) -> None:
        self._others = others
        own = self._get_state()
        self.reseed(seed)
        self._state = self._get_state()
        self._set_state(own)

    def reseed(self, seed: int) -> None:
        """Seeds the generators. Call it within :meth:`active`."""
        seed_host(seed)
        for generator in self._others:
            generator.manual_seed(seed % 2**32)

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Runs a block with this state, without affecting the script's random numbers."""
        own = self._get_state()
        self._set_state(self._state)
        try:
            yield
        finally:
            self._state = self._get_state()
            self._set_state(own)

    def _get_state(self) -> _State:
        numpy = sys.modules.get("numpy")
        return _State(
            torch.get_rng_state(),
            random.getstate(),
            numpy.random.get_state() if numpy else None,
            [one.get_state() for one in self._others],
        )

    def _set_state(self, state: _State) -> None:
        torch.set_rng_state(state.pytorch)
        random.setstate(state.python)
        if state.numpy:
            sys.modules["numpy"].random.set_state(state.numpy)
        for generator, own in zip(self._others, state.others):
            generator.set_state(own)


def seed_host(seed: int) -> None:
    """Seeds the generators of the CPU."""
    seed %= 2**32
    torch.default_generator.manual_seed(seed)
    random.seed(seed)
    if numpy := sys.modules.get("numpy"):
        numpy.random.seed(seed)
