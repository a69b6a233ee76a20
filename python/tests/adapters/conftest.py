"""Runs the tests of the adapter on the CPU, and again with their tensors on the GPU."""

import pytest
import torch

from tests.support import adapters
from tests.support.skips import needs_gpu

ON_THE_GPU = pytest.param("cuda", marks=[pytest.mark.gpu, pytest.mark.gpu_gate, needs_gpu])


@pytest.fixture(params=["cpu", ON_THE_GPU])
def device(request, monkeypatch):
    """The default device of a test's tensors."""
    if request.param == "cpu":
        yield "cpu"
        return

    # The tests expect each effect in its own step, so the staging is synchronous.
    monkeypatch.setattr(adapters, "DEFAULT", adapters.synchronous(adapters.DEFAULT))
    with torch.device("cuda"):
        yield "cuda"
