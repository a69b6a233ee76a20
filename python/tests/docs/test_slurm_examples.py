"""The batch scripts in examples/slurm. tests/launchers.sh submits them to a real Slurm."""

import re

import pytest

from tests.support.paths import REPOSITORY


@pytest.mark.parametrize("name", ["train", "array", "islands"])
def test_a_worker_gets_at_least_four_cpus(name):
    script = (REPOSITORY / f"examples/slurm/{name}.sbatch").read_text("utf-8")

    (cpus,) = re.findall(r"^#SBATCH .*--cpus-per-task=(\d+)", script, re.MULTILINE)

    assert int(cpus) >= 4
    assert script.count("exec srun") == script.count("exec srun --cpus-per-task=")
