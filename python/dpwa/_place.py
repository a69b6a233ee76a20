"""The place of a worker among all workers, which is known before there is a model."""
from __future__ import annotations

import ctypes
import os
import sys
from typing import NamedTuple

from . import _engine, _library

# By these variables, frameworks decide to create a process group and to wrap the model in DistributedDataParallel.
LAUNCHER = ("RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "TORCHELASTIC_RUN_ID", "OMPI_COMM_WORLD_SIZE", "PMI_SIZE",
            "MV2_COMM_WORLD_SIZE")

# Without a seed of the user's, PyTorch draws one of 64 bits.
LARGEST_CHOSEN_SEED = 2 ** 32


class Place(NamedTuple):
    """The position of a worker."""

    index: int  #: among all workers, from 0
    count: int  #: the number of workers
    local_index: int  #: among the workers of this machine, from 0; always 0 with ``dpwa run``, which gives each worker one GPU

    def folder(self, path: str | os.PathLike[str]) -> str:
        """Returns this worker's folder for checkpoints: ``path/worker0``, or ``path`` itself if it is the only worker."""
        return os.path.join(path, f"worker{self.index}") if self.count > 1 else os.fspath(path)


def place(name: str | None = None, config_file: str | os.PathLike[str] | None = None) -> Place:
    """Returns the place that an adapter with the same arguments will have. It does not join the cluster.

    :raises ConfigurationError: the configuration is invalid, or the launcher's variables contradict each other
    """
    numbers = [ctypes.c_int32() for _ in Place._fields]
    engine = _engine.load()
    _engine.check(engine.dpwa_place(_library.options(name, config_file, _engine.environment()), *numbers))
    return Place(*(number.value for number in numbers))


def init() -> Place:
    """Lets every framework believe that this process trains alone, so that none creates a process group. Returns its place.

    Call it first, before you create a model, ``TrainingArguments`` or an ``Accelerator``. It hides the variables of ``torchrun`` and
    ``mpirun``, and leaves this worker one GPU, as ``cuda:0``. If you have not seeded PyTorch, it does, so that all workers create the
    same weights. Further calls change nothing.
    """
    import torch

    found = place()
    if found.count > 1 and "LOCAL_RANK" in os.environ:
        _choose_gpu(found.local_index)
    _engine.hide(LAUNCHER)
    if found.count > 1 and torch.initial_seed() >= LARGEST_CHOSEN_SEED:
        torch.manual_seed(0)
    return found


def _choose_gpu(local_index: int) -> None:
    """A framework that trains alone would use the first GPU, or all of them."""
    cuda = sys.modules["torch"].cuda
    if cuda.is_initialized():
        cuda.set_device(local_index % cuda.device_count())
    elif (visible := os.environ.get("CUDA_VISIBLE_DEVICES")) is None:
        os.environ["CUDA_VISIBLE_DEVICES"] = str(local_index % max(1, cuda.device_count()))
    else:
        gpus = visible.split(",")
        os.environ["CUDA_VISIBLE_DEVICES"] = gpus[local_index % len(gpus)]
