"""The step counters that a script sees."""

import itertools
import pickle

import pytest

from tests.support.skips import needs_pytorch_2_6

pytestmark = [pytest.mark.versions, needs_pytorch_2_6]


def test_the_examples_in_the_docstrings_of_counts_and_ranks_are_true():
    import doctest

    from dpwa._integrations import counters
    from dpwa._patches import ranks

    for module in (counters, ranks):
        results = doctest.testmod(module, verbose=False)
        assert results.failed == 0
        assert results.attempted > 0


def test_every_n_fires_once_for_the_multiples_that_a_step_has_passed():
    from dpwa._integrations.counters import moved

    counts = list(
        itertools.accumulate(
            [0.4, 2, 9.9, 10, 10.5, 11, 37, 37.5, 40],
            lambda count, clock: moved(count, clock, [10]),
            initial=0,
        )
    )
    assert counts == [0, 0, 1, 9, 10, 10, 11, 30, 37, 40]
    assert [count for count in counts[1:] if count % 10 == 0] == [10, 30, 40]
    assert set(map(type, pickle.loads(pickle.dumps(counts)))) == {int}
    assert all(0 <= count % n < n for count in counts for n in (1, 2, 10))
    assert [count for count in counts if count == 25] == [30]
    assert sum(count != 25 for count in counts[1:]) == 8


def test_short_periods_alternate_within_the_training_step_although_the_count_moves_by_two():
    from dpwa._integrations.counters import in_step, moved

    assert [in_step(moved(2 * own - 2, 2 * own), own) % 2 for own in range(1, 5)] == [1, 0, 1, 0]
