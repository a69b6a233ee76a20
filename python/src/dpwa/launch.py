"""The place of a worker among all workers, which is known before there is a model."""
from __future__ import annotations

import contextlib
import ctypes
import os
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from . import _machine, _notebook
from ._native import engine, library

if TYPE_CHECKING:
    from .training import Training

MPIRUN = ("OMPI_COMM_WORLD_SIZE", "PMI_SIZE", "MV2_COMM_WORLD_SIZE")

# By these variables, frameworks decide to create a process group and to wrap the model in DistributedDataParallel.
LAUNCHER = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "TORCHELASTIC_RUN_ID", *MPIRUN)

# In an island, these variables number its ranks, and not the workers.
TORCHRUN = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT", "TORCHELASTIC_RUN_ID",
            "TORCHELASTIC_ERROR_FILE")

# Without a seed of the user's, PyTorch draws one of 64 bits.
LARGEST_CHOSEN_SEED = 2 ** 32

_training: Training | None = None
_is_island: bool | None = None  #: the program's choice


class WorkerInfo(NamedTuple):
    """The position of a worker."""

    rank: int  #: among all workers, from 0
    world_size: int  #: the number of workers
    local_rank: int  #: among the workers of this machine, from 0; always 0 with ``dpwa run``, which gives each worker one GPU


def worker_info(name: str | None = None, config_file: str | os.PathLike[str] | None = None) -> WorkerInfo:
    """Returns the place that a training or an adapter with the same arguments will have. It does not join the cluster.

    :raises ConfigurationError: the configuration is invalid, or the launcher's variables contradict each other
    """
    if is_island():
        engine.withhold(TORCHRUN)
    numbers = [ctypes.c_int32() for _ in WorkerInfo._fields]
    engine.check(engine.load().dpwa_worker_info(library.options(name, config_file, engine.environment()), *numbers))
    return WorkerInfo(*(number.value for number in numbers))


def init(token: str | None = None, *, invite: int | None = None, address: str | None = None, wait: float = 300,
         island: bool | None = None) -> WorkerInfo:
    """Prepares this process to be a worker, and returns its place. Use it instead of ``init_process_group``.

    Call it after your imports, and before you create a model, ``TrainingArguments`` or an ``Accelerator``. It hides the variables of
    ``torchrun`` and ``mpirun``, so that no framework creates a process group, and leaves this worker one GPU, as ``cuda:0``. If you have
    not seeded PyTorch, it does, so that all workers create the same weights. Further calls change nothing.

    An island is a process group that is one worker, with DDP or FSDP2 between its ranks. There, it neither hides variables nor chooses a
    GPU, and you create the process group as usual.

    All arguments but ``island`` are for a notebook, or any other process that no launcher has started. With them, it waits until all
    workers are there.

    :param token: joins the run of an invitation, as ``dpwa run --join`` does
    :param invite: begins a run of this number of workers, and prints its token, as ``dpwa run --invite`` does
    :param address: where the others reach this machine, as ``host`` or ``host:port``; by default, at its network card
    :param wait: how many seconds to wait for the others. They can still join later.
    :param island: whether the ranks of this ``torchrun`` are one worker together; by default, if ``dpwa run`` has started it
    :raises ConfigurationError: the token is invalid, the run cannot be reached, or it has no free place
    :raises RuntimeError: an earlier call has made each rank a worker
    """
    import torch

    from .integrations import main_process

    if token is not None or invite is not None:
        if island:
            raise TypeError("An island cannot use token or invite. Start it with: dpwa run --join TOKEN -- torchrun ...")
        _choose_island(False)
        _notebook.enter(token, invite, address, wait)
    elif island is not None:
        _choose_island(island)
    found = worker_info()
    if not is_island():
        if found.world_size > 1 and _shares_gpus():
            _choose_gpu(found.local_rank)
        engine.hide(LAUNCHER)
    if found.world_size > 1:
        main_process.patch_frameworks()
        if torch.initial_seed() >= LARGEST_CHOSEN_SEED:
            torch.manual_seed(0)
    return found


