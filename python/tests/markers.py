"""The pytest markers by which the test scripts select tests. pyproject.toml explains each.

Write ``@markers.slow`` in place of ``@pytest.mark.slow``, because the test modules are also used
without pytest: tests/wheel.sh and tests/gpu.sh run them with unittest, and many tests start
workers that import them. In those processes, a marker does nothing.

A subclass inherits the markers of its base. To mark an inherited test in only one class, override
the test there.
"""

import sys


def _marker(name):
    pytest = sys.modules.get("pytest")
    if pytest is None:
        return lambda test: test
    return getattr(pytest.mark, name)


slow = _marker("slow")
gpu = _marker("gpu")
gpu_gate = _marker("gpu_gate")
versions = _marker("versions")
qlora = _marker("qlora")
trainers = _marker("trainers")
scripts = _marker("scripts")
examples = _marker("examples")
wheel = _marker("wheel")
