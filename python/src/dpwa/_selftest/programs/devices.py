"""Reports the devices that PyTorch can use."""

import torch

from ..results import Devices, write_result


def find_devices() -> Devices:
    if torch.cuda.is_available():
        gpus = [describe_gpu(index) for index in range(torch.cuda.device_count())]
        return Devices("cuda", gpus, describe_toolkit())
    if torch.backends.mps.is_available():
        return Devices("mps", ["Apple (MPS)"], "")
    return Devices("cpu", [], describe_toolkit())


def describe_gpu(index: int) -> str:
    gpu = torch.cuda.get_device_properties(index)
    return (
        f"{gpu.name} ({gpu.total_memory / 2**30:.0f} GiB, compute capability "
        f"{gpu.major}.{gpu.minor})"
    )


def describe_toolkit() -> str:
    if torch.version.hip:
        return f"ROCm {torch.version.hip}"
    if torch.version.cuda:
        return f"CUDA {torch.version.cuda}"
    return ""


if __name__ == "__main__":
    write_result(find_devices())
