"""The module that starts each Python of ``dpwa run``, in the places where it must do no harm.

commands/test_auto.py tests its work in real runs.
"""

import os
import shutil
import subprocess
import sys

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


def test_it_installs_nothing_when_the_package_imports_it():
    program = """
        import random, sys
        before = random.seed, list(sys.meta_path)
        import dpwa._process.sitecustomize
        print(before == (random.seed, sys.meta_path))"""

    assert run_python(program) == "True\n"
