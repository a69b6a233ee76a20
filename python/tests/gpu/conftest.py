import pytest

pytest.register_assert_rewrite("tests.gpu.runs")

from tests.gpu.runs import Comparison  # noqa: E402


@pytest.fixture
def compare(tmp_path, record_property):
    """Runs a program alone and with two workers: ``compare("streams.py", "OwnStream")``."""
    return Comparison(tmp_path, record_property)
