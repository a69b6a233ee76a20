"""Reads a few samples of an indexed dataset in the same way in every worker."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator
from typing import Any

from torch.utils.data import DataLoader

from .._process.randomness import Generators, seed_host
from .attributes import stored_fields
from .fields import Field, Sample, elements_of, fields_in
from .loaders import processes_of


def read_fields(loader: DataLoader, indices: list[Any]) -> list[Field]:
    """Returns the fields of some samples that depend only on the index, and perhaps on the seed.

    Augmented images count too, because they may be all that shows another order of the classes.
    The last read goes backwards, which exposes what depends on earlier reads, such as a mosaic.
    """
    count = len(indices)
    first = list(enumerate(indices))
    reseeded = list(enumerate(indices, start=count))
    try:
        with Generators(0).active():
            samples = _read(loader, [*first, *reseeded, *reversed(first)])
            fields = fields_in(list(itertools.islice(samples, count)))
            with_other_seeds = fields_in(list(itertools.islice(samples, count)))
            if fields == with_other_seeds:
                return fields
            repeated = fields_in(list(samples)[::-1])
    except Exception:
        # A broken sample fails again during the training, where the script expects the error.
        return []

    comparable = [
        field if field in with_other_seeds else field.as_random()
        for field in fields
        if field in repeated and (field.is_numeric or field in with_other_seeds)
    ]
    # The script never reads its dataset's attributes in this way, so they need not allow it.
    with contextlib.suppress(Exception):
        comparable.extend(stored_fields(loader.dataset, indices))
    return comparable


def _read(loader: DataLoader, reads: list[tuple[int, Any]]) -> Iterator[Sample]:
    """Reads a sample for each pair of a seed and an index."""
    # A dataset may open its files on first use. If the script leaves that to loader processes,
    # this read must not open them in their parent.
    options = processes_of(loader)
    if options:
        options["num_workers"] = 1

    seeds, indices = zip(*reads)
    is_batched = loader.batch_sampler is not None  # a dataset may only have __getitems__
    samples = DataLoader(
        loader.dataset,
        batch_size=1 if is_batched else None,
        sampler=[indices[0], *indices],  # the first one only lets the collate function run
        collate_fn=_SeedingCollate(list(seeds), is_batched),
        **options,
    )
    return itertools.islice(samples, 1, None)


class _SeedingCollate:
    """Converts a sample, and seeds the process that has read it for the next one."""

    def __init__(self, seeds: list[int], is_batched: bool) -> None:
        self._seeds = seeds
        self._is_batched = is_batched

    def __call__(self, sample: object) -> Sample:
        if self._seeds:
            seed_host(self._seeds.pop(0))
        if self._is_batched and isinstance(sample, list) and len(sample) == 1:
            sample = sample[0]
        return elements_of(sample)
