"""The parts of the ``dpwa`` command and of the check of variables that need a real Python."""

import os
import subprocess
import sys

import pytest

from tests.support.waiting import TIMEOUT

TRAINS_TWICE = """
import os
import numpy
from dpwa.adapters.numpy import DpwaNumpyAdapter

os.environ["DPWA_SCALELR"] = "0"
for _ in range(2):
    DpwaNumpyAdapter({"weights": numpy.zeros(2, numpy.float32)}).close()
"""


def run_python(folder, *arguments):
    variables = {**os.environ, "XDG_DATA_HOME": str(folder), "DPWA_REQUIRE_JOIN": "0"}
    run = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env={**variables, "PATH": os.defpath, "PYTHON_EXEC": ""},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT,
    )
    assert run.returncode == 0, run.stdout
    return run.stdout


@pytest.mark.wheel
def test_a_script_runs_with_the_python_of_the_package_even_if_that_is_not_on_the_path(tmp_path):
    (tmp_path / "train.py").write_text("import sys; print(sys.executable, *sys.argv)")
    output = run_python(
        tmp_path, "-m", "dpwa", "run", "--workers", "1", "train.py", "--config", "a"
    )
    assert f"{sys.executable} train.py --config a" in output


def test_a_program_without_the_launcher_warns_once_of_an_unknown_variable(tmp_path):
    output = run_python(tmp_path, "-c", TRAINS_TWICE)
    assert output.count("Did you mean DPWA_SCALE_LR?") == 1, output
