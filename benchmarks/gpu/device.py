"""The device of the GPU benchmarks. Import this module before PyTorch.

It is the GPU if there is one, and otherwise the CPU. ``DPWA_TEST_DEVICE=simulated`` chooses the
simulated GPU of the tests.
"""

import os
import sys
from pathlib import Path

IS_SIMULATED = os.environ.get("DPWA_TEST_DEVICE") == "simulated"
if IS_SIMULATED:
    sys.path.append(str(Path(__file__).resolve().parents[2] / "python"))
    from tests.support import simulated_gpu

    simulated_gpu.install("cuda", gpus=2).finds_races = False

import torch  # noqa: E402

DEVICE = "cuda" if torch.cuda.is_available() else "cpu"

#: Without a real GPU, the benchmarks use toy sizes, which only show that they work.
IS_REAL_GPU = DEVICE == "cuda" and not IS_SIMULATED


def describe() -> str:
    if IS_REAL_GPU:
        return f"{torch.cuda.get_device_name()}, PyTorch {torch.__version__}"
    return f"{'Simulated GPU' if IS_SIMULATED else 'CPU'}, PyTorch {torch.__version__}"


def autocast() -> torch.autocast:
    return torch.autocast(DEVICE, torch.bfloat16, enabled=IS_REAL_GPU)


def synchronize() -> None:
    if DEVICE == "cuda":
        torch.cuda.synchronize()
