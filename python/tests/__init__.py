"""The tests of the Python package. CONTRIBUTING.md explains how to run them."""

import sys

# The workers' programs import this package too, and some must not load pytest.
if pytest := sys.modules.get("pytest"):
    pytest.register_assert_rewrite("tests.support")
