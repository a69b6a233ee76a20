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
SRUN = {
    "SLURM_JOB_ID": "7",
    "SLURM_STEP_ID": "0",
    "SLURM_STEP_NODELIST": "localhost",
    "SLURM_STEP_NUM_TASKS": "2",
    "SLURM_STEP_TASKS_PER_NODE": "2",
    "SLURM_NODEID": "0",
    "SLURM_LOCALID": "1",
}


def choose(first_line, variables):
    program = f"""
        {first_line}
        dpwa.init()
        index = torch.zeros(1, device="cuda").device.index
        print("on GPU", gpu.physical(index), "of", torch.cuda.device_count())"""
    return run_on("cuda", 2, program, **variables).splitlines()


@pytest.mark.parametrize(
    "variables",
    [
        pytest.param(TORCHRUN, id="torchrun"),
        pytest.param(MPIRUN, id="mpirun"),
        pytest.param(SRUN, id="srun"),
        pytest.param(dict(SRUN, DPWA_WORLD_SIZE="1"), id="sweep"),
        pytest.param(dict(SRUN, SLURM_GPUS_PER_TASK="1", CUDA_VISIBLE_DEVICES="0,1"), id="unbound"),
    ],
)
def test_a_launcher_leaves_a_worker_its_own_gpu(variables):
    assert choose("pass", variables) == ["on GPU 1 of 1"]


def test_the_first_task_of_a_sweep_does_not_see_the_gpu_of_the_second():
    variables = dict(SRUN, DPWA_WORLD_SIZE="1", SLURM_LOCALID="0")
    assert choose("pass", variables) == ["on GPU 0 of 1"]


def test_a_task_keeps_the_gpus_that_slurm_has_given_to_it_alone():
    variables = dict(SRUN, SLURM_GPUS_PER_TASK="a100:2", PMI_SIZE="2", CUDA_VISIBLE_DEVICES="0,1")
    assert choose("pass", variables) == ["on GPU 0 of 2"]


@pytest.mark.parametrize("variables", [TORCHRUN, SRUN], ids=["torchrun", "srun"])
def test_after_cuda_has_started_the_gpu_becomes_the_current_one_with_one_warning(variables):
    warning, choice = choose("torch.cuda.is_available(); dpwa.init()", variables)
    assert "CUDA was initialized before dpwa.init()" in warning
    assert choice == "on GPU 1 of 2"


def test_a_program_that_already_uses_its_own_gpu_gets_no_warning():
    assert choose("net = torch.nn.Linear(1, 1).to('cuda:1')", TORCHRUN) == ["on GPU 1 of 2"]
