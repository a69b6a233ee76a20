"""Where the loop of a worker ends."""

from unittest import mock

import pytest

from dpwa._data.position import Position


@pytest.mark.parametrize(
    ("continues", "held", "expected"), [(1, [], False), (1, ["short"], True), (0, [], True)]
)
def test_the_loop_goes_on_while_the_engine_repeats_steps_at_a_progress_of_1(
    continues, held, expected
):
    position = mock.Mock(steps=120, _feed=mock.Mock(held=held), _clock_at=lambda _: 120)
    step = mock.Mock(continues=continues, position=mock.Mock(progress=1))
    Position.move_to_step(position, step)
    assert position.is_complete == expected
