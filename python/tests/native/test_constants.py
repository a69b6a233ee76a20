"""Constants that both languages need, and that the C interface does not carry, are equal."""

import re

import pytest

from dpwa._native import library
from tests.support.paths import REPOSITORY
from tests.support.skips import needs_pytorch_2_6


@pytest.fixture(scope="module")
def csharp():
    return "".join(path.read_text("utf-8") for path in REPOSITORY.glob("src/**/*.cs"))


def test_the_names_of_running_statistics(csharp):
    (names,) = re.findall(r"bool IsStatisticName\([^;]*;", csharp)
    assert set(re.findall(r'"(\w+)"', names)) == set(library.STATISTICS)


@needs_pytorch_2_6
def test_the_factor_at_which_a_linear_decay_ends_the_training(csharp):
    from dpwa._schedules.length import MAX_FINAL_FACTOR

    assert re.findall(r"const double MaxFinalFactor = (.+);", csharp) == [str(MAX_FINAL_FACTOR)]
