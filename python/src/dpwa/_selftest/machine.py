"""Describes the software and the hardware, without anything that identifies the machine."""

from __future__ import annotations

import os
import platform
import subprocess
from collections import Counter
from importlib import metadata

from .results import WORKERS, Devices

PACKAGES = (
    "dpwa",
    "torch",
    "transformers",
    "accelerate",
    "peft",
    "bitsandbytes",
    "trl",
    "unsloth",
    "torchao",
    "lightning",
)


def describe_packages() -> str:
    versions = []
    for package in PACKAGES:
        try:
            versions.append(f"{package} {metadata.version(package)}")
        except metadata.PackageNotFoundError:
            continue
    return ", ".join(versions)


def describe_system() -> str:
    # The suffix of a custom kernel can name its owner.
    release = platform.release().partition("-")[0]
    return (
        f"Python {platform.python_version()}, {platform.system()} {release}, "
        f"{platform.machine()}, {os.cpu_count()} CPUs"
    )


def describe_devices(devices: Devices) -> str:
    driver = _nvidia_driver()
    if not devices.gpus:
        if driver:
            build = devices.toolkit or "the CPU"
            return (
                f"CPU. **PyTorch finds no GPU**, although NVIDIA's driver {driver} is installed. "
                f"It was built for {build}."
            )
        return "CPU, because PyTorch finds no GPU"

    parts = [f"{count} x {gpu}" for gpu, count in Counter(devices.gpus).items()]
    if len(devices.gpus) < WORKERS:
        parts.append("shared by both workers")
    if len(devices.gpus) > WORKERS:
        parts.append(f"of which the first {WORKERS} are tested")
    if devices.toolkit:
        parts.append(devices.toolkit)
    if driver:
        parts.append(f"driver {driver}")
    return ", ".join(parts)


def _nvidia_driver() -> str:
    command = ["nvidia-smi", "--query-gpu=driver_version", "--format=csv,noheader"]
    try:
        process = subprocess.run(command, capture_output=True, text=True, timeout=20, check=True)
    except (OSError, subprocess.SubprocessError):
        return ""
    return process.stdout.partition("\n")[0].strip()
