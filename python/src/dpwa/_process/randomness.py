"""Seeds and swaps the global random number generators of PyTorch, Python and NumPy."""

from __future__ import annotations

import contextlib
import random
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import torch


def seed_all(seed: int) -> None:
    """Seeds all generators, including those of the GPUs."""
    torch.manual_seed(seed % 2**32)
    _seed_host(seed)


class Generators:
    """A separate state of the CPU generators, for code that must draw the same random numbers in all workers.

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
        _seed_host(seed)
        for generator in self._others:
            generator.manual_seed(seed % 2**32)

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Runs a block with this state, without affecting the random numbers that the script draws."""
        own = self._get_state()
        self._set_state(self._state)
        try:
            yield
        finally:
            self._state = self._get_state()
            self._set_state(own)

    def _get_state(self) -> tuple[Any, ...]:
        numpy = sys.modules.get("numpy")
        return (
            torch.get_rng_state(),
            random.getstate(),
            numpy and numpy.random.get_state(),
            [one.get_state() for one in self._others],
        )

    def _set_state(self, state: tuple[Any, ...]) -> None:
        torch.set_rng_state(state[0])
        random.setstate(state[1])
        if state[2]:
            sys.modules["numpy"].random.set_state(state[2])
        for generator, own in zip(self._others, state[3]):
            generator.set_state(own)


def _seed_host(seed: int) -> None:
    seed %= 2**32
    torch.default_generator.manual_seed(seed)
    random.seed(seed)
    if numpy := sys.modules.get("numpy"):
        numpy.random.seed(seed)
