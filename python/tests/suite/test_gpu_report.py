"""The report of tests/gpu.sh works on a user's machine."""

import os
import re
import subprocess
import sys

import pytest

from tests.support.skips import needs_simulated_gpu

pytestmark = [pytest.mark.selftest, pytest.mark.gpu, needs_simulated_gpu]


def test_its_workers_train_although_importing_a_framework_initializes_cuda(tmp_path):

    (tmp_path / "lightning.py").write_text(
        "import torch\ntorch.cuda.is_available()\nraise ImportError"
    )
    variables = dict(os.environ, PYTHONPATH=f"{tmp_path}{os.pathsep}{os.environ['PYTHONPATH']}")
    test = "integrations/test_conformance.py::test_a_run_resumes_with_more_workers[loop-auto]"
    subprocess.run(
        [sys.executable, "-m", "tests.support.pytest_report", tmp_path / "report", test],
        env=variables,
        timeout=600,
    )
    assert re.search("^- ok", (tmp_path / "report").read_text())
