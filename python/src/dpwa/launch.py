"""Process setup: finds the rank and world size of this worker, which are known before a model exists."""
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

# Frameworks create a process group and wrap the model in DistributedDataParallel when they see these variables.
LAUNCHER = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "TORCHELASTIC_RUN_ID", *MPIRUN)

# In an island, these variables describe the ranks of the island, not the workers of the run.
TORCHRUN = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT", "TORCHELASTIC_RUN_ID",
            "TORCHELASTIC_ERROR_FILE")

# Without manual_seed(), PyTorch picks a random 64-bit seed, so a smaller seed was almost certainly set by the user.
LARGEST_CHOSEN_SEED = 2 ** 32

_training: Training | None = None
_is_island: bool | None = None  #: the choice made in init(), or None to detect it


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


def worker_info(name: str | None = None, config_file: str | os.PathLike[str] | None = None) -> WorkerInfo:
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
    engine.check(engine.load().dpwa_worker_info(library.options(name, config_file, engine.environment()), *numbers))
    return WorkerInfo(*(number.value for number in numbers))


def init(token: str | None = None, *, invite: int | None = None, address: str | None = None, wait: float = 300,
         island: bool | None = None) -> WorkerInfo:
    """Sets up this process as a worker. Use it in place of ``torch.distributed.init_process_group()``.

    Call it after your imports and before you create a model, ``TrainingArguments`` or an ``Accelerator``. Calling it
    again has no further effect. It does three things:

    - It removes the variables of ``torchrun`` and ``mpirun`` (``RANK``, ``WORLD_SIZE`` and so on) from ``os.environ``.
      Otherwise, frameworks would create a process group and wrap your model in ``DistributedDataParallel``.
    - If the launcher has made several GPUs visible, it keeps one for this worker, which appears as ``cuda:0``.
    - If there are several workers and you have not seeded PyTorch, it calls ``torch.manual_seed(0)``, so that all
      workers create the same initial weights.

    An *island* is a process group that acts as a single worker and uses DDP or FSDP2 between its ranks. In an island,
    this function leaves the environment and the GPUs unchanged, and you create the process group as usual.

    In a notebook, or in any other process that was started without a launcher, pass ``invite`` on the first machine and
    ``token`` on the others. The call then blocks until all workers have joined.

    Args:
        token: The token of a run to join, as with ``dpwa run --join``.
        invite: The world size of a new run. Starts that run and prints its token, as with ``dpwa run --invite``.
        address: The ``host`` or ``host:port`` at which other workers can reach this machine. Used only with ``token``
            or ``invite``. Default: the address of this machine's network interface.
        wait: How long to wait for the other workers, in seconds. Workers that miss this timeout can still join later.
            Used only with ``token`` or ``invite``.
        island: Whether all ranks of this ``torchrun`` form one worker. Default: ``True`` if ``dpwa run`` started the
            ``torchrun``.

    Returns:
        The rank, world size and local rank of this worker.

    Raises:
        ConfigurationError: If the configuration or the token is invalid, or the run is unreachable or has no free rank.
        TypeError: If you combine ``token``, ``invite`` or ``island=True`` with each other.
        RuntimeError: If you pass ``island=True`` after an earlier call has made each rank a separate worker.

    Example::

        import dpwa

        info = dpwa.init()  # in a script that dpwa run, torchrun, srun or mpirun has started
        print(f"rank {info.rank} of {info.world_size}")

        dpwa.init(invite=2)  # or in a notebook: prints the token for a second notebook
    """
    import torch

    from .integrations import main_process

    if token is not None or invite is not None:
        if island:
            raise TypeError("An island cannot use the arguments token and invite. Start it with: dpwa run --join TOKEN -- torchrun ...")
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
        main_process.patch_frameworks(found)
        _machine.begin_preparation(found.rank if not rank_in_island() else -1)
        if torch.initial_seed() >= LARGEST_CHOSEN_SEED:
            torch.manual_seed(0)
    return found


def is_main_process() -> bool:
    """Returns ``True`` in the one process that should write checkpoints, save the model and upload it.

    Use it where a DDP script tests ``rank == 0``. The main process is rank 0 until training starts. After that, the
    result is :attr:`dpwa.Training.is_main`, so the next rank takes over if rank 0 fails or hangs. In an island, only the
    island's rank 0 can be the main process.
    """
    return _training.is_main if _training else is_main_worker() and rank_in_island() == 0


def is_main_worker() -> bool:
    """Like :func:`is_main_process`, but returns ``True`` in every rank of the main process's island."""
    return _training.is_main_worker if _training else worker_info().rank == 0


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


@contextlib.contextmanager
def main_process_first() -> Iterator[None]:
    """A context manager that lets rank 0 run a block first, and then the other workers on its machine, one at a time.

    Use it to download or preprocess a dataset: the first worker fills the cache, and the others then read from it. On a
    machine without rank 0, or if that has failed, the first worker is whichever arrives first. The workers must have the
    same user and working directory.

    Example::

        with dpwa.main_process_first():
            data = MNIST("data", download=True)
    """
    with _machine.after_first():
        yield


def set_training(training: Training) -> None:
    """Registers the training that :func:`is_main_process` consults."""
    global _training
    _training = training


def current_training() -> Training | None:
    """Returns the training that has started last."""
    return _training


def require_no_group_of_workers() -> None:
    """Calls :func:`init`, or raises an error if a process group already spans several workers."""
    import torch

    if has_process_group() and not is_island() and torch.distributed.get_world_size() > 1:
        raise RuntimeError("A torch.distributed process group already exists, which would make the workers wait for each other in "
                           "every step. Call dpwa.init() before TrainingArguments() or Accelerator(), and remove any call to "
                           "init_process_group(). To use the whole process group as one worker instead, call dpwa.init(island=True).")
    init()


def _choose_island(is_wanted: bool) -> None:
    global _is_island
    if is_wanted and "LOCAL_RANK" in engine.environment().keys() - os.environ.keys():
        raise RuntimeError("An earlier call to dpwa.init() has already made each rank a separate worker. To form an island, call "
                           "dpwa.init(island=True) before anything else from Dpwa.")
    _is_island = is_wanted


def _shares_gpus() -> bool:
    """Returns whether all workers see all GPUs, as under torchrun and mpirun. ``dpwa run`` assigns GPUs itself."""
    return "LOCAL_RANK" in os.environ or (any(name in os.environ for name in MPIRUN) and "DPWA_NAME" not in os.environ)


def _choose_gpu(local_rank: int) -> None:
    """Restricts this worker to one GPU. Without a process group, frameworks would use the first GPU or all of them."""
    torch = sys.modules["torch"]
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    gpus = [str(index) for index in range(torch.cuda.device_count())] if visible is None else visible.split(",")
    if len(gpus) < 2:
        return

    # The driver reads this variable only once, at initialization. If it still counts several GPUs, we were too late.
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
    if not torch.cuda.memory_allocated(index):  # memory on this GPU means that the script has selected it itself
        engine.LOGGER.warning("CUDA was initialized before dpwa.init(), so this worker still sees all %d GPUs. The device \"cuda\" now "
                              "refers to cuda:%d, but Trainer, accelerate and Lightning would put all workers on GPU 0. Call "
                              "dpwa.init() before torch.cuda.is_available() and before importing bitsandbytes or peft, or launch with "
                              "dpwa run.", count, index)
