"""The device on which the tests train.

DPWA_TEST_DEVICE chooses it: "cpu" (the default), "cuda", or "simulated" for two simulated GPUs.

A program of a test imports this before torch. For pytest's own process, conftest.py does.
"""

import os
import tempfile
from pathlib import Path

from tests.support import simulated_gpu

NAME = os.environ.get("DPWA_TEST_DEVICE", "cpu")
if NAME not in ("cpu", "cuda", "simulated"):
    raise ValueError(f"DPWA_TEST_DEVICE is {NAME!r}. Set it to cpu, cuda or simulated.")

#: as PyTorch calls it
DEVICE = "cpu" if NAME == "cpu" else "cuda"

#: the simulation's settings and counters; None on a real device
GPU = simulated_gpu.install("cuda", gpus=2) if NAME == "simulated" else None

# The processes that tests start import the package ``tests`` too.
_FOLDER = str(Path(__file__).resolve().parents[2])
_PATHS = os.environ.get("PYTHONPATH", "").split(os.pathsep)
if _FOLDER not in _PATHS:
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [*_PATHS, _FOLDER]))

# A program with a temporary folder of its own would compile the simulation again.
_SIMULATION = """
import tempfile
from tests.support import simulated_gpu
tempfile.tempdir = {cache!r}
simulated_gpu.install("cuda", gpus=2)
tempfile.tempdir = None
"""


def keep_one_gpu(rank):
    """Does what ``dpwa run`` does for a worker. The Trainer would spread over all GPUs."""
    if DEVICE == "cuda":
        import torch

        gpus = os.environ.get("CUDA_VISIBLE_DEVICES") or ",".join(
            map(str, range(torch.cuda.device_count()))
        )
        os.environ["CUDA_VISIBLE_DEVICES"] = gpus.split(",")[rank % len(gpus.split(","))]


def environment_of_programs(folder, code=""):
    """Returns variables that give the tests' device to programs that do not import this module.

    Each process also runs some code.
    """
    variables = dict(os.environ, PYTHONPATH=f"{folder}{os.pathsep}{os.environ['PYTHONPATH']}")
    if NAME == "cpu":
        variables["CUDA_VISIBLE_DEVICES"] = ""
    start = _SIMULATION.format(cache=tempfile.gettempdir()) if GPU else ""
    (folder / "sitecustomize.py").write_text(start + code)
    return variables


def assert_no_races():
    if GPU:
        GPU.assert_no_races()
