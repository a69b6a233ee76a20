"""Like CUDA, the simulated GPU does not work in a child that was forked after its start."""

import pytest

from tests.support.processes import run_on
from tests.support.skips import needs_simulated_gpu

pytestmark = [pytest.mark.gpu, needs_simulated_gpu]


def test_a_child_can_use_cuda_only_if_its_parent_has_not_started_the_driver():
    program = """
        import os, warnings
        warnings.simplefilter("ignore", DeprecationWarning)  # for a fork with threads

        def try_in_child(use):
            if os.fork():
                os.wait()
                return
            try:
                use()
                print("works", flush=True)
            except RuntimeError as error:
                print(str(error).partition(".")[0], flush=True)
            os._exit(0)

        def create():
            return torch.ones(1, device="cuda")

        torch.cuda.device_count()
        try_in_child(create)
        torch.cuda.is_available()
        try_in_child(create)
        inherited = create()
        try_in_child(create)
        try_in_child(inherited.sum)
        try_in_child(inherited.cpu)
        try_in_child(lambda: torch.rand(1, generator=torch.manual_seed(0)))  # as in a worker of a DataLoader"""
    of_torch = "Cannot re-initialize CUDA in forked subprocess"
    of_driver = "CUDA error: initialization error"
    assert run_on("cuda", 1, program).splitlines() == [
        "works",
        of_torch,
        of_torch,
        of_driver,
        of_driver,
        "works",
    ]
