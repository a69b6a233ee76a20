"""The GPU that a worker gets, which depends on the moment at which CUDA starts."""

import pytest

from tests.support.processes import run_on
from tests.support.skips import needs_simulated_gpu

pytestmark = [pytest.mark.gpu, needs_simulated_gpu]

TORCHRUN = {
    "TORCHELASTIC_RUN_ID": "a",
    "RANK": "1",
    "LOCAL_RANK": "1",
    "WORLD_SIZE": "2",
    "LOCAL_WORLD_SIZE": "2",
}
MPIRUN = {
    "OMPI_COMM_WORLD_RANK": "1",
    "OMPI_COMM_WORLD_LOCAL_RANK": "1",
    "OMPI_COMM_WORLD_SIZE": "2",
    "OMPI_COMM_WORLD_LOCAL_SIZE": "2",
}


def choose(first_line, variables):
    program = f"""
        {first_line}
        dpwa.init()
        index = torch.zeros(1, device="cuda").device.index
        print("on GPU", gpu.physical(index), "of", torch.cuda.device_count())"""
    return run_on("cuda", 2, program, **variables).splitlines()


@pytest.mark.parametrize("variables", [TORCHRUN, MPIRUN], ids=["torchrun", "mpirun"])
def test_torchrun_and_mpirun_leave_a_worker_its_own_gpu(variables):
    assert choose("pass", variables) == ["on GPU 1 of 1"]


def test_after_cuda_has_started_the_gpu_becomes_the_current_one_with_a_warning():
    warning, choice = choose("torch.cuda.is_available()", TORCHRUN)
    assert "CUDA was initialized before dpwa.init()" in warning
    assert choice == "on GPU 1 of 2"


def test_a_program_that_already_uses_its_own_gpu_gets_no_warning():
    assert choose("net = torch.nn.Linear(1, 1).to('cuda:1')", TORCHRUN) == ["on GPU 1 of 2"]
