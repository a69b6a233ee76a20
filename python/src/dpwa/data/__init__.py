"""Shards a ``DataLoader`` among the workers, and connects its batches to the plan of the run."""

from ._feed import Feed
from ._loaders import divide, length_of, share_of, steps_per_epoch, workers_per_step

__all__ = ["Feed", "divide", "length_of", "share_of", "steps_per_epoch", "workers_per_step"]
