"""Skips the tests for which this environment lacks a package or a device."""

import importlib.util
import os

import pytest
import torch

from tests.support.devices import DEVICE, GPU

_HAS_HOOKS = hasattr(torch.optim.Optimizer, "register_state_dict_post_hook")


def needs(*packages):
    """Skips a test without a PyTorch that ``dpwa.Training`` supports, or without some packages.

    In the environments of CI, the test fails instead, so that a missing package is noticed.
    """
    is_there = _HAS_HOOKS and all(map(importlib.util.find_spec, packages))
    is_required = os.environ.get("DPWA_TEST_FRAMEWORKS") == "required"
    return pytest.mark.skipif(
        not (is_there or is_required), reason=" ".join(["needs PyTorch 2.6", *packages])
    )


needs_pytorch_2_6 = needs()

needs_fsdp2 = pytest.mark.skipif(torch.__version__ < (2, 6), reason="this PyTorch has no FSDP2")

needs_bitsandbytes = pytest.mark.skipif(
    not importlib.util.find_spec("bitsandbytes"),
    reason="needs bitsandbytes; see tests/python.sh --qlora",
)

needs_gpu = pytest.mark.skipif(DEVICE != "cuda", reason="needs DPWA_TEST_DEVICE=simulated or cuda")

needs_simulated_gpu = pytest.mark.skipif(not GPU, reason="needs DPWA_TEST_DEVICE=simulated")
