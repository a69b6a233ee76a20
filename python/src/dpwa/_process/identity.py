"""The place of this process in the run: its ranks, and whether it is the main process."""

from __future__ import annotations

import contextlib
import ctypes
import os
import sys
from collections.abc import Iterator
from typing import NamedTuple, Protocol

from .._native import engine, library
from ..result import MergeResult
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


class CurrentTraining(Protocol):
    """The part of a training that decides which process is the main one, and lets it save."""

    @property
    def is_main(self) -> bool: ...

    @property
    def is_main_worker(self) -> bool: ...

    @property
    def result(self) -> MergeResult | None: ...

    def before_checkpoint(self) -> None: ...


_training: CurrentTraining | None = None
_is_island: bool | None = None  #: the choice made in init(), or None to detect it
_acts_as_main = False  #: set within acting_as_main()
_is_muted = False  #: set by mute()


class WorkerInfo(NamedTuple):
    """The rank and world size of a worker, from :func:`dpwa.init` and :func:`dpwa.worker_info`.

    Attributes:
        rank: The rank of this worker, from 0 to ``world_size - 1``. With the default names, ``w1``
            has rank 0.
        world_size: The number of workers in the run. An island counts as one worker.
        local_rank: The rank among the workers on this machine, starting at 0. It is always 0 under
            ``dpwa run``, which makes only one GPU visible to each worker.
    """

    rank: int
    world_size: int
    local_rank: int


def worker_info(
    name: str | None = None, config_file: str | os.PathLike[str] | None = None
) -> WorkerInfo:
    """Returns the rank and world size of this worker, without connecting to other workers.

    This is the counterpart of ``torch.distributed.get_rank()`` and ``get_world_size()``. You can
    call it before you have a model, for example to choose the files that this worker reads. A
    script that was started without a launcher and without a configuration file has rank 0 and world
    size 1.

    Args:
        name: The name of this worker in the configuration. Default: taken from the launcher's
            environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else
            ``dpwa.yaml``.

    Returns:
        The rank, world size and local rank that a :class:`dpwa.Training` or an adapter with the
            same arguments will have.

    Raises:
        ConfigurationError: If the configuration is invalid, or the launcher's environment variables
            contradict each other.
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
    """Returns ``True`` in the one process that should write checkpoints, and save the model.

    Use it where a DDP script tests ``rank == 0``. Until training starts, it is the worker that
    starts the run: rank 0, unless that replaces a lost one. After that, the result is
    :attr:`dpwa.Training.is_main`, so the next rank takes over if rank 0 fails or hangs. In an
    island, only the island's rank 0 can be the main process.
    """
    if _training and not _acts_as_main:
        return _training.is_main and not _is_muted
    return is_main_worker() and rank_in_island() == 0


def is_main_worker(info: WorkerInfo | None = None) -> bool:
    """Like :func:`is_main_process`, but ``True`` in every rank of the main process's island."""
    if _acts_as_main:
        return True
    if _training:
        return _training.is_main_worker and not _is_muted
    return starts_run(info or worker_info())


@contextlib.contextmanager
def acting_as_main() -> Iterator[None]:
    """Makes this worker the main process within a block, so that a framework writes its files."""
    global _acts_as_main
    before = _acts_as_main
    _acts_as_main = True
    try:
        yield
    finally:
        _acts_as_main = before


def mute(is_muted: bool) -> None:
    """Hides the role of the main process from the script, or shows it again."""
    global _is_muted
    _is_muted = is_muted


def is_acting_as_main() -> bool:
    return _acts_as_main


def starts_run(info: WorkerInfo) -> bool:
    """Returns whether a worker starts the run. A launcher knows if rank 0 is only a replacement."""
    if info.world_size == 1:
        return True
    return _launcher_flag("DPWA_STARTS_RUN", default=info.rank == 0)


def is_first_on_machine() -> bool:
    """Returns whether this worker prepares the files of its machine."""
    from_launcher = os.environ.get("DPWA_FIRST_ON_MACHINE")
    if from_launcher:
        return bool(int(from_launcher))
    return worker_info().local_rank == 0


def _launcher_flag(variable: str, default: bool) -> bool:
    return bool(int(os.environ.get(variable, default)))


def is_local_main_process() -> bool:
    """Returns ``True`` in the main process, and outside a training in each machine's first one."""
    if is_main_process():
        return True
    if _training is not None and _training.result is None:
        return False
    return is_first_on_machine() and rank_in_island() == 0


def is_island() -> bool:
    """Returns whether the ranks of this process group form one worker, even before it exists."""
    if _is_island is not None:
        return _is_island
    # When dpwa run starts a torchrun, all of its ranks inherit one DPWA_NAME, and so are one
    # worker.
    if not os.environ.get("DPWA_NAME") or os.environ.get("DPWA_ISLAND") == "0":
        return False
    is_under_torchrun = {"LOCAL_RANK", "WORLD_SIZE"} <= os.environ.keys()
    return is_under_torchrun or has_process_group()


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
    """Decides whether this process goes first in :func:`main_process_first`."""
    if _training is not None:
        return
    info = worker_info()
    if info.world_size > 1:
        is_first = _launcher_flag("DPWA_FIRST_ON_MACHINE", default=info.rank == 0)
        machine.preparation.begin(is_first and rank_in_island() == 0)


@contextlib.contextmanager
def main_process_first() -> Iterator[None]:
    """Lets a machine's first worker run a ``with`` block, and then its others, one at a time.

    Use it to download or preprocess a dataset: the first worker fills the cache, and the others
    then read from it. If that worker has failed, whichever arrives first takes its place. The
    workers must have the same user and working directory.

    Example::

        with dpwa.main_process_first():
            data = MNIST("data", download=True)
    """
    with machine.preparation.after_first():
        yield


def set_training(training: CurrentTraining) -> None:
    """Registers the training that :func:`is_main_process` consults."""
    global _training
    _training = training


def current_training() -> CurrentTraining | None:
    """Returns the training that has started last."""
    return _training


def choose_island(is_wanted: bool) -> None:
    """Overrides :func:`is_island`."""
    global _is_island
    hidden_variables = engine.environment().keys() - os.environ.keys()
    if is_wanted and "LOCAL_RANK" in hidden_variables:
        raise RuntimeError(
            "An earlier call to dpwa.init() has already made each rank a separate worker. To "
            "form an island, call dpwa.init(island=True) before anything else from Dpwa."
        )
    _is_island = is_wanted
