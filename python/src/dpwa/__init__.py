"""Data-parallel training in which each worker averages with random peers in the background."""

from importlib import import_module, metadata
from typing import TYPE_CHECKING

from ._native.engine import ConfigurationError
from ._process.identity import WorkerInfo, is_main_process, main_process_first, worker_info
from .factors import StepFactors
from .launch import init
from .methods import OneWayMethod, WeightBlock
from .metrics import Metrics
from .result import MergeResult, RunSummary, UpdateResult, WorkerShare
from .simulation import CurvePoint, LearningCurve, SimulatedWorker, simulate
from .worker import Worker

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
    "StepFactors",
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


# These need PyTorch, and the rest of the package does not, so they are imported on first use.
_LAZY_MODULES = {"Training": ".training", "join": ".loop", "load_weights": ".weights"}


def __getattr__(name: str) -> object:
    if name in _LAZY_MODULES:
        return getattr(import_module(_LAZY_MODULES[name], __name__), name)
    if name == "__version__":
        return metadata.version(__name__)
    raise AttributeError(f"module 'dpwa' has no attribute '{name}'")
