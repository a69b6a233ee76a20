"""Data-parallel training in which each worker averages its model with random peers in the background."""

from importlib import import_module, metadata
from typing import TYPE_CHECKING, Any

from ._native.engine import ConfigurationError
from ._process import (
    opened_files as _opened_files,  # noqa: F401 (it must see the checkpoints that are loaded before dpwa.join)
)
from ._process.identity import WorkerInfo, is_main_process, main_process_first, worker_info
from .launch import init
from .methods import OneWayMethod, WeightBlock
from .metrics import Metrics
from .result import MergeResult, RunSummary, WorkerShare
from .simulation import CurvePoint, LearningCurve, SimulatedWorker, simulate
from .worker import UpdateResult, Worker

if TYPE_CHECKING:
    from .loop import join
    from .training import Training
    from .weights import load_weights

__all__ = [
    "ConfigurationError",
    "CurvePoint",
    "LearningCurve",
    "MergeResult",
    "Metrics",
    "OneWayMethod",
    "RunSummary",
    "SimulatedWorker",
    "Training",
    "UpdateResult",
    "WeightBlock",
    "Worker",
    "WorkerInfo",
    "WorkerShare",
    "init",
    "is_main_process",
    "join",
    "load_weights",
    "main_process_first",
    "simulate",
    "worker_info",
]


def __getattr__(name: str) -> Any:
    # Imported lazily, because these need PyTorch and the rest of the package does not.
    if name in ("Training", "join", "load_weights"):
        return getattr(
            import_module(".weights" if name == "load_weights" else ".loop", __name__), name
        )
    if name == "__version__":
        return metadata.version(__name__)
    raise AttributeError(f"module 'dpwa' has no attribute '{name}'")
