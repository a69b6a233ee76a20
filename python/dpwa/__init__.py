"""Train with several workers that average their models with random peers in the background."""
from typing import Any

from ._engine import ConfigurationError
from ._place import Place, init, place
from .result import MergeResult, RunSummary, WorkerShare
from .worker import Shard, UpdateResult, Worker

__version__ = "0.1.0"
__all__ = ["ConfigurationError", "MergeResult", "Place", "RunSummary", "Shard", "UpdateResult", "Worker", "WorkerShare", "init", "place"]


def __getattr__(name: str) -> Any:
    # These need PyTorch, which the package does not.
    if name == "join":
        from .loop import join
        return join
    if name == "Training":
        from .training import Training
        return Training
    raise AttributeError(f"module 'dpwa' has no attribute '{name}'")
