"""The place of this process in the run: its worker's rank, its rank in an island, and whether it is the main process."""

from __future__ import annotations

import contextlib
import ctypes
import os
import sys
from collections.abc import Iterator
from typing import Any, NamedTuple, Protocol

from .._native import engine, library
from . import machine

# In an island, these variables describe the ranks of the island, not the workers of the run.
TORCHRUN = (
    "RANK",
    "LOCAL_RANK",
    "WORLD_SIZE",
    "LOCAL_WORLD_SIZE",
    "MASTER_ADDR",
    "MASTER_PORT",
    "TORCHELASTIC_RUN_ID",
    "TORCHELASTIC_ERROR_FILE",
)

_training: Training | None = None
_is_island: bool | None = None  #: the choice made in init(), or None to detect it


class Training(Protocol):
    """The part of :class:`dpwa.Training` that decides on the main process."""

    result: Any

    @property
    def is_main(self) -> bool: ...

    @property
    def is_main_worker(self) -> bool: ...


class WorkerInfo(NamedTuple):
    """The rank and world size of a worker, as returned by :func:`dpwa.init` and :func:`dpwa.worker_info`.

    Attributes:
        rank: The rank of this worker, from 0 to ``world_size - 1``. With the default names, ``w1`` has rank 0.
        world_size: The number of workers in the run. An island counts as one worker.
        local_rank: The rank among the workers on this machine, starting at 0. It is always 0 under ``dpwa run``, which
            makes only one GPU visible to each worker.
    """

    rank: int
    world_size: int
    local_rank: int


def worker_info(
    name: str | None = None, config_file: str | os.PathLike[str] | None = None
) -> WorkerInfo:
    """Returns the rank and world size of this worker, without connecting to other workers.

    This is the counterpart of ``torch.distributed.get_rank()`` and ``get_world_size()``. You can call it before you
    have a model, for example to choose the files that this worker reads. A script that was started without a launcher
    and without a configuration file has rank 0 and world size 1.

    Args:
        name: The name of this worker in the configuration. Default: taken from the launcher's environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else ``dpwa.yaml``.

    Returns:
        The rank, world size and local rank that a :class:`dpwa.Training` or an adapter with the same arguments will
            have.

    Raises:
        ConfigurationError: If the configuration is invalid, or the launcher's environment variables contradict each
            other.
    """
    if is_island():
        engine.withhold(TORCHRUN)
    numbers = [ctypes.c_int32() for _ in WorkerInfo._fields]
    engine.check(
        engine.load().dpwa_worker_info(
            library.options(name, config_file, engine.environment()), *numbers
        )
    )
    return WorkerInfo(*(number.value for number in numbers))


def is_main_process() -> bool:
    """Returns ``True`` in the one process that should write checkpoints, save the model and upload it.

    Use it where a DDP script tests ``rank == 0``. Until training starts, it is the worker that starts the run: rank 0,
    unless that replaces a lost one. After that, the result is :attr:`dpwa.Training.is_main`, so the next rank takes
    over if rank 0 fails or hangs. In an island, only the island's rank 0 can be the main process.
    """
    return _training.is_main if _training else is_main_worker() and rank_in_island() == 0


def is_main_worker(info: WorkerInfo | None = None) -> bool:
    """Like :func:`is_main_process`, but returns ``True`` in every rank of the main process's island."""
    return _training.is_main_worker if _training else starts_run(info or worker_info())


def starts_run(info: WorkerInfo) -> bool:
    return info.world_size == 1 or bool(int(os.environ.get("DPWA_STARTS_RUN", info.rank == 0)))


def is_first_on_machine() -> bool:
    return bool(int(os.environ.get("DPWA_FIRST_ON_MACHINE") or worker_info().local_rank == 0))


def is_local_main_process() -> bool:
    """Returns ``True`` in the process that prepares this machine's files, and during a training in the main process."""
    is_training = _training is not None and _training.result is None
    return is_main_process() or (
        not is_training and is_first_on_machine() and rank_in_island() == 0
    )


def is_island() -> bool:
    """Returns whether the ranks of this process group form one worker. Works before the group is initialized."""
    if _is_island is not None:
        return _is_island
    # If a launcher has named the worker from outside, all ranks have the same name.
    is_named = bool(os.environ.get("DPWA_NAME")) and os.environ.get("DPWA_ISLAND") != "0"
    return is_named and (has_process_group() or {"LOCAL_RANK", "WORLD_SIZE"} <= os.environ.keys())


def rank_in_island() -> int:
    """Returns the rank of this process within its island, or 0 if it is not part of one."""
    if not is_island():
        return 0
    if has_process_group():
        return sys.modules["torch"].distributed.get_rank()
    return int(os.environ.get("RANK") or os.environ.get("LOCAL_RANK") or 0)


def has_process_group() -> bool:
    distributed = sys.modules.get("torch.distributed")
    return distributed is not None and distributed.is_available() and distributed.is_initialized()


def begin_preparation() -> None:
    if _training is None and (info := worker_info()).world_size > 1:
        machine.begin_preparation(
            is_first=bool(int(os.environ.get("DPWA_FIRST_ON_MACHINE", info.rank == 0)))
            and rank_in_island() == 0
        )


@contextlib.contextmanager
def main_process_first() -> Iterator[None]:
    """A context manager that lets a machine's first worker run a block, and then its other workers, one at a time.

    Use it to download or preprocess a dataset: the first worker fills the cache, and the others then read from it. If
    that worker has failed, whichever arrives first takes its place. The workers must have the
    same user and working directory.

    Example::

        with dpwa.main_process_first():
            data = MNIST("data", download=True)
    """
    with machine.after_first():
        yield


def set_training(training: Training) -> None:
    """Registers the training that :func:`is_main_process` consults."""
    global _training
    _training = training


def current_training() -> Training | None:
    """Returns the training that has started last."""
    return _training


def choose_island(is_wanted: bool) -> None:
    global _is_island
    if is_wanted and "LOCAL_RANK" in engine.environment().keys() - os.environ.keys():
        raise RuntimeError(
            "An earlier call to dpwa.init() has already made each rank a separate worker. To form an island, call "
            "dpwa.init(island=True) before anything else from Dpwa."
        )
    _is_island = is_wanted
