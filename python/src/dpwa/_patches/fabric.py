"""Makes Lightning Fabric show the run's main process, rank and world size. These are all the members of ``Fabric`` that Dpwa patches."""
from __future__ import annotations

import functools
import os
import sys
from typing import Any, Callable

from .._native.engine import LOGGER
from .._process import identity
from . import versions

PATCHED = ("global_rank", "world_size", "is_global_zero", "print", "rank_zero_first", "save", "all_gather", "all_reduce")


def patch(module: Any, info: identity.WorkerInfo) -> None:
    """Patches the class ``Fabric`` of a module. Its strategy keeps the values of its own process group, which its collectives need."""
    fabric = module.Fabric
    versions.require(module.__name__.partition(".")[0], fabric, PATCHED)
    rank, size, save, gather, reduce = fabric.global_rank.fget, fabric.world_size.fget, fabric.save, fabric.all_gather, fabric.all_reduce
    fabric.global_rank = property(lambda self: info.rank * size(self) + rank(self))
    fabric.world_size = property(lambda self: info.world_size * size(self))
    fabric.is_global_zero = property(lambda _: identity.is_main_process())
    fabric.print = lambda _, *values, **options: print(*values, **options) if identity.is_main_process() else None
    fabric.rank_zero_first = lambda _, local=False: identity.main_process_first()
    fabric.save = functools.wraps(save)(lambda self, path, *rest, **options: _save(path, lambda: save(self, path, *rest, **options)))

    @functools.wraps(gather)
    def all_gather(self: Any, *arguments: Any, **options: Any) -> Any:
        _warn_once("all_gather")
        return gather(self, *arguments, **options)

    # Each worker evaluates all data, so its mean is already that of the run.
    @functools.wraps(reduce)
    def all_reduce(self: Any, data: Any, group: Any = None, reduce_op: Any = "mean") -> Any:
        if reduce_op not in ("mean", "avg"):
            _warn_once("all_reduce")
        return reduce(self, data, group, reduce_op)

    fabric.all_gather, fabric.all_reduce = all_gather, all_reduce
    if not identity.is_island():
        sys.modules[module.__name__.removesuffix(".fabric") + ".utilities.rank_zero"].rank_zero_only.rank = info.rank  # for the loggers


def _save(path: Any, write: Callable[[], None]) -> None:
    """Writes in the main worker. After the final merge, the next worker steps in if that fails."""
    def write_final() -> str:
        write()
        return os.fspath(path) if "://" in os.fspath(path) else os.path.abspath(path)

    training = identity.current_training()
    if training and training._result:
        training._result._save_in_place("a checkpoint of Fabric", write_final, all_ranks=True)
    elif identity.is_main_worker():
        write()


@functools.cache
def _warn_once(collective: str) -> None:
    LOGGER.warning("With Dpwa, fabric.%s includes only this worker, although fabric.world_size counts all of them. For the loss and the "
                   "tokens of the whole run, use training.metrics.", collective)
