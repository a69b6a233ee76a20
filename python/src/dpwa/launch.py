"""Sets up a process as a worker, before a model exists."""

from __future__ import annotations

import contextlib
import functools
import os

from ._native import engine
from ._native.log import LOGGER
from ._patches import patch_frameworks
from ._process import notebook
from ._process.identity import (
    WorkerInfo,
    begin_preparation,
    choose_island,
    has_process_group,
    is_island,
    worker_info,
)
from ._worker.core import close_finished

__all__ = ["init"]

MPIRUN = ("OMPI_COMM_WORLD_SIZE", "PMI_SIZE", "MV2_COMM_WORLD_SIZE")

# Frameworks create a process group and wrap the model in DistributedDataParallel when they see
# these variables.
LAUNCHER = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "TORCHELASTIC_RUN_ID", *MPIRUN)

# Without manual_seed(), PyTorch picks a random 64-bit seed, so a smaller seed was almost certainly
# set by the user.
LARGEST_CHOSEN_SEED = 2**32


def init(
    token: str | None = None,
    *,
    invite: int | None = None,
    address: str | None = None,
    run: str | None = None,
    wait: float = 300,
    island: bool | None = None,
) -> WorkerInfo:
    """Sets up this process as a worker, in place of ``torch.distributed.init_process_group()``.

    Call it before you create a model, ``TrainingArguments`` or an ``Accelerator``. Calling it
    again has no further effect. It does three things:

    - It removes the variables of ``torchrun`` and ``mpirun`` (``RANK``, ``WORLD_SIZE`` and so on)
      from ``os.environ``. Otherwise, frameworks would create a process group and wrap your model in
      ``DistributedDataParallel``.
    - If the launcher has made several GPUs visible, it keeps one for this worker, which appears as
      ``cuda:0``. A worker keeps all GPUs that ``dpwa run --gpus-per-worker`` or
      ``srun --gpus-per-task`` has given to it alone.
    - If there are several workers and you have not seeded PyTorch, it calls
      ``torch.manual_seed(0)``, so that all workers create the same initial weights.

    An *island* is a process group that acts as a single worker and uses DDP or FSDP2 between its
    ranks. In an island, this function leaves the environment and the GPUs unchanged, and you create
    the process group as usual.

    In a notebook, or in any other process that was started without a launcher, pass ``invite`` on
    the first machine and ``token`` on the others. The call then blocks until all workers have
    joined.

    Args:
        token: The token of a run to join, as with ``dpwa run --join``.
        invite: The world size of a new run. Starts that run and prints its token, as with
            ``dpwa run --invite``.
        address: The ``host`` or ``host:port`` at which other workers can reach this machine. Used
            only with ``token`` or ``invite``. Default: the address of this machine's network
            interface.
        run: The name of the run, if several share the ``token``, as with ``dpwa run --run``.
        wait: How long to wait for the other workers, in seconds. Workers that miss this timeout can
            still join later. Used only with ``token`` or ``invite``.
        island: Whether all ranks of this ``torchrun`` form one worker. Default: ``True`` if
            ``dpwa run`` started the ``torchrun``.

    Returns:
        The rank, world size and local rank of this worker.

    Raises:
        ConfigurationError: If the configuration or the token is invalid, or the run is unreachable
            or has no free rank.
        TypeError: If you combine ``token``, ``invite`` or ``island=True`` with each other.
        RuntimeError: If you pass ``island=True`` after an earlier call has made each rank a
            separate worker.

    Example::

        import dpwa

        info = dpwa.init()  # in a script that dpwa run, torchrun, srun or mpirun has started
        print(f"rank {info.rank} of {info.world_size}")

        dpwa.init(invite=2)  # or in a notebook: prints the token for a second notebook
    """
    import torch

    if token is not None or invite is not None:
        if island:
            raise TypeError(
                "An island cannot use the arguments token and invite. Start it with: dpwa run "
                "--join TOKEN -- torchrun ..."
            )
        choose_island(False)
        close_finished()
        notebook.enter(token, invite, address, run, wait)
        _choose_gpu(0)
    elif island is not None:
        choose_island(island)

    found = worker_info()
    if not is_island():
        if _shares_gpus(found):
            _choose_gpu(found.local_rank)
        engine.hide(LAUNCHER)
    if found.world_size > 1:
        patch_frameworks()
        begin_preparation()
        if torch.initial_seed() >= LARGEST_CHOSEN_SEED:
            torch.manual_seed(0)
    return found


