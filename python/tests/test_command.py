"""The parts of the ``dpwa`` command and of the check of variables that need a real Python."""

import os
import subprocess
import sys

import markers
from teams import TIMEOUT, InFolder

TRAINS_TWICE = """
import os
import numpy
from dpwa.adapters.numpy import DpwaNumpyAdapter

os.environ["DPWA_SCALELR"] = "0"
for _ in range(2):
    DpwaNumpyAdapter({"weights": numpy.zeros(2, numpy.float32)}).close()
"""


class Command(InFolder):
    def run_python(self, *arguments):
        variables = {**os.environ, "XDG_DATA_HOME": str(self.folder), "DPWA_REQUIRE_JOIN": "0"}
        run = subprocess.run(
            [sys.executable, *arguments],
            cwd=self.folder,
            env={**variables, "PATH": os.defpath, "PYTHON_EXEC": ""},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT,
        )
        self.assertEqual(0, run.returncode, run.stdout)
        return run.stdout

    @markers.wheel
    def test_a_script_runs_with_the_python_of_the_package_even_if_that_is_not_on_the_path(self):
        (self.folder / "train.py").write_text("import sys; print(sys.executable, *sys.argv)")
        output = self.run_python("-m", "dpwa", "run", "--workers", "1", "train.py", "--config", "a")
        self.assertIn(f"{sys.executable} train.py --config a", output)

    def test_a_program_without_the_launcher_warns_once_of_an_unknown_variable(self):
        output = self.run_python("-c", TRAINS_TWICE)
        self.assertEqual(1, output.count("Did you mean DPWA_SCALE_LR?"), output)
