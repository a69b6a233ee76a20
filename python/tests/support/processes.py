"""Runs Python code in a new process."""

import os
import subprocess
import sys
import textwrap
from unittest import mock


def run_python(program, **variables):
    """Returns the output of a program in a new process."""
    return subprocess.run(
        [sys.executable, "-c", textwrap.dedent(program)],
        env={**os.environ, **variables},
        check=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ).stdout


def run_on(kind, gpus, program, **variables):
    """Returns the output of a program that has simulated GPUs of its own."""
    start = (
        "from tests.support import simulated_gpu\n"
        f"gpu = simulated_gpu.install({kind!r}, {gpus})\n"
        "import torch, dpwa\n"
    )
    with mock.patch.dict(os.environ):
        os.environ.pop("CUDA_VISIBLE_DEVICES", None)
        return run_python(start + textwrap.dedent(program), **variables)