def require_no_group_of_workers(
    name: str | None, config_file: str | os.PathLike[str] | None
) -> None:
    """Calls :func:`init`, or raises an error if a process group spans several workers.

    Args:
        name: The worker's name, if the program has passed one.
        config_file: Its configuration, if the program has passed one.
    """
    import torch

    if has_process_group() and not is_island() and torch.distributed.get_world_size() > 1:
        raise RuntimeError(
            "A torch.distributed process group already exists, which would make the workers wait "
            "for each other in every step. Call dpwa.init() before TrainingArguments() or "
            "Accelerator(), and remove any call to init_process_group(). To use the whole "
            "process group as one worker instead, call dpwa.init(island=True)."
        )
    if name is None and config_file is None:
        init()
        return
    # init() looks for the worker without these arguments, so its error may not apply.
    with contextlib.suppress(engine.ConfigurationError):
        init()


def _shares_gpus(info: WorkerInfo) -> bool:
    """Returns whether a launcher may have shown this worker the GPUs of its other processes.

    They need not be peers: in a sweep, each is a run of its own.
    """
    if "DPWA_NAME" in os.environ:
        return False  # dpwa run has assigned the GPUs
    if "LOCAL_RANK" in os.environ:
        return info.world_size > 1 or _count("WORLD_SIZE") > 1
    # srun may set MPI's variables too, and then gives them its own number of tasks.
    tasks = _count("SLURM_STEP_NUM_TASKS")
    if any(_count(name) not in (1, tasks) for name in MPIRUN):
        return True
    return tasks > 1 and not _has_slurm_bound_gpus()


def _count(variable: str) -> int:
    """Returns the number of processes in a launcher's variable, or 1 if it has none."""
    value = os.environ.get(variable, "")
    return int(value) if value.isdecimal() else 1


def _has_slurm_bound_gpus() -> bool:
    """Returns whether this task sees just the GPUs that ``--gpus-per-task`` has asked for.

    With ``--gpu-bind=none``, it sees those of the other tasks too.
    """
    per_task = os.environ.get("SLURM_GPUS_PER_TASK", "").rpartition(":")[2]  # "2" or "a100:2"
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    return visible is not None and per_task == str(len(visible.split(",")))


@functools.cache
def _choose_gpu(local_rank: int) -> None:
    """Restricts this worker to one GPU, once.

    Without a process group, frameworks would use the first GPU in every worker, or all of them.
    """
    import torch

    from ._frameworks.torch_internals import cuda_device_count

    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    if visible is None:
        gpus = [str(index) for index in range(torch.cuda.device_count())]
    else:
        gpus = visible.split(",")
    if len(gpus) < 2:
        return

    # The driver reads this variable only once, at initialization. If it still counts several GPUs,
    # we were too late.
    os.environ["CUDA_VISIBLE_DEVICES"] = gpus[local_rank % len(gpus)]
    count = cuda_device_count() if torch.cuda.is_available() else 0
    if count < 2:
        return

    if visible is None:
        del os.environ["CUDA_VISIBLE_DEVICES"]
    else:
        os.environ["CUDA_VISIBLE_DEVICES"] = visible
    index = local_rank % count
    torch.cuda.set_device(index)
    # If this GPU already has tensors, the script has selected it itself.
    if not torch.cuda.memory_allocated(index):
        LOGGER.warning(
            "CUDA was initialized before dpwa.init(), so this worker still sees all %d GPUs. The "
            'device "cuda" now refers to cuda:%d, but Trainer, accelerate and Lightning would put '
            "all workers on GPU 0. Call dpwa.init() before torch.cuda.is_available() and before "
            "importing bitsandbytes or peft, or launch with dpwa run.",
            count,
            index,
        )
