"""Shards a ``DataLoader`` among the workers, and connects its batches to the plan of the run.

Workers differ in speed and may leave, so they have no fixed shards. Instead, the engine chooses
the samples of each batch from those that the model has not trained on yet:

1. :func:`divide` copies the script's loader, and gives the copy a ``Share`` as its sampler.
2. For each batch, the share *draws* some *positions* from the engine. A position is the number of
   a sample, counted across all epochs.
3. An ``Order``, which is the same in all workers, maps the positions to the indices of the dataset
   or to the items of a stream.
4. The loader prefetches, so a batch reaches the model some time later. The training loop then
   tells the :class:`Feed` that it has *consumed* the batch, which counts when the step ends.

A *pass* is one iteration over a loader. It need not line up with an epoch of the run.
"""

from .content import DataHashes, describe_samples, sample_fields
from .divide import divide, workers_per_step
from .feed import Feed
from .loaders import length_of, share_of, steps_per_epoch
from .plans import plan_for
from .streams import StreamState

__all__ = [
    "DataHashes",
    "Feed",
    "StreamState",
    "describe_samples",
    "divide",
    "length_of",
    "plan_for",
    "sample_fields",
    "share_of",
    "steps_per_epoch",
    "workers_per_step",
]
