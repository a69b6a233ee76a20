"""The module that starts each Python of ``dpwa run``, in the places where it must do no harm.

commands/test_auto.py tests its work in real runs.
"""

import os
import shutil
import subprocess
import sys

import pytest

from dpwa._process import sitecustomize
from tests.support.processes import run_python


def test_it_needs_only_the_standard_library_and_says_that_a_trainer_lacks_the_package(tmp_path):
    hooks = tmp_path / "hooks"
    hooks.mkdir()
    shutil.copy(sitecustomize.__file__, hooks)
    (tmp_path / "transformers").mkdir()
    (tmp_path / "transformers/trainer.py").touch()

    # -S hides all installed packages, and leaves the import of sitecustomize to the program.
    run = subprocess.run(
        [sys.executable, "-S", "-c", "import sitecustomize, transformers.trainer"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(hooks)},
        capture_output=True,
        text=True,
    )

    assert run.stderr.strip() == sitecustomize.NOT_INSTALLED % sys.executable
    assert run.returncode == 0


@pytest.mark.parametrize("setter", ["launcher", "program"])
@pytest.mark.parametrize(
    ("reserved", "wanted", "expected"),
    [
        ("1", "0", "1"),
        ("1", "0,1", "1"),
        ("2,3", "0", "2"),
        ("2,3", "3", "3"),
        ("1", "", ""),
        ("", "0", "0"),
    ],
)
def test_a_worker_stays_on_its_reserved_gpus(tmp_path, setter, reserved, wanted, expected):
    shutil.copy(sitecustomize.__file__, tmp_path)
    visible = wanted if setter == "launcher" else reserved
    program = f"""
        import os
        if {setter == "program"}:
            os.environ["CUDA_VISIBLE_DEVICES"] = {wanted!r}
        print(os.environ["CUDA_VISIBLE_DEVICES"])"""

    *warnings, result = run_python(
        program, PYTHONPATH=str(tmp_path), DPWA_RESERVED_GPUS=reserved, CUDA_VISIBLE_DEVICES=visible
    ).splitlines()

    assert result == expected
    assert warnings == [sitecustomize.KEEPS_GPUS % (expected, wanted)] * (expected != wanted)


def test_it_installs_nothing_when_the_package_imports_it():
    program = """
        import random, sys
        before = random.seed, list(sys.meta_path)
        import dpwa._process.sitecustomize
        print(before == (random.seed, sys.meta_path))"""

    assert run_python(program) == "True\n"