def is_main_process() -> bool:
    """Returns whether this worker is the one that should write checkpoints, save the model, and upload it.

    That is rank 0 until the training begins, and then :attr:`dpwa.Training.is_main`, so the next rank takes over from a dead one. In an
    island, only its rank 0 can be the main process.
    """
    return _training.is_main if _training else is_main_worker() and rank_in_island() == 0


def is_main_worker() -> bool:
    """Returns the same as :func:`is_main_process`, but True in all ranks of that process's island."""
    return _training.is_main_worker if _training else worker_info().rank == 0


def is_island() -> bool:
    """Returns whether the ranks of this process's group are one worker. The group need not exist yet."""
    if _is_island is not None:
        return _is_island
    # If a launcher has named the worker from outside, all ranks have the same name.
    is_named = bool(os.environ.get("DPWA_NAME")) and os.environ.get("DPWA_ISLAND") != "0"
    return is_named and (has_process_group() or {"LOCAL_RANK", "WORLD_SIZE"} <= os.environ.keys())


def rank_in_island() -> int:
    """Returns the rank of this process in its island; 0 if it is in none."""
    if not is_island():
        return 0
    if has_process_group():
        return sys.modules["torch"].distributed.get_rank()
    return int(os.environ.get("RANK") or os.environ.get("LOCAL_RANK") or 0)


def has_process_group() -> bool:
    distributed = sys.modules.get("torch.distributed")
    return distributed is not None and distributed.is_available() and distributed.is_initialized()


@contextlib.contextmanager
def main_process_first() -> Iterator[None]:
    """Lets the workers of a machine run a block one after the other, so that the first fills a cache and the others find it.

    The first is whichever comes first, because rank 0 may be on another machine, or dead.
    """
    with _machine.turn():
        yield


def set_training(training: Training) -> None:
    """Lets a training answer :func:`is_main_process`."""
    global _training
    _training = training


def require_no_group_of_workers() -> None:
    """Hides a launcher that has started each process as a worker, or explains that it is too late for that."""
    import torch

    if has_process_group() and not is_island() and torch.distributed.get_world_size() > 1:
        raise RuntimeError("There is a process group, so the workers would wait for each other in every step. Call dpwa.init() before "
                           "TrainingArguments() or Accelerator(), and do not call init_process_group(). To make the whole group one "
                           "worker instead, call dpwa.init(island=True).")
    init()


def _choose_island(is_wanted: bool) -> None:
    global _is_island
    if is_wanted and "LOCAL_RANK" in engine.environment().keys() - os.environ.keys():
        raise RuntimeError("An earlier call of dpwa.init() has made each rank a worker. For an island, call dpwa.init(island=True) first.")
    _is_island = is_wanted


def _shares_gpus() -> bool:
    """Whether torchrun or mpirun has started this worker, which show all GPUs to all workers. ``dpwa run`` divides them itself."""
    return "LOCAL_RANK" in os.environ or (any(name in os.environ for name in MPIRUN) and "DPWA_NAME" not in os.environ)


def _choose_gpu(local_rank: int) -> None:
    """A framework that trains alone would use the first GPU, or all of them."""
    torch = sys.modules["torch"]
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    gpus = [str(index) for index in range(torch.cuda.device_count())] if visible is None else visible.split(",")
    if len(gpus) < 2:
        return

    # The driver reads the variable only once, when it starts. Only its count tells whether that has happened.
    os.environ["CUDA_VISIBLE_DEVICES"] = gpus[local_rank % len(gpus)]
    count = torch._C._cuda_getDeviceCount() if torch.cuda.is_available() else 0
    if count < 2:
        return

    if visible is None:
        del os.environ["CUDA_VISIBLE_DEVICES"]
    else:
        os.environ["CUDA_VISIBLE_DEVICES"] = visible
    index = local_rank % count
    torch.cuda.set_device(index)
    if not torch.cuda.memory_allocated(index):  # otherwise, the program has chosen this GPU itself
        engine.LOGGER.warning("CUDA was started before dpwa.init(), so this worker still sees all %d GPUs. The device \"cuda\" is now its "
                              "own, cuda:%d, but Trainer, accelerate and Lightning would put all workers on GPU 0. Call dpwa.init() before "
                              "torch.cuda.is_available() and before you import bitsandbytes or peft, or use dpwa run.", count, index)
